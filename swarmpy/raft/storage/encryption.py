"""Encryption at rest for log and snapshot files (AES-256-GCM).

Each file has its own key, derived with HKDF-SHA256 from the data key and the file's random salt.
One process writes the whole file and uses a record counter as the nonce. The counter never goes
back, even when a failed write is retried, and a file is never reopened for appending: after a
restart, the manager truncates any torn tail and starts a new file with a new salt. No nonce is
therefore used twice with one key.
"""

import random
import struct
from dataclasses import dataclass
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from swarmpy.security.data_keys import KEY_BYTES, DataKeys

SALT_BYTES: Final = 16
TAG_BYTES: Final = 16
"""The size of the authentication tag that encryption adds."""
_INFO: Final = b"swarmpy raft file, version 2"
_NONCE: Final = struct.Struct(">4sQ")


@dataclass(slots=True)
class Encryption:
    """Encryption settings for the log and snapshots. `keys` may be replaced at any time."""

    cluster_id: str
    """Files of another swarm are rejected."""
    keys: DataKeys
    rng: random.Random
    """The source of salts. In production it is a `random.SystemRandom`."""


class FileCipher:
    """Encrypts and decrypts the records of one file. A record number must never be reused."""

    def __init__(self, data_key: bytes, salt: bytes) -> None:
        kdf = HKDF(algorithm=SHA256(), length=KEY_BYTES, salt=salt, info=_INFO)
        self._aead = AESGCM(kdf.derive(data_key))
        self._header = b""

    def authenticate_header(self, header: bytes) -> bytes:
        """Return the file header's tag, and bind all later records to this header."""
        self._header = header
        return self._aead.encrypt(_NONCE.pack(b"head", 0), b"", header)

    def encrypt(self, number: int, associated_data: bytes, plaintext: bytes) -> bytes:
        """Encrypt a record, bound to the file and to its position in it."""
        return self._aead.encrypt(
            _NONCE.pack(b"part", number), plaintext, self._header + associated_data
        )

    def decrypt(self, number: int, associated_data: bytes, ciphertext: bytes) -> bytes | None:
        """Decrypt a record. Returns None if the key, the position or the content is wrong."""
        try:
            return self._aead.decrypt(
                _NONCE.pack(b"part", number), ciphertext, self._header + associated_data
            )
        except InvalidTag:
            return None
