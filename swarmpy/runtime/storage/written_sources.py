"""Keeps the records of the host paths that tasks write to (core/storage/written_sources.py)."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

import structlog

from swarmpy.core.model.binds import is_within
from swarmpy.core.storage.written_sources import SourceState, is_disk_missing, source_change
from swarmpy.pb.binds_pb2 import PATH_STATE_PRESENT, PATH_STATE_UNKNOWN
from swarmpy.runtime.json_file import read_records, replace_json
from swarmpy.runtime.storage.host_paths import REPLACED, path_state
from swarmpy.runtime.storage.survey import MOUNTS, mount_of
from swarmpy.system.linux import birth_time_ns

log = structlog.get_logger()

FORMAT = 1

type States = dict[str, SourceState]

type Inspect = Callable[[Sequence[str]], Awaitable[Mapping[str, SourceState | None]]]
"""Returns the state of each path; None, or no entry, if that is unknown."""


def source_state(path: str) -> SourceState | None:
    """Return what a path is now. This blocks while a network file system does not respond."""
    try:
        resolved = os.path.realpath(path)
        state = path_state(path if os.path.exists(path) else resolved)  # noqa: PTH110
        point, kind = mount_of(resolved, os.fsdecode(MOUNTS.read_bytes()))
        born_ns = birth_time_ns(Path(point))
    except OSError, ValueError:
        return None
    if state == PATH_STATE_UNKNOWN:
        return None
    has_files, is_half_restored = state == PATH_STATE_PRESENT, os.path.lexists(Path(path, REPLACED))
    return SourceState(point == resolved, has_files, point, kind, born_ns, is_half_restored)


async def no_sources(_paths: Sequence[str]) -> Mapping[str, SourceState | None]:
    """Implement `Inspect` for a runtime that cannot see the paths of its mounts."""
    return {}


class SourceRecords:
    """Implements `WrittenSources`. A path without a record, or in an unknown state, passes."""

    def __init__(self, inspect: Inspect = no_sources, file: Path | None = None) -> None:
        """Without a file, the records last as long as this object."""
        self._inspect = inspect
        self._file = file
        stored = None if file is None else read_records(file, FORMAT, _decode)
        self._records, self._former = stored or ({}, {})
        self._awaiting_files: set[str] = set()
        self._saving = asyncio.Lock()

    async def check(self, paths: Sequence[str]) -> dict[str, str]:
        found = await self._known(paths)
        changes = self._changes(found)
        await self._record({path: one for path, one in found.items() if path not in changes})
        return changes

    async def refresh(self) -> None:
        await self.check(sorted(self._awaiting_files))

    async def accept(self, path: str) -> bool:
        found = await self._known(self._recorded_within(path))
        has_changed = bool(self._changes(found))
        await self._record(found)
        return has_changed

    async def changes_within(self, path: str) -> dict[str, str]:
        """Like `check`, for all recorded paths at or below one. Nothing is recorded."""
        return self._changes(await self._known(self._recorded_within(path)))

    async def missing_disks_within(self, path: str) -> dict[str, str]:
        """Return those of `changes_within` that would put new files on the wrong disk."""
        found = await self._known(self._recorded_within(path))
        return {
            path: change
            for path, change in self._changes(found).items()
            if is_disk_missing(self._records[path], found[path])
        }

    def _recorded_within(self, path: str) -> list[str]:
        return [recorded for recorded in self._records if is_within(recorded, path)]

    async def _known(self, paths: Sequence[str]) -> dict[str, SourceState]:
        found = await self._inspect(paths) if paths else {}
        return {path: state for path, state in found.items() if state is not None}

    def _changes(self, found: Mapping[str, SourceState]) -> dict[str, str]:
        known = (path for path in found if path in self._records)
        changes = {
            path: source_change(self._records[path], found[path], self._former.get(path))
            for path in known
        }
        return {path: change for path, change in changes.items() if change}

    async def _record(self, found: Mapping[str, SourceState]) -> None:
        """A failed write is only logged, because a full disk must keep no task from starting."""
        self._awaiting_files -= found.keys()
        self._awaiting_files.update(path for path, one in found.items() if not one.has_files)
        if found.items() <= self._records.items():
            return
        for path, state in found.items():
            if path in self._records and self._records[path].disk != state.disk:
                self._former[path] = self._records[path]
        self._records.update(found)
        if self._file is None:
            return
        async with self._saving:
            stored = _encode(self._records, self._former)
            try:
                await asyncio.to_thread(replace_json, self._file, stored)
            except OSError as error:
                log.warning("source_records_not_saved", path=str(self._file), error=str(error))


def _encode(records: States, former: States) -> dict[str, object]:
    stored = {"format": FORMAT, "paths": {path: asdict(one) for path, one in records.items()}}
    if former:
        stored["former"] = {path: asdict(one) for path, one in former.items()}
    return stored


def _decode(stored: Any) -> tuple[States, States]:
    """Return the record of each path, and the last one on another disk if there is one."""

    def states(section: Any) -> States:
        return {path: SourceState(**fields) for path, fields in section.items()}

    return states(stored["paths"]), states(stored.get("former", {}))
