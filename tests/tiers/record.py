"""Remembers which tests and stages passed on which inputs, for --resume."""

import hashlib
import os
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from tests.tiers.inputs import Checkout
from tests.tiers.stage import Stage


class Record:
    """The passes of one stage, compared with the checkout as it was when the stage began.

    Each test file has its own pass, which holds in whichever shard or area selects the file.
    """

    def __init__(self, root: Path, stage: Stage) -> None:
        self._root = root
        self._stage = stage
        self._fingerprints = self._current_fingerprints()

    def remaining(self) -> Stage | None:
        """Return the part of the stage that has no valid pass, or None if all of it has one."""
        pieces = [piece for piece in self._fingerprints if not self._has_passed(piece)]
        if not pieces:
            return None
        return self._stage.only(pieces) if self._stage.pytest else self._stage

    def forget(self, part: Stage) -> None:
        for piece in part.pieces:
            self._path(piece).unlink(missing_ok=True)

    def add(self, pieces: Iterable[str]) -> None:
        """Store the passes, except where an input has changed since the stage began."""
        current = self._current_fingerprints()
        for piece in pieces:
            if current[piece] == self._fingerprints[piece]:
                path = self._path(piece)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(current[piece])

    def _has_passed(self, piece: str) -> bool:
        path = self._path(piece)
        return path.exists() and path.read_text() == self._fingerprints[piece]

    def _path(self, piece: str) -> Path:
        return self._root / "build/test/passes" / self._stage.suite / _hash(piece)

    def _current_fingerprints(self) -> dict[str, str]:
        checkout, stage = Checkout(self._root), self._stage
        python = self._root / ".venv/pyvenv.cfg"
        common = (
            checkout.fingerprint(stage.reads),
            python.read_text() if python.exists() else "",
            sorted(item for item in os.environ.items() if item[0].startswith("SWARMPY_")),
        )
        return {
            piece: _hash((common, _definition(stage, piece), checkout.fingerprint([piece])))
            for piece in stage.pieces
        }


def _definition(stage: Stage, piece: str) -> Stage:
    """Return how a piece runs, without anything that depends on the other pieces."""
    if stage.pytest is None:
        return stage
    return replace(stage.only([piece]), name=stage.suite, part_of="")


def _hash(value: object) -> str:
    return hashlib.sha256(repr(value).encode()).hexdigest()[:32]
