"""Recovers the log and snapshot at startup, bootstraps a new log, and forces a new cluster."""

from collections.abc import Mapping

from swarmpy.raft.storage import errors
from swarmpy.raft.storage.commands import Voter, membership, transaction
from swarmpy.raft.storage.log import RaftLog
from swarmpy.raft.storage.snapshot_file import Snapshot
from swarmpy.raft.storage.snapshots import SnapshotStore


def recover(log: RaftLog, store: SnapshotStore, keep: int) -> Snapshot | None:
    """Load the log and the snapshot. Return the snapshot to restore the state machine from.

    A crash can occur after a leader's snapshot is saved but before the log is reset. The log then
    ends before the snapshot or conflicts with it, and is restarted after it.

    Raises:
        StorageCorrupt: a file is damaged, missing or from another manager, or there is a gap
            between the snapshot and the log.
    """
    snapshot = store.recover()
    log.recover(min_segment=store.log_number)
    snapshot_index = snapshot.index if snapshot is not None else 1
    if log.first_index > snapshot_index:
        detail = f": {store.unfinished} is damaged or unfinished" if store.unfinished else ""
        raise errors.gap_before_log(log.first_index, store.directory, detail)
    if snapshot is None:
        return None
    if log.term_at(snapshot.index) == snapshot.term:
        log.set_snapshot_base(snapshot.index, snapshot.members)
        log.compact(max(log.first_index, snapshot.index - keep))
    else:
        log.restart_at(snapshot.index, snapshot.term, snapshot.members)
        if log.term < snapshot.term:  # there was no log: the snapshot came from a backup
            log.set_hard_state(snapshot.term, None)
        log.sync_now()
    return snapshot


def bootstrap(log: RaftLog, addresses: Mapping[str, str]) -> None:
    """Append the initial membership if the log is empty. Raises OSError.

    All initial members must write an identical entry, so it contains no log ids.
    """
    if log.last_index == 1 and log.term == 0:
        members = {node_id: Voter(address) for node_id, address in addresses.items()}
        log.append(membership(members), 2, 0)
        log.sync_now()


def force_new_cluster(log: RaftLog, node_id: str, address: str, entry: bytes) -> None:
    """Make this node the only member after a permanent loss of quorum, then append `entry`.

    The log must not be in use. All entries are kept, including uncommitted ones. A former member
    that returns has an older term and is not in the membership, so the two logs never merge.

    Raises:
        OSError: the disk failed. A log without the new membership is unchanged.
    """
    term = log.term + 1
    log.set_hard_state(term, None)
    alone = membership({node_id: Voter(address, log.log_id)})
    log.append(alone, log.last_index + 1, term)
    log.append(transaction(entry), log.last_index + 1, term)
    log.sync_now()
