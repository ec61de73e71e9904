"""Measured durations, and the order, shards and estimates that follow from them.

Runs write their measurements below build/, and `scripts/test --save-durations` copies them into
the committed table. They are kept by stage, because each selects other tests of a file.
"""

import json
import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from tests.tiers.stage import Access, Stage

TABLE = "tests/tiers/durations.json"
MEASURED = "build/test/durations"
WHOLE_STAGE = "stage"
"""The key of a stage's own duration. The other keys are its files."""
SHARD_S = 1800
"""The most that the files of a shard take together: 15 minutes with two workers."""
UNMEASURED_S = 2
UNMEASURED_AS_ROOT_S = 120
"""What a file without a measurement counts as, in an ordinary stage and in one that needs root."""


@dataclass(frozen=True)
class Estimate:
    seconds: float | None
    """None if nothing is known."""
    unmeasured_files: int = 0


class Durations:
    """The committed table."""

    def __init__(self, root: Path) -> None:
        self._table: dict[str, dict[str, float]] = _read(root / TABLE)

    def slowest_first(self, stage: Stage) -> Stage:
        """Order the files so that the workers finish together."""
        return stage.only(self._seconds(stage)) if stage.pytest else stage

    def shards(self, stage: Stage) -> list[Stage]:
        """Cut a stage into as few shards of similar duration as `SHARD_S` allows."""
        if not _reports_files(stage):
            return [stage]
        seconds = self._seconds(stage)
        count = min(math.ceil(sum(seconds.values()) / SHARD_S), len(seconds))
        if count <= 1:
            return [stage]
        parts: list[dict[str, float]] = [{} for _ in range(count)]
        for file, duration_s in seconds.items():
            min(parts, key=lambda part: (sum(part.values()), len(part)))[file] = duration_s
        return [
            replace(stage.only(part), name=f"{stage.name}-{number}")
            for number, part in enumerate(parts, 1)
        ]

    def estimate(self, stage: Stage) -> Estimate:
        """Return the stage's measured duration, or else what its files take on this machine."""
        measured = self._table.get(stage.suite, {})
        if WHOLE_STAGE in measured and not stage.part_of:
            return Estimate(measured[WHOLE_STAGE])
        if not _reports_files(stage):
            return Estimate(None)
        seconds = self._seconds(stage)
        total_s = sum(seconds.values()) / stage.pytest.workers()
        if stage.pytest.keeps_files_together:
            total_s = max(total_s, *seconds.values())
        return Estimate(total_s, len(seconds.keys() - measured.keys()))

    def _seconds(self, stage: Stage) -> dict[str, float]:
        """Return the duration of each file, longest first."""
        measured = self._table.get(stage.suite, {})
        seconds = {file: measured.get(file, default_s(stage)) for file in stage.files}
        return dict(sorted(seconds.items(), key=lambda item: -item[1]))


def default_s(stage: Stage) -> int:
    return UNMEASURED_AS_ROOT_S if "root" in stage.needs else UNMEASURED_S


def note(root: Path, name: str, seconds: Mapping[str, float]) -> None:
    """Keep a run's measurements of a stage or of its files."""
    path = root / MEASURED / f"{name}.json"
    _write(path, _read(path) | {key: round(value, 1) for key, value in seconds.items()})


def save(root: Path, stages: Iterable[Stage]) -> int:
    """Merge the measurements into the table, and drop what no stage runs. Return their number."""
    old, table, count = _read(root / TABLE), {}, 0
    for stage in {stage.name: stage for stage in stages}.values():
        measured = _read(root / MEASURED / f"{stage.name}.json")
        keys = {WHOLE_STAGE, *stage.files}
        count += len(keys & measured.keys())
        merged = old.get(stage.name, {}) | measured
        if kept := {key: value for key, value in merged.items() if key in keys}:
            table[stage.name] = kept
    _write(root / TABLE, table)
    return count


def _reports_files(stage: Stage) -> bool:
    """A guest discards what it writes, so only its whole stage is measured."""
    return stage.pytest is not None and stage.pytest.access is not Access.GUEST


def _read(path: Path) -> dict:
    return json.loads(path.read_text()) if path.exists() else {}


def _write(path: Path, content: dict) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(content, indent=1, sort_keys=True) + "\n")
