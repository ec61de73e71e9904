"""The text format of keys that operators keep: unlock keys, node keys and recovery keys.

    SWMKEY-1-<base32 of 32 random bytes and a 4-byte checksum>

A key has no spaces, so it is easy to select. The checksum distinguishes a typo from a wrong key.
"""

import base64
import hashlib
import random
import re
from dataclasses import dataclass
from typing import Final

from swarmpy.errors import InvalidInput

KEY_BYTES: Final = 32
CHECKSUM_BYTES: Final = 4
LENGTH_MAX: Final = 256


@dataclass(frozen=True, slots=True)
class KeyKind:
    """One kind of key. Its prefix prevents confusion with other kinds."""

    prefix: str
    name: str

    def create(self, rng: random.Random) -> bytes:
        return rng.randbytes(KEY_BYTES)

    def format(self, key: bytes) -> str:
        """Return the text form of a key."""
        assert len(key) == KEY_BYTES, len(key)
        text = base64.b32encode(key + self._checksum(key)).decode().rstrip("=").lower()
        return f"{self.prefix}-1-{text}"

    def parse(self, text: str) -> bytes:
        """Parse the text form of a key.

        Raises:
            InvalidInput: it is of another kind, truncated or mistyped.
        """
        text = text.strip()
        if not text.startswith(f"{self.prefix}-"):
            raise InvalidInput(
                f"invalid {self.name}: it must start with {self.prefix}-1",
                remedy=f"copy the whole key, beginning with {self.prefix}",
            )
        if not text.startswith(f"{self.prefix}-1-"):
            raise InvalidInput(
                f"this {self.name} has a newer format than this version of swarmpy supports",
                remedy="install the version of swarmpy that created it",
            )
        data = _decoded(text.removeprefix(f"{self.prefix}-1-"))
        if data is None:
            raise InvalidInput(f"this {self.name} is incomplete", remedy="copy the whole key again")
        key, checksum = data[:KEY_BYTES], data[KEY_BYTES:]
        if checksum != self._checksum(key):
            raise InvalidInput(
                f"this {self.name} has a typo: its checksum does not match",
                remedy="copy the whole key again",
            )
        return key

    def _checksum(self, key: bytes) -> bytes:
        return hashlib.sha256(self.prefix.encode() + key).digest()[:CHECKSUM_BYTES]


UNLOCK_KEY: Final = KeyKind("SWMKEY", "unlock key")
"""Unlocks the swarm's managers while autolock is enabled."""
NODE_KEY: Final = KeyKind("SWMNODE", "node key")
"""The key of one node, as stored in a key file or entered to refill the kernel keyring."""
RECOVERY_KEY: Final = KeyKind("SWMBAK", "recovery key")
"""Decrypts one backup."""

_ENCODED_LENGTH: Final = (KEY_BYTES + CHECKSUM_BYTES) * 8 // 5 + 1
_PATTERN: Final = re.compile(rf"[a-z2-7]{{{_ENCODED_LENGTH}}}")


def _decoded(text: str) -> bytes | None:
    if len(text) > LENGTH_MAX or not _PATTERN.fullmatch(text):
        return None
    data = base64.b32decode(text.upper() + "=" * (-len(text) % 8))
    # The last character has unused bits, so accept only the canonical encoding.
    is_canonical = base64.b32encode(data).decode().rstrip("=").lower() == text
    return data if is_canonical else None
