"""Records how far the log was durable, because a truncated log looks like one that a crash tore.

The record is written after the data that it describes, so it is a lower bound. A missing or
damaged one therefore proves nothing, and is ignored.

    format 1 | segment number 8 | size 8 | crc32c 4
"""

import struct
from typing import Final, NamedTuple

import google_crc32c

FILE_NAME: Final = "end"
FORMAT: Final = 1
_BODY: Final = struct.Struct("<BQQ")


class LogEnd(NamedTuple):
    segment: int = 0
    size_bytes: int = 0

    def encode(self) -> bytes:
        body = _BODY.pack(FORMAT, *self)
        return body + struct.pack("<I", google_crc32c.value(body))

    @staticmethod
    def decode(data: bytes) -> LogEnd:
        end = LogEnd(*_BODY.unpack_from(data.ljust(_BODY.size))[1:])
        return end if end.encode() == data else LogEnd()
