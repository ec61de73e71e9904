"""Git repositories in memory, for simulations."""

import hashlib
import tempfile
from collections.abc import AsyncIterator, Collection, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

from swarmpy.core.stack.git_source import last_deployed
from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.pb.git_pb2 import GitCommit, GitSource


class FakeGit:
    """Implements `gitops.deployer.Repositories`. Each URL has one branch."""

    def __init__(self) -> None:
        self.heads: dict[str, str] = {}
        """URL -> commit id. A URL that is missing is unreachable."""
        self.fetches = 0
        self._commits: dict[str, tuple[str, Mapping[str, str]]] = {}

    def push(self, url: str, subject: str, files: Mapping[str, str]) -> str:
        """Add a commit that has exactly these files, and return its id."""
        commit_id = hashlib.sha256(str(len(self._commits)).encode()).hexdigest()[:40]
        self._commits[commit_id], self.heads[url] = (subject, dict(files)), commit_id
        return commit_id

    async def head(self, source: GitSource, _managers: Collection[str] | None, /) -> GitCommit:
        if source.spec.url not in self.heads:
            raise WrongState(f"cannot read {source.spec.url}", remedy="check the URL")
        return GitCommit(id=self.heads[source.spec.url], ref="refs/heads/main")

    async def earlier(self, source: GitSource, _: Collection[str] | None, /) -> list[GitCommit]:
        ids, head, last = list(self._commits), source.commits[-1], last_deployed(source)
        between = ids[ids.index(last.id) + 1 if last else 0 : ids.index(head.id)]
        return [GitCommit(id=one, ref=head.ref) for one in reversed(between)]

    @asynccontextmanager
    async def checkout(
        self, _source: GitSource, commit: GitCommit, _managers: Collection[str] | None, /
    ) -> AsyncIterator[tuple[Path, dict[Path, SwarmPyError]]]:
        self.fetches += 1
        commit.subject, files = self._commits[commit.id]
        with tempfile.TemporaryDirectory() as directory:
            root = Path(directory).resolve()
            for name, text in files.items():
                (root / name).parent.mkdir(parents=True, exist_ok=True)
                (root / name).write_text(text, encoding="utf-8")
            yield root, {}
