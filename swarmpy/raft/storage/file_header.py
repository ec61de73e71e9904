"""The header of every log and snapshot file: format version, owner and encryption parameters.

    magic 8 | version 2 | length 2 | crc32c 4 | RaftFileHeader | tag 16

The first 16 bytes have the same meaning in all versions, and the checksum covers everything but
itself, so a newer version can be distinguished from corruption. The tag is computed with the file's
key, so a wrong key can be distinguished from corruption too, before any record is read.
"""

import struct
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import google_crc32c

from swarmpy.pb.raft_pb2 import RaftFileHeader
from swarmpy.raft.storage import errors
from swarmpy.raft.storage.encryption import SALT_BYTES, TAG_BYTES, Encryption, FileCipher

MAGIC: Final = b"\xa5SwPyR2\n"
VERSION: Final = 3
_READABLE_VERSIONS: Final = (2, VERSION)
"""Version 2 differs in that each log entry is a separate `RaftRecord`."""
_FIXED: Final = struct.Struct("<8sHH")
_CRC: Final = struct.Struct("<I")
_BODY_AT: Final = _FIXED.size + _CRC.size


@dataclass(frozen=True, slots=True)
class FileHeader:
    """A header that was just created, or that was read and verified."""

    content: RaftFileHeader
    data: bytes
    """The complete header as it is stored in the file."""
    cipher: FileCipher


def make_header(
    encryption: Encryption, name: str, *, previous_bytes: int = 0, log_number: int = 0
) -> FileHeader:
    """Return the header of a new file, with a new salt and the newest data key."""
    key_id = encryption.keys.newest_id
    content = RaftFileHeader(
        cluster_id=encryption.cluster_id,
        name=name,
        data_key_id=key_id,
        salt=encryption.rng.randbytes(SALT_BYTES),
        previous_bytes=previous_bytes,
        log_number=log_number,
    )
    body = content.SerializeToString(deterministic=True)
    fixed = _FIXED.pack(MAGIC, VERSION, len(body) + TAG_BYTES)
    cipher = FileCipher(encryption.keys.key(key_id), content.salt)
    rest = body + cipher.authenticate_header(fixed + body)
    return FileHeader(content, fixed + _checksum(fixed, rest) + rest, cipher)


def read_header(data: bytes, path: Path, encryption: Encryption) -> FileHeader | None:
    """Return a file's header, or None if it is incomplete or damaged.

    Raises:
        StorageCorrupt: the header is intact but has the wrong version, swarm, name or key.
    """
    if len(data) < _BODY_AT:
        return None
    magic, version, length = _FIXED.unpack_from(data)
    fixed, rest = data[: _FIXED.size], data[_BODY_AT : _BODY_AT + length]
    crc = data[_FIXED.size : _BODY_AT]
    if magic != MAGIC or len(rest) < length or crc != _checksum(fixed, rest):
        return None
    if version not in _READABLE_VERSIONS:
        raise errors.newer_version(path, version)
    body, tag = rest[:-TAG_BYTES], rest[-TAG_BYTES:]
    content = RaftFileHeader.FromString(body)
    _check_owner(content, path, encryption)
    cipher = FileCipher(encryption.keys.key(content.data_key_id), content.salt)
    if cipher.authenticate_header(fixed + body) != tag:
        raise errors.wrong_key(path, content.data_key_id)
    return FileHeader(content, data[: _BODY_AT + length], cipher)


def _check_owner(content: RaftFileHeader, path: Path, encryption: Encryption) -> None:
    if content.cluster_id != encryption.cluster_id:
        raise errors.foreign(path, content.cluster_id, encryption.cluster_id)
    if content.name != path.name:
        raise errors.renamed(path, content.name)
    if content.data_key_id not in encryption.keys.keys:
        raise errors.no_key(path, content.data_key_id)


def _checksum(fixed: bytes, rest: bytes) -> bytes:
    return _CRC.pack(google_crc32c.value(fixed + rest))
