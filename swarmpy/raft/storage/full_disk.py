"""Tracks whether this member's disk is full, which is temporary, unlike a disk that failed."""

import errno
import math
from collections.abc import Callable, Mapping
from contextlib import closing
from pathlib import Path
from types import TracebackType
from typing import Final

import structlog

from swarmpy.errors import StorageFull
from swarmpy.interfaces import Disk
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.log import RaftLog

log = structlog.get_logger()

PROBE_FILE: Final = "space-probe"


def is_out_of_space(error: BaseException | None) -> bool:
    """Return whether an error means a full file system or an exceeded quota."""
    return isinstance(error, OSError) and error.errno in {errno.ENOSPC, errno.EDQUOT}


class FullDisk:
    """`with full_disk:` continues after the block when the disk is full; other errors propagate.

    Records that could not be written stay queued in the log and are retried each step. Messages
    that were to follow the write are not sent, so peers see a lost frame.

    A failed write sets `is_full`. Only a probe that finds room for an ordinary proposal clears
    it: a small write can succeed on a full disk, in blocks that the log file already has.
    """

    def __init__(  # noqa: PLR0913, PLR0917 - dependencies are injected
        self,
        node_id: str,
        hostname: str,
        disk: Disk,
        directory: Path,
        raft_log: RaftLog,
        settings: RaftSettings,
        now: Callable[[], float],
    ) -> None:
        self.is_full = False
        self._node_id = node_id
        self._hostname = hostname
        self._disk = disk
        self._directory = directory
        self._log = raft_log
        self._settings = settings
        self._now = now
        self._checked_at = -math.inf

    def __enter__(self) -> None:
        pass

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> bool:
        if not is_out_of_space(error):
            return False
        if not self.is_full:
            self.is_full, self._checked_at = True, self._now()
            log.error("raft_disk_full", **self.fields, error=str(error))
        return True

    @property
    def blocks_log(self) -> bool:
        """Whether records are waiting for space. Until they are written, no vote can be stored."""
        return self.is_full and self._log.has_unwritten

    @property
    def fields(self) -> Mapping[str, str]:
        """The node and the directory, for log events and errors."""
        return {"node": self._node_id, "hostname": self._hostname, "path": str(self._directory)}

    def error(self) -> StorageFull:
        """Return the error for a write that was refused."""
        name = f"{self._hostname} ({self._node_id})" if self._hostname else self._node_id
        remedy = f"free space under {self._directory} on that node, then repeat the command"
        if len(self._log.members) > 2:
            remedy += "; if a majority of managers has space, one of them takes over in seconds"
        return StorageFull(
            f"manager {name}: its disk is full; nothing was written",
            remedy=remedy,
            fields=self.fields,
        )

    def has_room(self) -> bool:
        """Return whether the disk has room, probing it unless that was done recently.

        Raises:
            OSError: the disk has failed.
        """
        if self._now() - self._checked_at >= self._settings.space_check_s and not self.blocks_log:
            self._checked_at = self._now()
            with self:
                self._probe()
                if self.is_full:
                    log.info("raft_disk_has_room", **self.fields)
                self.is_full = False
        return not self.is_full

    def _probe(self) -> None:
        path = self._directory / PROBE_FILE
        size = min(self._settings.space_probe_bytes, self._settings.proposal_bytes)
        try:
            with closing(self._disk.append_to(path)) as file:
                file.append(bytes(size))
        finally:
            self._disk.remove(path)
