"""The description of one file, directory or link of a volume, and the totals of a copy."""

from dataclasses import dataclass, field
from typing import Final

from swarmpy.interfaces.volume_data import CopyResult

HARD_LINK: Final = 0
"""The `Entry.kind` of a further name of an earlier entry."""
MAX_DEPTH: Final = 512
"""Each level of nested directories holds a file descriptor."""
MAX_WARNINGS: Final = 10
_SHOWN_CHARACTERS: Final = 200


@dataclass(slots=True)
class Entry:
    path: bytes
    """Relative to the volume's root, which is b"" itself."""
    kind: int
    """One of the stat.S_IF* constants, or HARD_LINK."""
    mode: int = 0
    uid: int = 0
    gid: int = 0
    mtime_ns: int = 0
    size: int = 0
    device: int = 0
    target: bytes = b""
    """The content of a symbolic link, or the earlier path of a hard link."""
    xattrs: dict[bytes, bytes] = field(default_factory=dict)
    """Extended attributes, including ACLs and file capabilities."""


class UnsafePath(Exception):
    """A path cannot be written inside the volume. The argument is a clause that says why."""


def check_path(path: bytes) -> None:
    """Raise UnsafePath unless the path is relative, normalized and inside the root."""
    if path.startswith(b"/"):
        raise UnsafePath(f"{quoted(path)} is an absolute path")
    names = path.split(b"/")
    if b".." in names:
        raise UnsafePath(f"{quoted(path)} contains '..'")
    if b"\0" in path or b"." in names or b"" in names:
        raise UnsafePath(f"{quoted(path)} is not a valid path")
    if len(names) > MAX_DEPTH:
        raise UnsafePath(f"{quoted(path)} is nested more than {MAX_DEPTH} levels deep")


def quoted(path: bytes) -> str:
    """Return a path for a message: quoted, shortened and without control characters."""
    text = path.decode(errors="replace") or "."
    return repr(text if len(text) <= _SHOWN_CHARACTERS else f"{text[:_SHOWN_CHARACTERS]}...")


@dataclass(slots=True)
class Totals:
    """A mutable `CopyResult`."""

    entries: int = 0
    data_bytes: int = 0
    sent_bytes: int = 0
    path: bytes = b""
    """The entry that is being copied, for error messages."""
    _warnings: list[str] = field(default_factory=list)
    _omitted: int = 0

    def warn(self, message: str, *, important: bool = False) -> None:
        if important or len(self._warnings) < MAX_WARNINGS:
            self._warnings.append(message)
        else:
            self._omitted += 1

    attached: dict[bytes, bytes] = field(default_factory=dict)
    """Name -> absolute path, of the files that are read as if they were in the root."""

    def result(self) -> CopyResult:
        more = [f"{self._omitted} more warnings are not shown"] if self._omitted else []
        return CopyResult(self.entries, self.data_bytes, self.sent_bytes, (*self._warnings, *more))
