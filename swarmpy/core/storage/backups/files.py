"""Paths of files in a snapshot. They are bytes, because a file name need not be UTF-8."""

from typing import Final

from swarmpy.errors import InvalidInput

SINGLE_FILE: Final = "swarmpy-file.1"
"""The name of a mounted file in its backup. The number is the format version."""
PATH_MAX_BYTES: Final = 4096


def normalized_path(path: bytes) -> bytes:
    """Return a path without a leading slash and empty or "." parts. The root is b"".

    Raises:
        InvalidInput: it has "..", or no file can have it.
    """
    if len(path) > PATH_MAX_BYTES:
        raise InvalidInput(f"invalid path: it is longer than {PATH_MAX_BYTES} bytes")
    names = [name for name in path.split(b"/") if name not in {b"", b"."}]
    if b".." in names or b"\0" in path:
        raise InvalidInput(
            f"invalid path '{shown_path(path)}': it contains '..' or a null character",
            remedy="give the path from the volume's root, such as uploads/logo.png",
        )
    return b"/".join(names)


def shown_path(path: bytes) -> str:
    """Return a path as one printable line, with the escapes that a shell reads in $'...'."""
    text = path.replace(b"\\", b"\\\\").decode(errors="backslashreplace")
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else _escaped(char) for char in text)


def _escaped(char: str) -> str:
    if char.isascii():
        return repr(char)[1:-1]
    return "".join(f"\\x{byte:02x}" for byte in char.encode())
