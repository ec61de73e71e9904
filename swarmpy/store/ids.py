"""Generates object ids. The RNG is injected, so that a seed reproduces them."""

import random
from typing import Final

ALPHABET: Final = "0123456789abcdefghijklmnopqrstuvwxyz"
LENGTH: Final = 16
"""Characters per id. That is 82 bits, so ids do not collide even across swarms."""

_BATCH_SIZE: Final = 512
"""An upper bound, because some random bytes are rejected."""


class _Encoder:
    """Maps random bytes to uniformly distributed characters by rejection sampling."""

    def __init__(self, alphabet: str) -> None:
        limit = 256 - 256 % len(alphabet)
        self._table = (alphabet * 256)[:256].encode()
        self._rejected = bytes(range(limit, 256))

    def encode(self, random_bytes: bytes) -> str:
        """Return one character per byte, skipping the bytes that would cause modulo bias."""
        return random_bytes.translate(self._table, self._rejected).decode()


_ANY: Final = _Encoder(ALPHABET)
_LETTER: Final = _Encoder(ALPHABET[10:])


class IdSource:
    """Generates ids of 16 lowercase letters and digits, starting with a letter.

    Random bytes are drawn in batches, because each call to the system RNG is a system call and
    releases the GIL.
    """

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._batch: list[str] = []

    def new_id(self) -> str:
        while not self._batch:
            self._batch = self._generate_batch()
        return self._batch.pop()

    def _generate_batch(self) -> list[str]:
        letters = _LETTER.encode(self._rng.randbytes(_BATCH_SIZE))
        others = _ANY.encode(self._rng.randbytes(_BATCH_SIZE * (LENGTH - 1)))
        starts = range(0, len(others) - LENGTH + 2, LENGTH - 1)
        return [
            letter + others[start : start + LENGTH - 1]
            for letter, start in zip(letters, starts, strict=False)
        ]
