"""Deletes old versions of configs and secrets once nothing references them."""

from collections.abc import Iterator

import structlog

from swarmpy.core.model.file_versions import unused_versions, with_own_versions
from swarmpy.core.model.references import file_references
from swarmpy.core.model.task import is_live, occupies_slot
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import run_periodically
from swarmpy.pb.objects_pb2 import Config, Secret
from swarmpy.store.table import Table
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()


class FileVersionReaper:
    """A periodic task rather than a controller: a pending API write may reference a version, so
    deletions go through the same write sequencer.
    """

    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def run(self) -> None:
        """Delete unreferenced versions periodically until cancelled."""
        interval_s = self._ctx.settings.outdated_files_check_s
        await run_periodically(
            self.run_once, self._ctx.clock, interval_s, "file_version_cleanup_failed"
        )

    async def run_once(self) -> None:
        """Delete the versions that are unreferenced now."""
        if not any(_unreferenced(self._ctx.store.view)):
            return

        def decide(tx: Transaction) -> None:
            for table, row in list(_unreferenced(tx.view)):
                log.info("file_version_deleted", table=table, name=row.spec.name)
                (tx.configs if table == "configs" else tx.secrets).delete(row.id)

        await self._ctx.write(decide)


def _unreferenced(view: View) -> Iterator[tuple[str, Config | Secret]]:
    """Yield (table, object) for each old version that no spec, revision or task references."""
    candidates: list[tuple[str, Config | Secret]] = [
        *(("configs", row) for row in _unreferenced_by_specs(view, view.configs)),
        *(("secrets", row) for row in _unreferenced_by_specs(view, view.secrets)),
    ]
    if candidates:
        by_tasks = {
            file.id
            for task in view.tasks
            if is_live(task) or occupies_slot(task)
            for file in file_references(with_own_versions(task).spec)
        }
        yield from ((table, row) for table, row in candidates if row.id not in by_tasks)


def _unreferenced_by_specs[R: (Config, Secret)](view: View, table: Table[R]) -> Iterator[R]:
    """Yield the old versions that no current or past spec references."""
    users = (view.services, view.revisions, view.cron_jobs, view.stack_revisions)
    for rows in table.groups("family"):
        if any(row.number for row in rows):
            referenced = {
                row.id for row in rows if any(user_table.by("file", row.id) for user_table in users)
            }
            yield from unused_versions(rows, referenced)
