"""The key file format: a ring of data keys, each wrapped with a key that is stored elsewhere."""

import hashlib
import random
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from google.protobuf.message import DecodeError

from swarmpy.errors import PermissionDenied, StorageCorrupt
from swarmpy.interfaces import Disk
from swarmpy.pb.keys_pb2 import (
    WRAPPED_UNDER_NODE_KEY,
    WRAPPED_UNDER_UNLOCK_KEY,
    KeyFile,
    KeyRing,
    WrappedKey,
    WrappedUnder,
)
from swarmpy.security.data_keys import KEY_BYTES, DataKeys
from swarmpy.security.passphrase import ACCEPTED_LOG_N, FORMAT_1_LOG_N

FORMAT: Final = 2
"""Adds the scrypt cost. A file that does not need the field is written as format 1."""
NONCE_BYTES: Final = 12
KEYS_MAX: Final = 10_000
REMEDY: Final = "restore it from a copy, or remove this node from the swarm and join it again"


@dataclass(frozen=True, slots=True)
class KeyFileHeader:
    """A key file's unencrypted metadata. It is authenticated: changing it makes unwrapping fail."""

    cluster_id: str
    node_id: str
    purpose: str
    """What the data keys are for: "node" or "raft"."""
    under: WrappedUnder.ValueType = WRAPPED_UNDER_NODE_KEY
    source: str = ""
    """The name of the node key's source."""
    salt: bytes = b""
    cluster_version: int = 0
    """The version of the Cluster object that the wrapping is based on."""
    scrypt_log_n: int = FORMAT_1_LOG_N
    """Cost of deriving the key from a passphrase."""

    @property
    def is_autolocked(self) -> bool:
        return self.under == WRAPPED_UNDER_UNLOCK_KEY

    def under_node_key(self, *, cluster_version: int) -> KeyFileHeader:
        return replace(self, under=WRAPPED_UNDER_NODE_KEY, cluster_version=cluster_version)

    def under_unlock_key(self, *, cluster_version: int) -> KeyFileHeader:
        return replace(self, under=WRAPPED_UNDER_UNLOCK_KEY, cluster_version=cluster_version)


def encode(label: KeyFileHeader, keys: DataKeys, key: bytes, rng: random.Random) -> bytes:
    """Return the file's bytes, with every data key wrapped under `key`."""
    assert len(key) == KEY_BYTES, len(key)
    wrapped = []
    for key_id, data_key in sorted(keys.keys.items()):
        nonce = rng.randbytes(NONCE_BYTES)
        sealed = AESGCM(key).encrypt(nonce, data_key, _associated_data(label, key_id))
        wrapped.append(WrappedKey(id=key_id, nonce=nonce, wrapped=sealed))
    file_format = 1 if label.scrypt_log_n == FORMAT_1_LOG_N else FORMAT
    ring = KeyRing(
        cluster_id=label.cluster_id,
        node_id=label.node_id,
        purpose=label.purpose,
        under=label.under,
        source=label.source,
        salt=label.salt,
        cluster_version=label.cluster_version,
        keys=wrapped,
        scrypt_log_n=0 if file_format == 1 else label.scrypt_log_n,
    ).SerializeToString(deterministic=True)
    file = KeyFile(format=file_format, ring=ring, sha256=hashlib.sha256(ring).digest())
    return file.SerializeToString(deterministic=True)


class WrappedKeyRing:
    """A key file that has been parsed but not unwrapped."""

    def __init__(self, path: Path, label: KeyFileHeader, wrapped: list[WrappedKey]) -> None:
        self.path = path
        self.label = label
        self._wrapped = wrapped

    @classmethod
    def read(cls, disk: Disk, path: Path, *, node_id: str, purpose: str) -> WrappedKeyRing | None:
        """Read a key file, or return None if it does not exist.

        Raises:
            StorageCorrupt: it is damaged, has a newer format, or belongs to another node.
        """
        try:
            data = disk.read(path)
        except FileNotFoundError:
            return None
        return cls.parse(path, data, node_id=node_id, purpose=purpose)

    @classmethod
    def parse(cls, path: Path, data: bytes, *, node_id: str, purpose: str) -> WrappedKeyRing:
        """Parse the contents of the file at `path`. Raises as `read`."""
        ring = _parse_ring(path, data)
        if (ring.node_id, ring.purpose) != (node_id, purpose):
            raise StorageCorrupt(
                f"{path} contains the {ring.purpose} keys of node {ring.node_id}, "
                f"not the {purpose} keys of node {node_id}",
                remedy="restore this node's own key file",
            )
        label = KeyFileHeader(
            ring.cluster_id,
            ring.node_id,
            ring.purpose,
            ring.under,
            ring.source,
            ring.salt,
            ring.cluster_version,
            ring.scrypt_log_n or FORMAT_1_LOG_N,
        )
        return cls(path, label, list(ring.keys))

    def open(self, key: bytes) -> DataKeys:
        """Unwrap the data keys. Raises PermissionDenied if `key` is wrong."""
        try:
            return DataKeys(
                {
                    entry.id: AESGCM(key).decrypt(
                        entry.nonce, entry.wrapped, _associated_data(self.label, entry.id)
                    )
                    for entry in self._wrapped
                }
            )
        except InvalidTag as error:
            raise PermissionDenied(f"wrong key for {self.path}") from error


def source_name(path: Path) -> str:
    """Return the name of the key source in a key file. Raises OSError or StorageCorrupt."""
    return _parse_ring(path, path.read_bytes()).source


def _parse_ring(path: Path, data: bytes) -> KeyRing:
    try:
        file = KeyFile.FromString(data)
        if file.format > FORMAT:
            raise StorageCorrupt(
                f"{path} was written by a newer swarmpy (format {file.format})",
                remedy="install the version of swarmpy that wrote it, or a newer one",
            )
        ring = KeyRing.FromString(file.ring)
    except DecodeError as error:
        raise StorageCorrupt(f"{path} is damaged", remedy=REMEDY) from error
    is_valid = (
        file.format >= 1
        and ring.scrypt_log_n in ((0,) if file.format == 1 else ACCEPTED_LOG_N)
        and file.sha256 == hashlib.sha256(file.ring).digest()
        and ring.under in {WRAPPED_UNDER_NODE_KEY, WRAPPED_UNDER_UNLOCK_KEY}
        and 0 < len(ring.keys) <= KEYS_MAX
        and all(key.id and len(key.nonce) == NONCE_BYTES for key in ring.keys)
    )
    if not is_valid:
        raise StorageCorrupt(f"{path} is damaged", remedy=REMEDY)
    return ring


def _associated_data(label: KeyFileHeader, key_id: int) -> bytes:
    text = "\0".join(
        str(part)
        for part in (
            "swarmpy keys",
            1,  # the same in format 2: another scrypt cost yields another key anyway
            label.cluster_id,
            label.node_id,
            label.purpose,
            label.under,
            label.source,
            label.salt.hex(),
            label.cluster_version,
            key_id,
        )
    )
    return text.encode()
