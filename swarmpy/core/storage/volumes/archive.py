"""The markers of a volume archive, which the node that writes it and the client both check.

Version 1 is a POSIX pax archive. It starts with a global header whose comment is `MARKER` and the
version. After the end-of-archive blocks, where tar readers stop, follows one block with the SHA-256
of everything before it.
"""

import hashlib
from typing import Final

VERSION: Final = 1
MARKER: Final = b"swarmpy-volume-archive "
TRAILER_BYTES: Final = 512

EXPORT, IMPORT = "volume.export", "volume.import"
"""The kinds of the transfer streams that carry archives."""
DOWNLOAD: Final = "volume.download"
"""The kind of the stream that has a node restore a snapshot from a repository."""
RESTORE_PREFIX: Final = "restore-"
"""Starts the id of a restore's staging copy."""


def trailer(sha256: str) -> bytes:
    return (b"%s%d sha256 %s\n" % (MARKER, VERSION, sha256.encode())).ljust(TRAILER_BYTES, b"\0")


class ArchiveVerifier:
    """Checks an archive against its trailer while it streams by."""

    def __init__(self) -> None:
        self._hash = hashlib.sha256()
        self._tail = b""

    def update(self, data: bytes) -> None:
        if len(data) < TRAILER_BYTES:
            data, self._tail = self._tail + data, b""
        self._hash.update(self._tail)
        self._hash.update(memoryview(data)[:-TRAILER_BYTES])
        self._tail = data[-TRAILER_BYTES:]

    @property
    def sha256(self) -> str:
        return self._hash.hexdigest()

    @property
    def is_complete(self) -> bool:
        return self._tail == trailer(self.sha256)
