"""Unpacks the releases from git history, so that tests can run them.

Only the latest runs beside the current code. An earlier one runs alone, to store state that the
current code then opens, or to be refused.
"""

import contextlib
import functools
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
RELEASES = {
    "0.1.0": "cd7383c",
    "0.2.0": "1ce1a172",
    "0.3.0": "629514db",
    "0.4.0": "62900958",
    "0.5.0": "dcce9133",
    "0.6.0": "1b6d0f0f",
    "0.7.0": "a63fb53df",
}
"""The commit of each release, oldest first."""
FIRST, *_, LATEST = RELEASES
RELEASED_PACKAGES = ROOT / ".venv" / "released-packages"
"""The packages of requirements.txt, which scripts/install-test-tools installs."""
NEED_RELEASED_PACKAGES = {"0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0"}
"""The other releases run with the current dependencies."""
NO_HISTORY = "the release is not in this checkout's git history"


@functools.cache
def release_tree(version: str) -> Path:
    """Return a directory with a release's `swarmpy` package. Skips the test without history."""
    git, commit = ["git", "-C", str(ROOT)], RELEASES[version]
    exists = [*git, "cat-file", "-e", f"{commit}^{{commit}}"]
    if (
        not shutil.which("git")
        or subprocess.run(exists, capture_output=True, check=False).returncode
    ):
        pytest.skip(f"{NO_HISTORY}: commit {commit} needs a full clone")
    tree = ROOT / "build" / "releases" / commit  # kept, so that Python compiles it only once
    if not tree.exists():
        _unpack(commit, tree)
    if version in NEED_RELEASED_PACKAGES:
        _link_released_packages(tree)
    return tree


def _link_released_packages(tree: Path) -> None:
    for package in RELEASED_PACKAGES.glob("*/__init__.py"):
        with contextlib.suppress(FileExistsError):
            link = tree / package.parent.name
            link.symlink_to(os.path.relpath(package.parent, tree))


def _unpack(commit: str, tree: Path) -> None:
    git = ["git", "-C", str(ROOT)]
    tree.parent.mkdir(parents=True, exist_ok=True)
    archive = subprocess.run([*git, "archive", commit, "swarmpy"], capture_output=True, check=True)
    with tempfile.TemporaryDirectory(dir=tree.parent) as scratch:
        unpacked = Path(scratch, commit)
        unpacked.mkdir()
        subprocess.run(["tar", "-x", "-C", str(unpacked)], input=archive.stdout, check=True)
        with contextlib.suppress(OSError):  # another pytest process was faster
            unpacked.rename(tree)


def environment_for(tree: Path) -> dict[str, str]:
    """Return the variables that make a process and its children import `swarmpy` from `tree`."""
    # Without PYTHONSAFEPATH, `python -m` would prefer a package in the working directory.
    return {"PYTHONPATH": str(tree), "PYTHONSAFEPATH": "1"}
