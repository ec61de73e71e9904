"""Ways to damage a file."""

import random
from pathlib import Path


def _middle(path: Path) -> int:
    """Preallocated zeros do not count."""
    return len(path.read_bytes().rstrip(b"\0")) // 2


def _overwrite(path: Path) -> None:
    data, at = path.read_bytes(), _middle(path)
    path.write_bytes(data[:at] + b"XXXX" + data[at + 4 :])


DAMAGES = {
    "garbage": lambda path: path.write_bytes(random.Random(1).randbytes(300)),
    "four bytes": _overwrite,
    "truncated": lambda path: path.write_bytes(path.read_bytes()[: _middle(path)]),
    "empty": lambda path: path.write_bytes(b""),
    "missing": Path.unlink,
}
