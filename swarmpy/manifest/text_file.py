"""Reads input files with a size limit, independently of the locale. `-` is standard input."""

import errno
import json
import os
import sys
from pathlib import Path

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.checkout import CHECKOUT
from swarmpy.manifest.limits import INPUT_MAX_BYTES
from swarmpy.manifest.problems import printable

STDIN = Path("-")
_REMEDIES = {
    errno.ENOENT: "create it, or correct the path",
    errno.EISDIR: "name a file; a directory needs a bind mount",
    errno.EACCES: "make it readable",
}
_ENCODING_REMEDY = "save the file as UTF-8"


def name_of(path: Path) -> str:
    """Return the name of a file as it appears in messages."""
    if checkout := CHECKOUT.get():
        path = checkout.relative(path)
    return "stdin" if path == STDIN else printable(from_system(str(path)))


def from_system(text: str) -> str:
    """Decode a path or environment variable as UTF-8 if an ASCII locale left it undecoded."""
    if text.isascii():
        return text
    try:
        return text.encode(errors="surrogateescape").decode()
    except UnicodeError:
        return text


def system_path(text: str) -> Path:
    """Return a path that can be opened even if the locale cannot encode `text`."""
    try:
        os.fsencode(text)
    except UnicodeEncodeError:
        text = os.fsdecode(text.encode(errors="surrogateescape"))
    return Path(text)


def is_unicode(text: str) -> bool:
    """Return False if `text` contains bytes that could not be decoded."""
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


def read_bytes(path: Path, limit: int = INPUT_MAX_BYTES, name: str = "") -> bytes:
    """Return the content of a file. `name` replaces the path in error messages.

    Raises:
        InvalidManifest: the file cannot be read or is larger than `limit`.
    """
    name = printable(name) or name_of(path)
    if (checkout := CHECKOUT.get()) and (refusal := checkout.refusal(path)):
        raise InvalidManifest(f"{name}: {refusal}", remedy=checkout.remedy)
    try:
        if path == STDIN:
            data = sys.stdin.buffer.read(limit + 1)
        else:
            with path.open("rb") as file:
                data = file.read(limit + 1)
    except OSError as error:
        remedy = _REMEDIES.get(error.errno or 0, "")
        if checkout and error.errno == errno.ENOENT:
            remedy = checkout.remedy
        raise InvalidManifest(f"{name}: {error.strerror}", remedy=remedy) from None
    except ValueError:
        raise InvalidManifest(f"{name}: invalid file name") from None
    if len(data) > limit:
        raise InvalidManifest(f"{name}: larger than {limit >> 20} MiB", remedy="split it")
    return data


def read_text(path: Path, name: str = "", *, strict: bool = True) -> str:
    """Return the text of a file. See `decode_text`.

    Raises:
        InvalidManifest: the file cannot be read, is too large or is not text.
    """
    return decode_text(read_bytes(path, name=name), name or name_of(path), strict=strict)


def decode_text(data: bytes, name: str, *, strict: bool = True) -> str:
    """Return the text of a user's file in UTF-8, UTF-16 or UTF-32, without its byte order mark.

    Unless `strict`, invalid bytes are kept as surrogates, so that a comment may have them. The
    caller then checks what it uses, with `require_unicode` or `is_unicode`.

    Raises:
        InvalidManifest: it has an invalid byte. The message has `name`, and none of the text.
    """
    try:
        return data.decode(json.detect_encoding(data), "strict" if strict else "surrogateescape")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise InvalidManifest(
            f"{printable(name)}:{line}: the text is not {error.encoding.upper()}",
            remedy=_ENCODING_REMEDY,
        ) from None


def require_unicode(text: str, place: str) -> None:
    """Raise InvalidManifest if `text` contains bytes that could not be decoded."""
    if not is_unicode(text):
        message = f"{printable(place)}: the text is not UTF-8"
        raise InvalidManifest(message, remedy=_ENCODING_REMEDY)
