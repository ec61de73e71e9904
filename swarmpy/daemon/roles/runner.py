"""Runs the role that the node's certificate names: manager or worker."""

from __future__ import annotations

import asyncio
import shutil
from dataclasses import dataclass, field

import grpc

from swarmpy.agent.network.listeners import NodeListeners
from swarmpy.daemon.addresses import is_on_host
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
from swarmpy.daemon.settings import Settings, record_capabilities
from swarmpy.errors import StorageCorrupt, WrongState
from swarmpy.interfaces import Clock, Disk
from swarmpy.pb.local_pb2 import LOCK_KIND_UNLOCK_KEY
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.rpc.grpc_transport import GrpcTransport, serve_local
from swarmpy.security.sealed import FileCipher
from swarmpy.task_group import TaskGroup

ADDRESS_WAIT_S = 1.0
STOP_GRACE_S = 0.5


@dataclass(frozen=True, slots=True)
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
        """Wait for the Raft keys, then run the manager until cancelled."""
        from swarmpy.daemon.roles.manager import ManagerRole  # noqa: PLC0415  managers only

        keys = await self._open_raft()
        await self._wait_for_listen_address()
        await self.listeners.wait_until_free()  # as a worker, it may have published these ports
        manager = ManagerRole(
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
        self.renewal.sign_locally = manager.sign_locally
        try:
            await self.renewal.renew_locally()
            await manager.run()
        finally:
            self.renewal.sign_locally = None

    async def _wait_for_listen_address(self) -> None:
        """Serve only the local socket while the manager's ports cannot be bound."""
        address = self.settings.listen_address
        if is_on_host(address):
            return

        def refusal() -> WrongState:
            return WrongState(
                f"this manager cannot listen on {address}, which is no longer on this host",
                remedy="restore the address, or change it: swarmpy doctor shows the command",
            )

        def register(server: grpc.aio.Server) -> None:
            refuse_control(server, refusal)
            serve_lock(server, NotLocked(), self.status)

        local = await serve_local(self.settings.socket_path, register)
        try:
            while not is_on_host(address):
                await self.clock.sleep(ADDRESS_WAIT_S)
        finally:
            await local.stop(STOP_GRACE_S)

    def _worker_role(self) -> WorkerRole:
        # A Raft log left over from an earlier time as a manager must never be used to vote again.
        shutil.rmtree(self.settings.raft_dir, ignore_errors=True)
        self.key_files.delete_raft()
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
