"""Makes a worker that has outlived its managers the only manager of the restored swarm.

The node keeps its id, settings, keys and data.

    read the backup, decide ── write the log ── stop the tasks, arrange the data ── certificate
    nothing has changed        a worker deletes it                                  the commit

Until the manager's certificate is stored, the node is a worker, and the restore starts over when it
is repeated. After that, the file `restoring` tells a repeated command to only start the node.
"""

import asyncio
import random
import shutil
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from swarmpy.agent.offline.files import AssignmentFiles
from swarmpy.agent.storage.leases import parts as leases
from swarmpy.daemon import bootstrap
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.keys.data_key_file import KeyFiles, KeyPrompt
from swarmpy.daemon.keys.node_keys import stored_identity
from swarmpy.daemon.known_managers import KnownManagers, host_of
from swarmpy.daemon.restore.disaster_recovery import (
    LostHosts,
    initial_snapshot,
    manager_identity,
    open_state,
    write_log,
)
from swarmpy.daemon.restore.local_restore import after_lost_entries
from swarmpy.daemon.restore.proof import forget_recoveries
from swarmpy.daemon.restore.recovery import forget_assignments, is_running, writing
from swarmpy.daemon.roles import gossip
from swarmpy.daemon.roles.backends import check_engine, create_runtime
from swarmpy.daemon.settings import Settings, command_for
from swarmpy.daemon.state_lock import lock_state_dir
from swarmpy.daemon.storage import host_copies, standby_copies
from swarmpy.daemon.wipe import wipe
from swarmpy.errors import NoLeader, NotLeader, SwarmPyError, TimedOut, Unavailable, WrongState
from swarmpy.pb.dispatcher_pb2 import ListRemovedSlotsRequest
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.pb.objects_pb2 import Cluster, Node, Volume
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.raft.storage.snapshot_file import Snapshot
from swarmpy.rpc.dial import connect_error
from swarmpy.rpc.grpc_channel import channel_to
from swarmpy.rpc.grpc_errors import convert_grpc_errors

PROBE_TIMEOUT_S: Final = 3.0


def is_unfinished(settings: Settings) -> bool:
    """Return whether a restore has made this node the manager, and was then interrupted."""
    if not _marker(settings).exists():
        return False
    return stored_identity(LocalDisk(), settings.state_dir).role == NODE_ROLE_MANAGER


def mark_finished(settings: Settings) -> None:
    LocalDisk().remove(_marker(settings))


def _marker(settings: Settings) -> Path:
    return settings.state_dir / "restoring"


class Survivor:
    """The worker in a state directory. Only `take_over` changes it."""

    def __init__(self, settings: Settings, prompt: KeyPrompt) -> None:
        """Raises WrongState if the node is a manager, or if one of its managers answers."""
        self.settings = settings
        self._disk = LocalDisk()
        stored = stored_identity(self._disk, settings.state_dir)
        if stored.role == NODE_ROLE_MANAGER:
            recover = command_for(settings.state_dir, "init", "--force-new-cluster")
            raise WrongState(
                "this host is already in a swarm as a manager, whose state is newer than a backup",
                remedy=f"if the other managers are permanently lost, run {recover}; to delete this "
                "manager's state and use the backup, run swarmpy leave --force first",
            )
        self.node_id = stored.node_id
        self._key_files = KeyFiles(
            self._disk, settings.state_dir, stored.node_id, stored.cluster_id, random.SystemRandom()
        )
        self._node_key, self._seal = self._key_files.open_node(prompt)
        self._identity = stored.open(self._seal)
        self._managers = KnownManagers(self._disk, settings.state_dir)
        check_engine(settings)
        asyncio.run(self._require_no_manager())

    def require_member_of(self, cluster: Cluster) -> None:
        """Raise WrongState unless this node belongs to the swarm in a backup."""
        remedy = (
            "check the backup; to restore it here anyway, first delete this node's swarm "
            "state with swarmpy leave"
        )
        if cluster.id != self._identity.cluster_id:
            raise WrongState(
                f"this host is already in a swarm ({self._identity.cluster_id}), and the backup is "
                f"of another one ({cluster.id})",
                remedy=remedy,
            )
        if self.node_id in cluster.removed_node_ids:
            raise WrongState(
                "this node had been removed from the swarm when the backup was made", remedy=remedy
            )

    def assigned_volumes(self) -> dict[str, Volume]:
        """Return the volumes as the last leader sent them, by id."""
        stored = AssignmentFiles(self._disk, self.settings.state_dir / "agent", self._seal).load()
        items = () if stored is None else stored.items
        return {item.volume.id: item.volume for item in items if item.HasField("volume")}

    async def find_copies(self, volumes: Iterable[Volume]) -> dict[str, str]:
        """Return the identity of each copy that this host has, by volume id."""
        runtime = create_runtime(self.settings, self.node_id, SystemClock())
        try:
            return await host_copies.find(volumes, runtime.volume_identity)
        finally:
            await runtime.close()

    async def running_peers(self, nodes: Iterable[Node]) -> set[str]:
        """Return the ids of the other nodes whose gossip port accepts a connection."""
        own_address = self.settings.gossip_address
        others = [
            node
            for node in nodes
            if node.id != self.node_id and node.status.gossip_address != own_address
        ]
        errors = await asyncio.gather(*(connect_error(x.status.gossip_address) for x in others))
        return {node.id for node, error in zip(others, errors, strict=True) if not error}

    def take_over(
        self, content: BackupContent, lost_hosts: LostHosts | None = None
    ) -> bootstrap.PreparedNode:
        """Stop the node, and make it the only manager of the swarm in a backup.

        Raises:
            WrongState: the backup is not of this node's swarm, or a manager answers.
            StorageFull: the state directory cannot be written.
        """
        settings, store = self.settings, open_state(content)
        self.require_member_of(store.view.cluster)
        if lost_hosts is not None:
            lost_hosts.write_files(settings)
        asyncio.run(self._require_no_manager())  # the downloads may have taken long
        identity = manager_identity(store.view.cluster, self.node_id)
        snapshot = initial_snapshot(
            settings, self.node_id, store, after_lost_entries(content), lost_hosts
        )
        self._stop_and_write_log(snapshot)
        with lock_state_dir(settings.state_dir), writing(settings):
            self._remove_tasks()
            # The restored swarm's rounds would replace the standby copies that are not used.
            for copy in standby_copies.find(settings, store.view.volumes, lambda _warning: None):
                standby_copies.disown(Path(copy.pool))
            if lost_hosts is not None:
                lost_hosts.arrange_data(settings, self.node_id)
            self._disk.remove(settings.state_dir / gossip.FILE_NAME)
            forget_recoveries(settings)
            identity.save(self._disk, settings.state_dir, self._seal)
            # A repeated restore needs both of these until the commit.
            forget_assignments(settings)
            self._managers.replace([settings.api_address], {})
        return bootstrap.PreparedNode(settings)

    def _stop_and_write_log(self, snapshot: Snapshot) -> None:
        """The containers keep running. After an error, so does the worker's daemon."""
        settings = self.settings
        was_running = is_running(settings)
        bootstrap.stop(settings)
        bootstrap.stop_foreground(settings)
        try:
            with lock_state_dir(settings.state_dir), writing(settings):
                shutil.rmtree(settings.raft_dir, ignore_errors=True)
                write_log(settings, self._key_files, self._node_key, snapshot)
                self._disk.replace(_marker(settings), b"")
        except SwarmPyError:
            if was_running:
                bootstrap.start(settings)
            raise

    def _remove_tasks(self) -> None:
        """A task that the saved state does not know could write beside its replacement."""
        asyncio.run(wipe(self.settings.state_dir, is_leaving=False))
        directory = self.settings.state_dir / "agent"
        with suppress(FileNotFoundError):
            shutil.rmtree(directory / "tasks")
        self._disk.remove(directory / leases.FILE_NAME)

    async def _require_no_manager(self) -> None:
        addresses = self._managers.api_addresses()
        answers = await asyncio.gather(*map(self._answers, addresses))
        hosts = [host_of(one) for one, answer in zip(addresses, answers, strict=True) if answer]
        if hosts:
            raise WrongState(
                f"this host is already in a swarm, whose manager at {hosts[0]} still answers; a "
                "restore would run a second swarm beside it",
                remedy="run swarmpy status there; if the other managers are permanently lost, run "
                "swarmpy init --force-new-cluster there; to only test a backup, use --drill",
            )

    async def _answers(self, address: str) -> bool:
        """Make a call that has no effect, and that managers of every release serve."""
        try:
            async with channel_to(address, self._identity) as channel:
                with convert_grpc_errors():
                    stub = DispatcherStub(channel)
                    await stub.ListRemovedSlots(ListRemovedSlotsRequest(), timeout=PROBE_TIMEOUT_S)
        except SwarmPyError as error:
            is_follower = isinstance(error, NotLeader | NoLeader)
            return is_follower or not isinstance(error, Unavailable | TimedOut)
        return True
