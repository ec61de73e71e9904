"""Runs Git in a local checkout, and finds out whether it has the changes of a commit.

An amend, a rebase, a squash or a cherry-pick gives the same changes another commit ID. Changes are
therefore compared as sets of hashes, one for each line that a diff adds to a file or removes from
it. Unlike a patch ID, that still works after commits were combined or split.

Git is optional. It never uses the network here, and writes nothing to the repository.
"""

import asyncio
import os
import re
import subprocess
import zlib
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path

from swarmpy.core.stack.origin import COMMIT_PATTERN
from swarmpy.pb.objects_pb2 import ChangeSample, CommitChanges, DeploymentOrigin

GIT_TIMEOUT_S = 30.0
SAMPLE_SIZE = 32
"""How many hashes an origin records of a commit's changes, and how many of its branch's."""
COMMITS_MAX = 1000
"""How many of the checkout's newest commits are searched for the changes."""
DESCENDANTS_MAX = 10
"""How many later commits of the deployed branch are tried in place of the deployed one."""
_HASH_BYTES = 4
_HOOK_VARIABLES = frozenset({"GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"})
"""In a Git hook, they select a repository that need not be the project's."""
_DEFAULT_BRANCHES = ("origin/HEAD", "origin/main", "origin/master", "main", "master")
_DIFF_SETTINGS = ("-c", "core.quotePath=true", "-c", "core.bigFileThreshold=1m")
_DIFF_OPTIONS = (
    "--unified=0", "--full-index", "--no-renames", "--no-color", "--no-ext-diff", "--no-textconv",
    "--submodule=short", "--src-prefix=a/", "--dst-prefix=b/",
)  # fmt: skip
"""These make a diff independent of the user's configuration. A large file counts as binary."""


async def git(directory: Path, *arguments: str) -> str | None:
    """Return the output of a Git command without its last line break, or None if it fails."""
    environment = {key: value for key, value in os.environ.items() if key not in _HOOK_VARIABLES}
    environment["GIT_ALLOW_PROTOCOL"] = ""  # a partial clone would fetch a missing commit
    try:
        output = await asyncio.to_thread(
            subprocess.check_output,
            ["git", "--no-optional-locks", "-C", str(directory), *arguments],
            env=environment,
            stdin=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            timeout=GIT_TIMEOUT_S,
        )
    except OSError, subprocess.SubprocessError:
        return None
    return output.decode(errors="replace").removesuffix("\n")


async def is_ancestor(root: Path, older: str, newer: str) -> bool:
    if not all(re.fullmatch(COMMIT_PATTERN, commit) for commit in (older, newer)):
        return False
    if older == newer:
        return True
    return await git(root, "merge-base", "--is-ancestor", older, newer) is not None


async def sample_changes(root: Path, head: str) -> CommitChanges:
    """Describe a commit for clones that will not have it, for example after a squash merge."""
    tree, parent, fork = await asyncio.gather(
        _resolve(root, f"{head}^{{tree}}"), _resolve(root, f"{head}^"), _fork_point(root, head)
    )
    changes = CommitChanges(tree=tree or "")
    if not parent or (diff := await _diff(root, parent, head)) is None:
        return changes
    of_commit = _line_hashes(diff)
    changes.samples.append(_sample(parent, _some(of_commit)))
    if not fork or fork in {head, parent} or (diff := await _diff(root, fork, head)) is None:
        return changes
    of_branch = _line_hashes(diff)
    # A checkout with only the older commits of a large branch must not match by chance.
    changes.samples.append(_sample(fork, _some(of_branch) | _some(of_branch & of_commit)))
    return changes


def _some(hashes: set[bytes]) -> set[bytes]:
    return set(sorted(hashes)[:SAMPLE_SIZE])


def _sample(base: str, hashes: Iterable[bytes]) -> ChangeSample:
    return ChangeSample(base=base, line_hashes=b"".join(sorted(hashes)))


def _hashes_of(sample: ChangeSample) -> set[bytes]:
    joined = sample.line_hashes
    return {joined[start : start + _HASH_BYTES] for start in range(0, len(joined), _HASH_BYTES)}


async def has_changes(root: Path, head: str, deployed: DeploymentOrigin) -> bool:
    """Return whether a checkout is known to have the changes of a deployed commit.

    It also has those that one of its later commits has edited or reverted.
    """
    commit = deployed.commit
    if not (head and re.fullmatch(COMMIT_PATTERN, commit)):
        return False
    if await is_ancestor(root, commit, head):
        return True
    tree = await _resolve(root, f"{commit}^{{tree}}") or deployed.changes.tree
    if tree == await _resolve(root, f"{head}^{{tree}}"):
        return True
    if base := await git(root, "merge-base", commit, head):
        return await _has_changes_since(root, base, head, commit)
    for sample in deployed.changes.samples:
        if await is_ancestor(root, sample.base, head):
            return _hashes_of(sample) <= _line_hashes(await _own_diffs(root, sample.base))
    return False


async def _has_changes_since(root: Path, base: str, head: str, commit: str) -> bool:
    """Compare with a commit that this clone has. `base` is the common ancestor."""
    own = await _own_diffs(root, base)
    own_lines = _line_hashes(own)
    needed = await _diff(root, base, commit)
    if needed is None:
        return False
    if _line_hashes(needed) <= own_lines:
        return True
    # An amend or a rebase starts from the deployed commit, so it may also edit its lines.
    if _files(needed) <= _files(own) and await _branch_has_had(root, commit):
        return True
    # A branch can get more commits between its deployment and its squash merge.
    for descendant in await _descendants(root, commit):
        later_base = await git(root, "merge-base", descendant, head)
        later = later_base and await _diff(root, later_base, descendant)
        if later and _line_hashes(later) <= own_lines:
            return True
    return False


async def _resolve(root: Path, name: str) -> str | None:
    return await git(root, "rev-parse", "--verify", "--quiet", name)


async def _fork_point(root: Path, head: str) -> str | None:
    """Return the newest ancestor of a commit that is on the repository's default branch."""
    for branch in _DEFAULT_BRANCHES:
        if base := await git(root, "merge-base", branch, head):
            return base
    return None


async def _branch_has_had(root: Path, commit: str) -> bool:
    """Return whether the reflog of the checked-out branch has a commit."""
    branch = await git(root, "symbolic-ref", "--quiet", "HEAD")
    reflog = branch and await git(root, "rev-list", "--walk-reflogs", branch, "--")
    return commit in (reflog or "").split()


async def _descendants(root: Path, commit: str) -> list[str]:
    options = ("--ancestry-path", "--all", "--reflog", f"--max-count={DESCENDANTS_MAX}")
    return (await git(root, "rev-list", *options, f"^{commit}") or "").split()


async def _diff(root: Path, *commits: str) -> str | None:
    """Return the diff between two commits, or between one and the working tree."""
    return await git(root, *_DIFF_SETTINGS, "diff", *_DIFF_OPTIONS, *commits, "--")


async def _own_diffs(root: Path, base: str) -> str:
    """Return the diff of each checked-out commit after `base`, and that of the working tree."""
    options = ("--format=", "--no-show-signature", f"--max-count={COMMITS_MAX}", *_DIFF_OPTIONS)
    diffs = await asyncio.gather(
        git(root, *_DIFF_SETTINGS, "log", *options, f"{base}..HEAD", "--"), _diff(root, base)
    )
    return "\n".join(filter(None, diffs))


def _sections(diffs: str) -> Iterator[tuple[str, str]]:
    """Yield the paths and the text of each file's diff."""
    for section in re.split(r"(?m)^diff --git ", diffs)[1:]:
        paths, _, text = section.partition("\n")
        yield paths, text


def _files(diffs: str) -> set[str]:
    return {paths for paths, _ in _sections(diffs)}


def _line_hashes(diffs: str) -> set[bytes]:
    return {
        zlib.crc32(f"{paths}\n{change}".encode()).to_bytes(_HASH_BYTES)
        for paths, text in _sections(diffs)
        for change in _file_changes(text)
    }


def _file_changes(text: str) -> list[str]:
    """Return the lines that one file's diff adds or removes, each with its sign.

    A line that only moves does not count, because Git can align the same change in several ways.
    If no line remains, as for a binary file, the change is the file's new object ID or mode.
    """
    header, _, hunks = text.partition("\n@@")
    lines = hunks.split("\n")
    added = Counter(line[1:] for line in lines if line.startswith("+"))
    removed = Counter(line[1:] for line in lines if line.startswith("-"))
    changes = [*(f"+{line}" for line in added - removed), *(f"-{line}" for line in removed - added)]
    return changes or re.findall(r"(?m)^(?:index \w+\.\.|new mode )(\w+)", header)
