"""Encrypts a node's small files with its data keys, so a stolen disk reveals only their sizes.

Each write uses its own key, derived with HKDF-SHA256 from a data key and a random 32-byte salt. No
nonce is therefore reused under one key, however often files are written.
"""

import random
from dataclasses import dataclass, field
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from google.protobuf.message import DecodeError

from swarmpy.errors import StorageCorrupt
from swarmpy.pb.keys_pb2 import SealedFile
from swarmpy.security.data_keys import KEY_BYTES, DataKeys

FORMAT: Final = 1
SALT_BYTES: Final = 32
_INFO: Final = b"swarmpy node file, format 1"
_NONCE: Final = bytes(12)
"""A constant nonce is safe because each derived key is used once."""


@dataclass(frozen=True, slots=True)
class FileCipher:
    """AES-256-GCM encryption that binds a file to its name and its node."""

    keys: DataKeys = field(repr=False)
    node_id: str
    rng: random.Random = field(repr=False)
    """Generates the salts. In production it must be a `random.SystemRandom`."""

    def encrypt(self, plain: bytes, name: str) -> bytes:
        """Encrypt the content of the file `name`."""
        key_id, salt = self.keys.newest_id, self.rng.randbytes(SALT_BYTES)
        sealed = self._cipher(key_id, salt).encrypt(
            _NONCE, plain, self._associated_data(name, key_id)
        )
        return SealedFile(
            format=FORMAT, key_id=key_id, salt=salt, sealed=sealed
        ).SerializeToString()

    def decrypt(self, data: bytes, name: str) -> bytes:
        """Decrypt the content of the file `name`. Raises StorageCorrupt."""
        try:
            file = SealedFile.FromString(data)
        except DecodeError as error:
            raise _damaged(name) from error
        if file.format > FORMAT:
            raise StorageCorrupt(
                f"{name} was written by a newer swarmpy (format {file.format})",
                remedy="install the version of swarmpy that wrote it, or a newer one",
            )
        if file.format != FORMAT or len(file.salt) != SALT_BYTES:
            raise _damaged(name)
        cipher = self._cipher(file.key_id, file.salt)
        try:
            return cipher.decrypt(_NONCE, file.sealed, self._associated_data(name, file.key_id))
        except InvalidTag as error:
            raise _damaged(name) from error

    def _cipher(self, key_id: int, salt: bytes) -> AESGCM:
        kdf = HKDF(algorithm=SHA256(), length=KEY_BYTES, salt=salt, info=_INFO)
        return AESGCM(kdf.derive(self.keys.key(key_id)))

    def _associated_data(self, name: str, key_id: int) -> bytes:
        return f"swarmpy file {FORMAT}\0{self.node_id}\0{name}\0{key_id}".encode()


def _damaged(name: str) -> StorageCorrupt:
    return StorageCorrupt(
        f"{name} is damaged or belongs to another node",
        remedy="restore it, or remove this node from the swarm and join it again",
    )
