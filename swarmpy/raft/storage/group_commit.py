"""Group commit: syncs the log in the background while the next group of writes accumulates."""

import asyncio
from collections.abc import Callable

import structlog

from swarmpy.raft.failures import Failures
from swarmpy.raft.storage.full_disk import is_out_of_space
from swarmpy.raft.storage.log import RaftLog

log = structlog.get_logger()


class GroupCommit:
    """Runs one sync at a time, covering everything written before it started.

    A failed sync is fatal for the node: the data may be lost even though reads still return it.
    Only a restart from disk shows what is durable.
    """

    def __init__(self, log: RaftLog, on_durable: Callable[[], None], failures: Failures) -> None:
        self._log = log
        self._on_durable = on_durable
        self._failures = failures
        self._sync: asyncio.Future[None] | None = None
        self._stopped = False

    def sync(self) -> None:
        """Start syncing the written data, now or after the running sync."""
        if self._sync is None and self._log.needs_sync and not self._stopped:
            self._sync = self._log.begin_sync()
            self._sync.add_done_callback(self._synced)

    def stop(self) -> None:
        """Start no more syncs and stop waiting for the running one."""
        self._stopped = True
        if self._sync is not None:
            self._sync.cancel()

    def _synced(self, sync: asyncio.Future[None]) -> None:
        self._sync = None
        if sync.cancelled():
            return
        with self._failures:
            sync.result()
            if self._stopped:
                return
            self._log.synced()
            self._rotate_and_prune()
            self._on_durable()
            self.sync()

    def _rotate_and_prune(self) -> None:
        try:
            self._log.rotate_and_prune()
        except OSError as error:
            if not is_out_of_space(error):
                raise
            log.warning("raft_log_rotation_failed", error=str(error))
