"""Generates object ids. The RNG is injected, so that a seed reproduces them."""

from __future__ import annotations

import random
from typing import Final

ALPHABET: Final = "0123456789abcdefghijklmnopqrstuvwxyz"
LENGTH: Final = 16
"""Characters per id. That is 82 bits, so ids do not collide even across swarms."""

_MADE_AT_ONCE: Final = 512
"""An upper bound, because some random bytes are rejected."""


class _Characters:
    """Maps random bytes to uniformly distributed characters by rejection sampling."""

    def __init__(self, alphabet: str) -> None:
        fair = 256 - 256 % len(alphabet)
        self._table = (alphabet * 256)[:256].encode()
        self._unfair = bytes(range(fair, 256))

    def of(self, chance: bytes) -> str:
        """Return one character per byte, skipping the bytes that would cause modulo bias."""
        return chance.translate(self._table, self._unfair).decode()


_ANY: Final = _Characters(ALPHABET)
_LETTER: Final = _Characters(ALPHABET[10:])


class IdSource:
    """Generates ids of 16 lowercase letters and digits, starting with a letter.

    Random bytes are drawn in batches, because each call to the system RNG is a system call and
    releases the GIL.
    """

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._made: list[str] = []

    def new_id(self) -> str:
        while not self._made:
            self._made = self._make()
        return self._made.pop()

    def _make(self) -> list[str]:
        letters = _LETTER.of(self._rng.randbytes(_MADE_AT_ONCE))
        others = _ANY.of(self._rng.randbytes(_MADE_AT_ONCE * (LENGTH - 1)))
        starts = range(0, len(others) - LENGTH + 2, LENGTH - 1)
        return [
            letter + others[start : start + LENGTH - 1]
            for letter, start in zip(letters, starts, strict=False)
        ]
