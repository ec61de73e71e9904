"""Replaces the damaged Raft log of an only manager with its local backup.

The node keeps its id, so its volumes stay bound and its containers are adopted. A running daemon
keeps serving, and opens the new log as soon as the directory has been replaced.
"""

import asyncio
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from swarmpy.daemon.diagnostics.conditions import Reason
from swarmpy.daemon.diagnostics.readiness import POLL_S, wait_until_ready
from swarmpy.daemon.keys.offline import OfflineManager
from swarmpy.daemon.restore.disaster_recovery import initial_snapshot, open_state
from swarmpy.daemon.restore.recovery import forget_assignments, is_running, writing
from swarmpy.daemon.settings import Settings, command_for
from swarmpy.daemon.state_lock import lock_state_dir
from swarmpy.errors import InvalidInput, StorageCorrupt, WrongState
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.raft.storage.disk import sync_dir

NOTICE_TIMEOUT_S: Final = 15.0
SKIPPED_INDEXES: Final = 1_000_000
SKIPPED_TERMS: Final = 1_000
"""Agents and clients have seen the versions and terms of the lost entries, so none is reused."""


def after_lost_entries(content: BackupContent) -> BackupContent:
    """Return a backup whose log continues beyond anything that this node has seen."""
    return BackupContent(
        index=content.index + SKIPPED_INDEXES,
        term=content.term + SKIPPED_TERMS,
        state=content.state,
    )


def restore_in_place(manager: OfflineManager, file: Path) -> int:
    """Return the number of other nodes. An interrupted call can be repeated.

    Raises:
        InvalidInput: the file is damaged, or is not this manager's.
        WrongState: the log is intact, or the daemon has it open.
        StorageFull: the state directory cannot be written.
    """
    settings, backup = manager.settings, manager.local_backup.read(file)
    if backup is None:
        raise InvalidInput(
            f"{file} is damaged, or is not the local backup of the node in {settings.state_dir}",
            remedy="restore a file from swarmpy backup, or a repository",
        )
    if _is_intact(manager):
        raise WrongState(
            "this manager's Raft log is intact, and has everything that its local backup has",
            remedy="swarmpy status shows what the node needs",
        )
    header = backup.header
    content = after_lost_entries(
        BackupContent(index=header.index, term=header.term, state=b"".join(backup.state()))
    )
    store, staged = open_state(content), settings.raft_dir.with_suffix(".new")
    snapshot = initial_snapshot(
        settings, manager.identity.node_id, store, content, None, is_new_history=False
    )
    with _log_closed(settings), writing(settings):
        shutil.rmtree(staged, ignore_errors=True)
        asyncio.run(replace(manager.offline, directory=staged).init_from_snapshot(snapshot))
        forget_assignments(settings)
        if settings.raft_dir.exists():
            shutil.rmtree(settings.damaged_raft_dir, ignore_errors=True)
            settings.raft_dir.rename(settings.damaged_raft_dir)
        staged.rename(settings.raft_dir)
        sync_dir(settings.state_dir)
    return len(store.view.nodes) - 1


@contextmanager
def _log_closed(settings: Settings) -> Iterator[None]:
    """Make sure that no daemon uses the log. After the block, wait until a daemon has noticed."""
    if not is_running(settings):
        with lock_state_dir(settings.state_dir):
            yield
        return
    if _reasons(settings).isdisjoint({Reason.MANAGER_STATE_DAMAGED, Reason.LOCKED}):
        raise WrongState(
            "the daemon may still use the Raft log",
            remedy=f"run {command_for(settings.state_dir, 'restart')}, which updates the backup; "
            "then repeat this command",
        )
    yield
    deadline_s = time.monotonic() + NOTICE_TIMEOUT_S
    while Reason.MANAGER_STATE_DAMAGED in _reasons(settings) and time.monotonic() < deadline_s:
        time.sleep(POLL_S)


def _reasons(settings: Settings) -> set[str]:
    status = wait_until_ready(settings, timeout_s=0)
    return {item.reason for item in status.conditions}


def _is_intact(manager: OfflineManager) -> bool:
    with suppress(StorageCorrupt, WrongState, OSError):
        manager.read()
        return True
    return False
