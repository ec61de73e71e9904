"""A small cache in the user's cache directory.

A file has the SHA-256 of its key and value, followed by the value. The cache is disposable: a file
that is missing, damaged or cannot be written counts as absent. All methods block.
"""

import hashlib
import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

CHECKSUM_BYTES = hashlib.sha256().digest_size


@dataclass(frozen=True, slots=True)
class DiskCache:
    directory: str
    """Below XDG_CACHE_HOME."""
    entries_max: int

    def read(self, key: str) -> bytes | None:
        with suppress(OSError, RuntimeError):  # the latter: there is no home directory
            path = self._path(key)
            content = path.read_bytes()
            data = content[CHECKSUM_BYTES:]
            if content[:CHECKSUM_BYTES] == _checksum(key, data):
                with suppress(OSError):
                    os.utime(path)
                return data
        return None

    def write(self, key: str, data: bytes) -> None:
        """Store a value, and remove the least recently used ones beyond `entries_max`."""
        with suppress(OSError, RuntimeError):
            path = self._path(key)
            # An image's config has its environment, which other users must not read.
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            path.write_bytes(_checksum(key, data) + data)
            others = {*path.parent.iterdir()} - {path}
            newest_first = sorted(others, key=lambda one: -one.stat().st_mtime_ns)
            for old in newest_first[self.entries_max - 1 :]:
                old.unlink()

    def _path(self, key: str) -> Path:
        root = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
        return Path(root, self.directory, hashlib.sha256(key.encode()).hexdigest())


def _checksum(key: str, data: bytes) -> bytes:
    return hashlib.sha256(key.encode() + b"\0" + data).digest()
