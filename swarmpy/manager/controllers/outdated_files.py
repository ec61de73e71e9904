"""Deletes old versions of configs and secrets once nothing references them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TypeVar

import structlog

from swarmpy.core.model.file_versions import outdated
from swarmpy.core.model.references import file_references
from swarmpy.core.model.task import is_live, keeps_slot
from swarmpy.manager.context import Seat
from swarmpy.manager.controllers.base import repeat
from swarmpy.pb.objects_pb2 import Config, Secret
from swarmpy.store.table import Table
from swarmpy.store.transaction import Editor
from swarmpy.store.view import View

log = structlog.get_logger()

R = TypeVar("R", Config, Secret)


class OutdatedFiles:
    """A periodic task rather than a controller: a pending API write may reference a version, so
    deletions go through the same write sequencer.
    """

    def __init__(self, seat: Seat) -> None:
        self._seat = seat

    async def run(self) -> None:
        """Delete unreferenced versions periodically until cancelled."""
        every_s = self._seat.settings.outdated_files_check_s
        await repeat(self.look, self._seat.clock, every_s, "file_version_cleanup_failed")

    async def look(self) -> None:
        """Delete the versions that are unreferenced now."""
        if not any(_over(self._seat.store.view)):
            return

        def decide(tx: Editor) -> None:
            for table, row in list(_over(tx.view)):
                log.info("file_version_deleted", table=table, name=row.spec.name)
                (tx.configs if table == "configs" else tx.secrets).delete(row.id)

        await self._seat.write(decide)


def _over(view: View) -> Iterator[tuple[str, Config | Secret]]:
    """Yield (table, object) for each old version that no spec, revision or task references."""
    over: list[tuple[str, Config | Secret]] = [
        *(("configs", row) for row in _unnamed(view, view.configs)),
        *(("secrets", row) for row in _unnamed(view, view.secrets)),
    ]
    if over:
        by_tasks = {
            file.id
            for task in view.tasks
            if is_live(task) or keeps_slot(task)
            for file in file_references(task.spec)
        }
        yield from ((table, row) for table, row in over if row.id not in by_tasks)


def _unnamed(view: View, table: Table[R]) -> Iterator[R]:
    """Yield the old versions that no current or past spec references."""
    users = (view.services, view.revisions, view.cron_jobs, view.stack_revisions)
    for rows in table.groups("family"):
        if any(row.number for row in rows):
            named = {row.id for row in rows if any(of.by("file", row.id) for of in users)}
            yield from outdated(rows, named)
