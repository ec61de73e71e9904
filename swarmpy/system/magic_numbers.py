"""Recognizes compressed data by its first bytes. Sources: RFC 1952 and RFC 8878."""

import re
from typing import Final

MAGIC_BYTES: Final = 4
GZIP_MAGIC: Final = b"\x1f\x8b"
_ZSTD_FRAME: Final = re.compile(rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18")


def is_zstd(head: bytes) -> bool:
    """Return whether data starts with a zstd frame. That of pzstd starts with a skippable one."""
    return _ZSTD_FRAME.match(head) is not None
