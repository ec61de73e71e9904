"""Disaster recovery: builds a single-manager swarm from a backup or after the loss of quorum.

Both end in one transaction that deletes the other managers and records their ids in
`removed_node_ids`. That revokes their certificates, so a manager that returns with its old log
cannot mix two histories; it has to leave and join again. Workers are kept, and reconnect if this
manager has an address that they know.
"""

import asyncio
import random
from collections.abc import Collection, Iterable
from dataclasses import replace
from functools import partial
from typing import Final, Protocol

from swarmpy.core.auth.ca_rotation import trusted_roots
from swarmpy.core.cluster.capabilities import require_known
from swarmpy.core.model.actions import Action, EndTask, SetDesiredState
from swarmpy.core.model.task import has_node, is_live, is_running, occupies_slot, should_run
from swarmpy.core.model.volumes import ANY_IDENTITY, data_kind, is_bound
from swarmpy.core.storage.recovery.lost_hosts import forget_requested_restore
from swarmpy.core.storage.volumes import copy_check
from swarmpy.core.storage.volumes.hold import writers
from swarmpy.daemon.addresses import with_local_addresses
from swarmpy.daemon.bootstrap import PreparedNode
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.keys.data_key_file import KeyFiles
from swarmpy.daemon.keys.key_choice import DEFAULT_KEY_OPTIONS, KeyOptions, select_key_source
from swarmpy.daemon.keys.offline import OfflineManager, new_store
from swarmpy.daemon.new_node import check_preconditions, create_state_dir, first_identity, new_keys
from swarmpy.daemon.restore.proof import forget_recoveries, record_recovery
from swarmpy.daemon.restore.recovery import forget_assignments
from swarmpy.daemon.settings import Settings, save
from swarmpy.daemon.state_lock import lock_state_dir
from swarmpy.errors import WrongState
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.removal import record_node_removal, remember_node
from swarmpy.manager.storage.stack_restore.transitions import drop_stack_restores
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.pb.objects_pb2 import Cluster, Node, Volume
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    NODE_ROLE_MANAGER,
    NODE_ROLE_WORKER,
    NODE_STATE_UNKNOWN,
    TASK_STATE_ORPHANED,
    TASK_STATE_SHUTDOWN,
)
from swarmpy.pb.volume_move_pb2 import COPY_STATE_KEPT, COPY_STATE_OBSOLETE
from swarmpy.raft.storage.commands import Voter
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.storage.offline import OfflineStorage
from swarmpy.raft.storage.snapshot_file import Snapshot
from swarmpy.security.certificates import Authority
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

COMPLETE_LOG_MEMBERS: Final = 2
"""With at most this many managers, each of them has every committed entry."""


def force_new_cluster(manager: OfflineManager) -> list[str]:
    """`swarmpy init --force-new-cluster`: return the ids of the managers that were removed.

    Raises:
        WrongState: the daemon is running, or this node is not a Raft member.
        StorageCorrupt: the log is damaged.
        OSError: a disk operation failed.
    """
    with lock_state_dir(manager.settings.state_dir):
        return _force_new_cluster(manager)


def _force_new_cluster(manager: OfflineManager) -> list[str]:
    store, _, members = manager.read()
    node_id, address = manager.identity.node_id, manager.settings.raft_address
    if node_id not in members:
        raise WrongState(
            "this manager never joined the Raft quorum",
            remedy="run --force-new-cluster on a manager that was a member of the quorum",
        )
    lost = sorted(set(members) - {node_id})
    tx = Transaction(store.view)
    _begin_raft_log(tx, store.index)
    _remove_nodes(tx, lost)
    if len(members) > COMPLETE_LOG_MEMBERS:
        drop_stack_restores(tx, _now_ms())
    _keep_volume_copies(tx, store.view)
    record_recovery(tx, store.view, manager.settings, node_id)
    entry = _entry(tx)
    forget_assignments(manager.settings)
    manager.offline.force_new_cluster(node_id, address, entry)
    if lost:
        forget_recoveries(manager.settings)
    return lost


class LostHosts(Protocol):
    """What a restore does in addition if it also returns the data of lost nodes."""

    kept_workers: set[str]
    """The ids of the workers that stay in the swarm."""

    def edit(self, tx: Transaction, view: View, node_id: str) -> None:
        """Change the restored state, in which `node_id` is the only manager."""

    def doubtful_volumes(self, view: View) -> Iterable[Volume]:
        """Return the volumes that keep their data, and may have moved to one of those workers."""

    def write_files(self, settings: Settings) -> None:
        """Add the pushed images to the state directory."""

    def arrange_data(self, settings: Settings, node_id: str) -> None:
        """Set outdated copies aside, and promote standby copies. This is not undone."""


def open_state(content: BackupContent) -> Store:
    """Return the state in a backup. Raises WrongState if it needs a newer release."""
    store = new_store()
    store.restore([content.state])
    require_known(store.view.cluster.required_capabilities, "the backup")
    return store


def check_new_host(settings: Settings, key_options: KeyOptions) -> Settings:
    """Check that a swarm can be restored here, and return the settings. Nothing is changed."""
    settings = with_local_addresses(settings.checked())
    select_key_source(key_options, "placeholder", settings.state_dir)
    check_preconditions(settings, LocalDisk())
    return settings


def prepare_restored(
    settings: Settings,
    content: BackupContent,
    key_options: KeyOptions = DEFAULT_KEY_OPTIONS,
    lost_hosts: LostHosts | None = None,
) -> PreparedNode:
    """`swarmpy restore`: prepare this host as the only manager of the swarm in a backup.

    Raises:
        WrongState, EngineUnavailable, InvalidInput: as `bootstrap.prepare_first`.
    """
    settings, disk = check_new_host(settings, key_options), LocalDisk()
    rng = random.SystemRandom()
    store = open_state(content)
    cluster = store.view.cluster
    identity = manager_identity(cluster, IdSource(rng).new_id())
    source = select_key_source(key_options, identity.node_id, settings.state_dir)
    snapshot = initial_snapshot(settings, identity.node_id, store, content, lost_hosts)
    with create_state_dir(settings, disk) as undo:
        if lost_hosts is not None:
            lost_hosts.write_files(settings)
        keys = new_keys(settings, disk, identity, source, undo)
        files = KeyFiles(disk, settings.state_dir, identity.node_id, cluster.id, rng)
        write_log(settings, files, keys.key, snapshot)
        identity.save(disk, settings.state_dir, keys.seal)
        if lost_hosts is not None:
            lost_hosts.arrange_data(settings, identity.node_id)
        save(settings, disk)
    return PreparedNode(settings, keys.to_keep)


def manager_identity(cluster: Cluster, node_id: str) -> NodeIdentity:
    """Return a manager's identity that the CA in a backup has signed."""
    authority = Authority(cluster.ca_certificate_pem, cluster.ca_key_pem)
    identity = first_identity(authority, cluster.id, node_id, SystemClock().now())
    return replace(identity, ca_certificate_pem=trusted_roots(cluster))


def write_log(settings: Settings, files: KeyFiles, node_key: bytes, snapshot: Snapshot) -> None:
    """Create the Raft log and its keys. Raises OSError."""
    encryption = Encryption(files.cluster_id, files.create_raft(node_key).keys, files.rng)
    offline = OfflineStorage(files.disk, settings.raft_dir, SystemClock(), encryption)
    asyncio.run(offline.init_from_snapshot(snapshot))


def initial_snapshot(
    settings: Settings,
    node_id: str,
    store: Store,
    content: BackupContent,
    lost_hosts: LostHosts | None,
    *,
    is_new_history: bool = True,
) -> Snapshot:
    """Return the first snapshot of the restored swarm, with this node as its only manager.

    Without `is_new_history`, a manager continues from its own local backup, with its containers.
    """
    tx = Transaction(store.view)
    _begin_raft_log(tx, content.index)
    if lost_hosts is None:
        kept_workers = {node.id for node in store.view.nodes if not has_manager_role(node)}
    else:
        kept_workers = lost_hosts.kept_workers
    removed = [node.id for node in store.view.nodes if node.id not in {node_id, *kept_workers}]
    _remove_nodes(tx, removed)
    drop_stack_restores(tx, _now_ms())
    _keep_volume_copies(tx, store.view)
    require_volume_data(tx, store.view)
    if node_id in store.view.nodes:
        _doubt_empty_volumes(tx, store.view)
    if is_new_history:
        _disown_snapshots(tx, store.view)
        _make_manager(tx, settings, node_id)
    if lost_hosts is not None:
        lost_hosts.edit(tx, store.view, node_id)
        check_volume_copies(tx, store.view, lost_hosts.doubtful_volumes(store.view), removed)
    else:
        for row in store.view.volumes.by("has_restore", "yes"):
            with tx.volumes.edit(row.id) as volume:
                forget_requested_restore(volume)
        check_volume_copies(tx, store.view, store.view.volumes, removed)
    for node in store.view.nodes:
        if node.id not in {*removed, node_id}:
            with tx.nodes.edit(node.id) as kept:
                kept.status.state = NODE_STATE_UNKNOWN
                kept.status.message = "no heartbeat since the swarm was restored"
    record_recovery(tx, store.view, settings, node_id)
    index = content.index + 1
    store.apply(index, _entry(tx))
    members = {node_id: Voter(settings.raft_address)}
    return Snapshot(index, content.term + 1, members, store.as_bytes())


def has_manager_role(node: Node) -> bool:
    """Return whether a node is a manager, or is being promoted or demoted."""
    return NODE_ROLE_MANAGER in {node.role, node.spec.role} or node.HasField("manager")


def _make_manager(tx: Transaction, settings: Settings, node_id: str) -> None:
    """Add this node, or promote it if it has survived. None of its containers is left."""
    if node_id not in tx.view.nodes:
        tx.nodes.create(Node(id=node_id))
    with tx.nodes.edit(node_id) as node:
        node.role = node.spec.role = NODE_ROLE_MANAGER
        node.spec.availability = AVAILABILITY_ACTIVE
        node.ClearField("reboot")
        node.ClearField("status")
        node.status.state = NODE_STATE_UNKNOWN
        node.status.message = "the agent has not connected yet"
        node.status.address = settings.advertise_address
        node.manager.raft_address = settings.raft_address
        node.manager.api_address = settings.api_address
    actions: list[Action] = []
    for task in filter(is_live, tx.view.tasks.by("node_id", node_id)):
        if occupies_slot(task):
            actions.append(SetDesiredState(task.id, TASK_STATE_SHUTDOWN))
        if has_node(task):
            actions.append(EndTask(task.id, TASK_STATE_ORPHANED, "the swarm was restored"))
    apply_actions(tx, actions, IdSource(random.SystemRandom()), _now_ms())


def _remove_nodes(tx: Transaction, node_ids: Iterable[str]) -> None:
    """Delete nodes and record them as removed."""
    managers = sum(node.spec.role == NODE_ROLE_MANAGER for node in tx.view.nodes)
    with tx.clusters.edit(tx.view.cluster.id) as cluster:
        for node_id in node_ids:
            if (node := tx.nodes.find(node_id)) is not None:
                former = remember_node(cluster, node)
                if managers == 1:  # the restored node has taken that place
                    former.spec.role = NODE_ROLE_WORKER
                tx.nodes.delete(node_id)
            record_node_removal(cluster, node_id)


def _keep_volume_copies(tx: Transaction, view: View) -> None:
    """Make sure that no node removes a volume because of a move that this state records.

    The state may be old, and a later move may have made such a copy the only one. Its node then
    reports it as a candidate. The records of removed nodes cause no removal, and stay.
    """
    for row in view.volumes.by("has_copies", "yes"):
        with tx.volumes.edit(row.id) as volume:
            volume.move.phase_complete = False
            for copy in volume.copies:
                if tx.nodes.find(copy.node_id) is not None:
                    copy.has_volume = False
                    if copy.state == COPY_STATE_KEPT:
                        copy.state = COPY_STATE_OBSOLETE


def _begin_raft_log(tx: Transaction, index: int) -> None:
    """Keep later backups from being compared by index with those of the entries that are lost."""
    with tx.clusters.edit(tx.view.cluster.id) as cluster:
        log = cluster.raft_log
        log.previous_id, log.previous_sequence = log.id, index
        log.id = IdSource(random.SystemRandom()).new_id()


def _disown_snapshots(tx: Transaction, view: View) -> None:
    """Keep retention from removing what was saved before the restore, or by the original swarm."""
    ids = IdSource(random.SystemRandom())
    for row in view.repositories:
        with tx.repositories.edit(row.id) as repository:
            repository.owner_id = ids.new_id()
            repository.ClearField("state_backup")
            repository.ClearField("state_digest")


def require_volume_data(tx: Transaction, view: View) -> None:
    """Keep nodes from creating volumes again that may have moved away after the backup.

    A volume has no identity if release 0.2 wrote the backup, or ran its node.
    """
    for row in view.volumes:
        if row.node_ids and not (row.identity or data_kind(row).is_host_path):
            with tx.volumes.edit(row.id) as volume:
                volume.identity = ANY_IDENTITY


def _doubt_empty_volumes(tx: Transaction, view: View) -> None:
    """An anonymous volume that is recorded as empty gets deleted, but it may have data by now."""
    for row in (row for row in view.volumes if row.anonymous.empty):
        with tx.volumes.edit(row.id) as volume:
            volume.anonymous.empty = False


def check_volume_copies(
    tx: Transaction, view: View, rows: Iterable[Volume], removed: Collection[str]
) -> None:
    """Keep tasks off the data that a move or a failover after the backup has left behind.

    A task that had started is left alone, because it still runs only if its volume has not moved.
    That does not hold for a volume with a standby, which fails over without stopping its source.
    """
    nodes = view.nodes.by_id()
    kept = {key: node for key, node in nodes.items() if key not in removed}
    for row in (row for row in rows if is_bound(row) and not data_kind(row).is_host_path):
        with tx.volumes.edit(row.id) as volume:
            copy_check.begin(volume, nodes, kept)
            if volume.HasField("standby"):  # its nodes have had newer snapshots since
                volume.standby.ClearField("snapshot")
            is_in_doubt = volume.HasField("copy_check")
            has_standby = bool(volume.standby.node_id)
        for task in writers(row, partial(view.tasks.by, "node_id")) if is_in_doubt else ():
            if should_run(task) and (has_standby or not is_running(task)):
                with tx.tasks.edit(task.id) as stopped:
                    stopped.desired_state = TASK_STATE_SHUTDOWN


def _entry(tx: Transaction) -> bytes:
    ids = IdSource(random.SystemRandom())
    return tx.entry(ids.new_id(), _now_ms())


def _now_ms() -> int:
    return int(SystemClock().now() * 1000)
