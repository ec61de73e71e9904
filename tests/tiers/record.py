"""Remembers which stages passed on a working tree, for --resume."""

import hashlib
import os
import subprocess
from pathlib import Path

from tests.tiers.stage import Stage


class Record:
    """The results for the checkout's current files and settings. Without Git, nothing is kept."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._tree = _tree_hash(root)
        self._directory = root / "build" / "test" / self._tree

    def has_passed(self, stage: Stage) -> bool:
        return self._read(stage.name) == repr(stage)

    def forget(self, stage: Stage) -> None:
        (self._directory / stage.name).unlink(missing_ok=True)

    def add(self, stage: Stage) -> None:
        """Store a pass, unless a file has changed since the run began."""
        if _tree_hash(self._root) == self._tree:
            self._write(stage.name, repr(stage))

    @property
    def first_seed(self) -> int | None:
        """The first seed of the last run of simulation shards."""
        text = self._read("first-seed")
        return int(text) if text.isdecimal() else None

    @first_seed.setter
    def first_seed(self, seed: int) -> None:
        self._write("first-seed", str(seed))

    def _read(self, name: str) -> str:
        path = self._directory / name
        return path.read_text() if path.exists() else ""

    def _write(self, name: str, text: str) -> None:
        self._directory.mkdir(parents=True, exist_ok=True)
        if self._tree:
            (self._directory / name).write_text(text)


def _tree_hash(root: Path) -> str:
    """Hash the files that Git does not ignore, the Python version and the SWARMPY_ variables."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    try:
        names = subprocess.run(command, cwd=root, capture_output=True, check=True).stdout
    except OSError, subprocess.CalledProcessError:
        return ""
    if not names:  # the checkout is an ignored directory of another repository
        return ""
    settings = sorted(item for item in os.environ.items() if item[0].startswith("SWARMPY_"))
    digest = hashlib.sha256(repr(settings).encode())
    for name in sorted({*names.split(b"\0"), b".venv/pyvenv.cfg"}):
        path = root / os.fsdecode(name)
        if path.is_file():
            content = path.read_bytes()
            digest.update(b"%b\0%o %d\0%b" % (name, path.stat().st_mode, len(content), content))
    return digest.hexdigest()[:16]
