"""Derives a key from a passphrase with scrypt, which makes guessing expensive."""

from typing import Final

from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from swarmpy.errors import InvalidInput
from swarmpy.security.data_keys import KEY_BYTES

SALT_BYTES: Final = 16
LENGTH_MIN: Final = 8
LENGTH_MAX: Final = 1024
LOG_N: Final = 17
"""log2 of scrypt's n for new files. With r = 8, each guess takes 128 MiB. Source: RFC 7914."""
FORMAT_1_LOG_N: Final = 15
"""Used by key files and backups of format 1, which do not store it."""
ACCEPTED_LOG_N: Final = range(FORMAT_1_LOG_N, 20)
"""The costs that a file may specify: at most 512 MiB of memory."""


def derive_key(passphrase: str, salt: bytes, log_n: int = LOG_N) -> bytes:
    """Derive a 32-byte key. Raises InvalidInput if the passphrase is too short or too long."""
    assert log_n in ACCEPTED_LOG_N, "callers must validate the cost in a file"
    if not LENGTH_MIN <= len(passphrase) <= LENGTH_MAX:
        raise InvalidInput(
            f"invalid passphrase of {len(passphrase)} characters: "
            f"expected {LENGTH_MIN} to {LENGTH_MAX}"
        )
    return Scrypt(salt=salt, length=KEY_BYTES, n=1 << log_n, r=8, p=1).derive(passphrase.encode())
