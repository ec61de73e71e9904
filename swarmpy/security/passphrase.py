"""Turns a passphrase into a key, slowly, so that guessing is slow too."""

from __future__ import annotations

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
"""What a file may ask for: at most 512 MiB."""


def key_of(passphrase: str, salt: bytes, log_n: int = LOG_N) -> bytes:
    """Return 32 bytes. Raises InvalidInput for a passphrase that is too short or too long."""
    assert log_n in ACCEPTED_LOG_N, "readers check the cost that a file names"
    if not LENGTH_MIN <= len(passphrase) <= LENGTH_MAX:
        raise InvalidInput(
            f"a passphrase of {len(passphrase)} characters: expected {LENGTH_MIN} to {LENGTH_MAX}"
        )
    return Scrypt(salt=salt, length=KEY_BYTES, n=1 << log_n, r=8, p=1).derive(passphrase.encode())
