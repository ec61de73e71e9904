"""Reads the origin of a deployment from the local project, and compares it with a stack's."""

import asyncio
import getpass
import os
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from swarmpy.client.deploy.git import git, has_changes, is_ancestor, sample_changes
from swarmpy.core.findings.catalogue import origin as codes
from swarmpy.core.stack.origin import (
    describe_deployer,
    describe_files,
    describe_project,
    has_other_profiles,
    recorded_profiles,
    repository_name,
    without_credentials,
)
from swarmpy.manifest import DEFAULT_FILES
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import DeploymentOrigin, StackRevision


@dataclass(frozen=True, slots=True)
class Checkout:
    """A project's directory at the start of a deployment."""

    origin: DeploymentOrigin
    directory: Path
    root: Path | None
    """The top of its Git working tree, if it is in one."""
    urls: Sequence[str]
    """Those of all remotes, and the root, by which a local clone knows this repository."""

    async def compare_project(self, stack: str, previous: DeploymentOrigin) -> list[Finding]:
        """Return `ProjectChanged` if a stack came from another project, and otherwise nothing."""
        if await self._is_same_project(previous):
            return []
        before, after = describe_project(previous), describe_project(self.origin)
        return [codes.PROJECT_CHANGED(stack, previous=before, current=after)]

    async def compare(
        self, stack: str, running: StackRevision, *, is_partial: bool
    ) -> list[Finding]:
        """Return the signs that this checkout is not meant to replace a revision.

        A deployment of some services removes nothing, so its profiles do not matter.
        """
        previous, current = running.origin, self.origin
        if findings := await self.compare_project(stack, previous):
            return findings
        has_other_files = previous.compose_files != current.compose_files
        has_other_files |= previous.env_files != current.env_files
        if has_other_files or (has_other_profiles(previous, current) and not is_partial):
            before, after = describe_files(previous), describe_files(current)
            findings.append(codes.FILES_CHANGED(stack, previous=before, current=after))
        if await self._lacks(previous):
            user = describe_deployer(running)
            findings.append(codes.STALE_CHECKOUT(stack, commit=previous.commit[:7], user=user))
        return findings

    async def was_renamed_from(self, previous: DeploymentOrigin) -> bool:
        """Return whether this is the project of another stack, in a directory with a new name."""
        if self.root and await self._is_same_repository(previous):
            return previous.path == self.origin.path or not _exists(self.root / previous.path)
        old = Path(previous.repository, previous.path)
        return old.parent == self.directory.parent and not _exists(old)

    async def _is_same_project(self, previous: DeploymentOrigin) -> bool:
        if not previous.repository:  # the directory may have become a repository since
            return previous.path == _text(self.directory)
        return previous.path == self.origin.path and await self._is_same_repository(previous)

    async def _is_same_repository(self, previous: DeploymentOrigin) -> bool:
        old, new = repository_name(previous.repository), repository_name(self.origin.repository)
        if old in map(repository_name, self.urls):
            return True
        # A common commit is not enough, because two projects can start from one template.
        same_name = old.path.rpartition("/")[2] == new.path.rpartition("/")[2]
        may_be_alias = same_name or not (old.host and new.host)
        return may_be_alias and await self._has_changes(previous)

    async def _has_changes(self, previous: DeploymentOrigin) -> bool:
        return self.root is not None and await has_changes(self.root, self.origin.commit, previous)

    async def _lacks(self, previous: DeploymentOrigin) -> bool:
        """Return whether the checkout is known not to have the changes of a deployed commit."""
        head = self.origin.commit
        if not (previous.commit and head) or await self._has_changes(previous):
            return False
        is_complete = await git(self.directory, "rev-parse", "--is-shallow-repository") == "false"
        return is_complete or await is_ancestor(self.directory, head, previous.commit)


async def read_checkout(
    compose_files: Sequence[Path], env_files: Sequence[Path], profiles: Iterable[str] = ()
) -> Checkout:
    """Describe the project of these files. That of a pipe is in the current directory."""
    first = compose_files[0]
    directory = Path.cwd() if _is_stream(first) else first.parent.resolve()
    root = await _working_tree(directory)
    env_names = [_file_name(path, directory, root) for path in env_files]
    origin = DeploymentOrigin(
        path=_text(directory),
        compose_files=[_file_name(path, directory, root) for path in compose_files],
        env_files=[] if env_names == [".env"] else env_names,
        profiles=recorded_profiles(profiles),
        user=_local_user(),
        unread_files=[_file_name(x, directory, root) for x in unread_files(compose_files)],
    )
    if root is None:
        return Checkout(origin, directory, None, ())
    remotes, commit, changes = await asyncio.gather(
        git(root, "remote", "--verbose"),
        git(root, "rev-parse", "--verify", "HEAD"),
        git(root, "status", "--porcelain"),
    )
    by_name = dict(re.findall(r"^(\S+)\t(.+) \(fetch\)", _text(remotes or ""), re.MULTILINE))
    urls = [*by_name.values(), _text(root)]
    origin.repository = without_credentials(by_name.get("origin", urls[0]))
    origin.path = _text("/".join(directory.relative_to(root).parts))
    if commit:
        origin.commit = commit
        origin.changes.CopyFrom(await sample_changes(root, commit))
    origin.has_changes = changes != ""
    return Checkout(origin, directory, root, urls)


def files_of_compose(first: Path) -> list[Path]:
    """Return the files that Docker Compose would read in the project of this file."""
    if listed := os.environ.get("COMPOSE_FILE"):
        separator = os.environ.get("COMPOSE_PATH_SEPARATOR") or os.pathsep
        return list(map(Path, filter(None, listed.split(separator))))
    files = (first.parent / name for name in DEFAULT_FILES)
    overrides = (path.with_suffix(f".override{path.suffix}") for path in files)
    return [first, *list(filter(os.path.isfile, overrides))[:1]]


def unread_files(compose_files: Sequence[Path]) -> list[Path]:
    """Return those of `files_of_compose` that are not among these."""
    read = set(map(os.path.realpath, compose_files))
    return [x for x in files_of_compose(compose_files[0]) if os.path.realpath(x) not in read]


async def _working_tree(directory: Path) -> Path | None:
    for candidate in (directory, *directory.parents):
        if _exists(candidate / ".git"):
            is_readable = await git(candidate, "rev-parse", "--is-inside-work-tree") == "true"
            return candidate if is_readable else None
    return None


def _exists(path: Path) -> bool:
    """Unlike `Path.exists`, this does not raise for a directory that cannot be read."""
    return os.path.lexists(path)


def _is_stream(path: Path) -> bool:
    return path.parent in {Path("/dev"), Path("/dev/fd")} or not path.is_file()


def _file_name(path: Path, directory: Path, root: Path | None) -> str:
    """Return a name that is the same on another machine that has the file in the same place."""
    if _is_stream(path):
        return "-"
    full = path.parent.resolve() / path.name
    top = root or directory
    if full.is_relative_to(top) or (not path.is_absolute() and full.drive == top.drive):
        return _text(Path(os.path.relpath(full, directory)))
    home = os.path.realpath(os.path.expanduser("~"))  # noqa: PTH111  Path.home can raise
    return _text("~" / full.relative_to(home) if full.is_relative_to(home) else full)


def _local_user() -> str:
    try:
        return _text(os.environ.get("SUDO_USER") or getpass.getuser())
    except ImportError, KeyError, OSError:  # a container's user may have no name
        return ""


def _text(value: str | Path) -> str:
    """Return valid UTF-8, which a name from the operating system need not be."""
    text = value.as_posix() if isinstance(value, Path) else value
    return os.fsencode(text).decode(errors="replace")
