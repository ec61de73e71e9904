"""Runs the role that the node's certificate names: manager or worker."""

import asyncio
import errno
import shutil
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

import grpc

from swarmpy.agent.network.listeners import NodeListeners
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.daemon.addresses import can_bind
from swarmpy.daemon.diagnostics.conditions import Reason, from_fault
from swarmpy.daemon.diagnostics.local_faults import damaged_manager, disk_faults, full_disk
from swarmpy.daemon.diagnostics.status import NodeStatus
from swarmpy.daemon.keys.data_key_file import KeyFiles, RaftKeys, unlocker
from swarmpy.daemon.keys.renewal import Renewal
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.metrics.exporter import Exporter
from swarmpy.daemon.roles.docker_socket import DockerApi
from swarmpy.daemon.roles.gossip import GossipComponent
from swarmpy.daemon.roles.listeners import reserve_for_role
from swarmpy.daemon.roles.locked import LockedRole, NotLocked, refuse_control, serve_lock
from swarmpy.daemon.roles.worker import WorkerRole
from swarmpy.daemon.settings import Settings, local_backup_file, record_capabilities
from swarmpy.errors import StorageCorrupt, WrongState
from swarmpy.interfaces import Clock, Disk
from swarmpy.pb.local_pb2 import LOCK_KIND_UNLOCK_KEY
from swarmpy.pb.objects_pb2 import NodeFault
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.rpc.grpc_transport import GrpcTransport, serve_local
from swarmpy.security.sealed import FileCipher

if TYPE_CHECKING:
    from swarmpy.daemon.roles.manager import ManagerRole

POLL_S = 1.0
STOP_GRACE_S = 0.5


@dataclass(slots=True)
class RoleRunner:
    """The components that the roles share with the rest of the node. See `run`."""

    settings: Settings
    renewal: Renewal
    transport: GrpcTransport
    disk: Disk
    clock: Clock
    known: KnownManagers
    key_files: KeyFiles
    node_key: bytes = field(repr=False)
    seal: FileCipher
    gossip: GossipComponent
    status: NodeStatus
    docker_api: DockerApi
    exporter: Exporter
    listeners: NodeListeners
    _fault: NodeFault | None = field(init=False, default=None)
    """Why the manager cannot open its state."""

    def faults(self) -> list[NodeFault]:
        found = disk_faults(self.settings.state_dir)
        return found if self._fault is None or self._fault in found else [*found, self._fault]

    async def run(self, role_changed: asyncio.Event) -> None:
        """Run the role named in the certificate, and switch whenever that changes."""
        while True:
            role_changed.clear()
            reserve_for_role(self.listeners, self.settings, is_manager=self._is_manager())
            role = self._run_manager() if self._is_manager() else self._worker_role().run()
            async with TaskGroup() as group:
                role_task = group.create_task(role)
                await role_changed.wait()
                role_task.cancel()

    async def _run_manager(self) -> None:
        """Run the manager until cancelled. While it cannot open its state, report that instead."""
        keys = None
        while True:
            manager = None
            try:
                keys = keys or await self._open_raft()
                await self._wait_for_listen_address()
                await self.listeners.wait_until_free()  # a worker may have published these ports
                manager = self._manager_role(keys)
                self.renewal.sign_locally = manager.sign_locally
                await self.renewal.renew_locally()
                await manager.run()
            except (StorageCorrupt, OSError) as error:
                if manager is not None and manager.has_opened_state:
                    raise
                self.renewal.sign_locally = None
                await self._wait_for_repair(error, manager.backup.remedy() if manager else "")
            finally:
                self.renewal.sign_locally = self._fault = None

    async def _wait_for_repair(self, error: Exception, from_backup: str) -> None:
        """Return when the disk has room again, or a restore has replaced the log."""
        settings, damaged_inode = self.settings, _inode(self.settings.raft_dir)
        is_full = isinstance(error, OSError) and error.errno in {errno.ENOSPC, errno.EDQUOT}
        if is_full:
            fault = full_disk(settings.state_dir)
        else:
            damage = damaged_manager(settings, self.renewal.identity.node_id, error, from_backup)
            reason = Reason.MANAGER_STATE_DAMAGED
            fault = NodeFault(reason=reason, cause=damage.message, remedy=damage.remedy)

        def is_repaired() -> bool:
            if is_full:
                return not disk_faults(settings.state_dir)
            return _inode(settings.raft_dir) not in {0, damaged_inode}

        self._fault = fault
        with self.status.including(lambda: [from_fault(fault)]):
            await self._refuse_until(is_repaired, fault.cause, fault.remedy)

    def _manager_role(self, keys: RaftKeys) -> ManagerRole:
        from swarmpy.daemon.roles.manager import ManagerRole  # noqa: PLC0415  managers only

        return ManagerRole(
            self.settings,
            lambda: self.renewal.identity,
            self.transport,
            self.disk,
            self.clock,
            self.known,
            keys,
            self.seal,
            self.gossip,
            self.status,
            self.docker_api,
            self.exporter,
            self.listeners,
        )

    async def _wait_for_listen_address(self) -> None:
        address = self.settings.listen_address
        if not can_bind(address):
            await self._refuse_until(
                lambda: can_bind(address),
                f"this manager cannot listen on {address}, which is no longer on this host",
                "restore the address, or change it: swarmpy doctor shows the command",
            )

    async def _refuse_until(self, is_over: Callable[[], bool], message: str, remedy: str) -> None:
        """Serve only the local socket, and reject calls to the control API."""

        def register(server: grpc.aio.Server) -> None:
            refuse_control(server, lambda: WrongState(message, remedy=remedy))
            serve_lock(server, NotLocked(), self.status)

        local = await serve_local(self.settings.socket_path, register)
        try:
            await self.clock.sleep(POLL_S)
            while not is_over():
                await self.clock.sleep(POLL_S)
        finally:
            await local.stop(STOP_GRACE_S)

    def _worker_role(self) -> WorkerRole:
        # A Raft log left over from an earlier time as a manager must never be used to vote again.
        shutil.rmtree(self.settings.raft_dir, ignore_errors=True)
        shutil.rmtree(self.settings.damaged_raft_dir, ignore_errors=True)
        shutil.rmtree(self.settings.metric_history_dir, ignore_errors=True)
        self.disk.remove(local_backup_file(self.settings.state_dir))
        self.key_files.delete_raft()
        with suppress(OSError):  # a full disk; it is repeated at the next start
            record_capabilities(self.settings.state_dir, self.disk, ())
        return WorkerRole(self.settings.socket_path, self.known, self.status)

    async def _open_raft(self) -> RaftKeys:
        """Return the keys of the Raft log. With autolock enabled, wait for the unlock key.

        Raises:
            StorageCorrupt: there is a log but no key file.
        """
        files, node_key = self.key_files, self.node_key
        ring = files.raft_ring()
        if ring is None:
            if self.disk.list_dir(self.settings.raft_dir / "log"):
                raise StorageCorrupt(
                    "raft-keys.pb is missing: without it this manager's log cannot be read",
                    remedy="restore it, or remove this node from the swarm and join it again",
                )
            return files.create_raft(node_key)
        if not ring.label.is_autolocked:
            return files.open_raft(node_key, ring, node_key)
        return await LockedRole(
            self.settings.socket_path,
            LOCK_KIND_UNLOCK_KEY,
            unlocker(files, node_key, ring),
            self.status,
        ).run()

    def _is_manager(self) -> bool:
        return self.renewal.identity.role == NODE_ROLE_MANAGER


def _inode(path: Path) -> int:
    with suppress(OSError):
        return path.stat().st_ino
    return 0
