"""Unpacks the released version from git history, so that tests can run it beside today's code."""

import atexit
import functools
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
RELEASE = "cd7383c"
NO_HISTORY = "the release is not in this checkout's git history"


@functools.cache
def release_tree() -> Path:
    """Return a directory with the release's `swarmpy` package. Skips the test without history."""
    git = ["git", "-C", str(ROOT)]
    exists = [*git, "cat-file", "-e", f"{RELEASE}^{{commit}}"]
    if (
        not shutil.which("git")
        or subprocess.run(exists, capture_output=True, check=False).returncode
    ):
        pytest.skip(f"{NO_HISTORY}: commit {RELEASE} needs a full clone")
    tree = Path(tempfile.mkdtemp(prefix="swarmpy-release-"))
    atexit.register(shutil.rmtree, tree, ignore_errors=True)
    archive = subprocess.run([*git, "archive", RELEASE, "swarmpy"], capture_output=True, check=True)
    subprocess.run(["tar", "-x", "-C", str(tree)], input=archive.stdout, check=True)
    return tree


def environment_for(tree: Path) -> dict[str, str]:
    """Return the variables that make a process and its children import `swarmpy` from `tree`."""
    # Without PYTHONSAFEPATH, `python -m` would prefer a package in the working directory.
    return {"PYTHONPATH": str(tree), "PYTHONSAFEPATH": "1"}
