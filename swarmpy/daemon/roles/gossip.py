"""Connects gossip to the rest of the daemon: supplies its keys and learns manager addresses.

The keys and some peer addresses are stored, so that a restarted node can gossip without managers.
"""

import asyncio
import random
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Final

import structlog
from google.protobuf.message import DecodeError

from swarmpy.agent.disk_writer import DiskWriter
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.leave_marker import LeaveMarker
from swarmpy.daemon.settings import Settings
from swarmpy.errors import InvalidInput, StorageCorrupt
from swarmpy.gossip.child import ProcessHandle
from swarmpy.gossip.epoch import EpochFile
from swarmpy.gossip.supervisor import GossipConfig, GossipSupervisor
from swarmpy.interfaces import Clock, Consensus, Disk, GossipMembership, GossipSnapshot
from swarmpy.pb.dispatcher_pb2 import GossipAccess
from swarmpy.pb.gossip_local_pb2 import GossipHello, GossipOrder
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_ALIVE, GOSSIP_STATE_LEFT, GossipMember
from swarmpy.rpc.address import join_address
from swarmpy.rpc.child_process import detached_process
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.sealed import FileCipher
from swarmpy.traffic.link import TrafficLink
from swarmpy.traffic.protocol import KeepGossip

log = structlog.get_logger()

FILE_NAME: Final = "gossip.pb"


class StoredGossipConfig:
    """The gossip keys and peer addresses, in an encrypted file in the state directory."""

    def __init__(self, disk: Disk, state_dir: Path, seal: FileCipher, writer: DiskWriter) -> None:
        self._disk = disk
        self._writer = writer
        self._path = state_dir / FILE_NAME
        self._seal = seal
        self._access = self._read()

    @property
    def access(self) -> GossipAccess:
        """The stored value, which may be empty. Do not modify it."""
        return self._access

    def save(self, access: GossipAccess) -> None:
        """Store a new value. Nothing is written if it is unchanged."""
        if access == self._access:
            return
        self._access = GossipAccess()
        self._access.CopyFrom(access)
        data = access.SerializeToString(deterministic=True)
        self._writer.write_later(
            FILE_NAME, partial(self._write, self._seal.encrypt(data, FILE_NAME))
        )

    def _write(self, encrypted: bytes) -> None:
        try:
            self._disk.replace(self._path, encrypted)
        except OSError as error:  # it stays in memory, and managers resend it
            log.warning("gossip_keys_not_saved", error=str(error))

    def update_peers(self, addresses: list[str]) -> None:
        """Replace the stored peer addresses if none of them is among these live ones."""
        if addresses and not set(addresses) & set(self._access.addresses):
            access = GossipAccess()
            access.CopyFrom(self._access)
            del access.addresses[:]
            access.addresses.extend(addresses)
            self.save(access)

    def _read(self) -> GossipAccess:
        """Treat a missing or damaged file as empty; managers resend its content."""
        try:
            return GossipAccess.FromString(
                self._seal.decrypt(self._disk.read(self._path), FILE_NAME)
            )
        except OSError, StorageCorrupt, DecodeError:
            return GossipAccess()


MAX_STORED_PEERS = 16


class GossipComponent:
    """Runs gossip, and keeps the state that it needs after a restart up to date."""

    def __init__(
        self,
        settings: Settings,
        identity: Callable[[], NodeIdentity],
        disk: Disk,
        clock: Clock,
        managers: KnownManagers,
        stored: StoredGossipConfig,
    ) -> None:
        self._managers = managers
        self._stored = stored
        self._leave_marker = LeaveMarker(disk, settings.state_dir)
        me = identity()
        self._node_id = me.node_id
        config = GossipConfig(
            node_id=me.node_id,
            cluster_id=me.cluster_id,
            listen_address=join_address(settings.listen_address, settings.gossip_port),
            address=settings.gossip_address,
        )
        epochs = EpochFile(disk, settings.state_dir / "gossip-epoch", clock)
        self._neighbours = GossipSupervisor(config, identity, epochs, clock, random.SystemRandom())
        self._apply(self._stored.access)

    @property
    def neighbours(self) -> GossipMembership:
        return self._neighbours

    @property
    def removed_node_ids(self) -> Sequence[str] | None:
        """The removed nodes as last received from a manager; None if there is no such record."""
        return self._stored.access.removed_node_ids if self._stored.access.ByteSize() else None

    def configure(self, access: GossipAccess) -> None:
        """Apply and store the gossip configuration received from a manager."""
        for member in self._stored.access.foreign_members:
            if member.node_id not in access.removed_node_ids:  # it may be this node's leader now
                self._neighbours.readmit(member.node_id)
        self._apply(access)
        self._stored.save(access)

    def reload_credentials(self) -> None:
        """Use the node's new certificate from now on."""
        self._neighbours.reload_credentials()

    async def run(self) -> None:
        """Run gossip until cancelled. Then broadcast a leave message if the node is leaving."""
        self._leave_marker.clear()
        async with TaskGroup() as group:
            group.create_task(self._neighbours.run())
            group.create_task(self._track_members())
            try:
                await asyncio.Event().wait()
            finally:
                if self._leave_marker.is_set:
                    await self._neighbours.leave()

    def report_errors_to(self, report: Callable[[str], object]) -> None:
        """Call `report` with the reason why the port cannot be bound, and with "" once it can."""
        self._neighbours.on_error = report

    def outlive_daemon(self, traffic: TrafficLink) -> None:
        """Have the traffic process keep each gossip process until the next is ready to bind."""

        @asynccontextmanager
        async def spawn() -> AsyncIterator[ProcessHandle]:
            sock, pid = detached_process("swarmpy.gossip", "0")
            with sock.dup() as copy:
                process = ProcessHandle(*await asyncio.open_connection(sock=sock))
                keep = partial(traffic.call, lambda: KeepGossip(pid), copy.fileno())
                try:
                    process.send(GossipOrder(hello=GossipHello()))
                    await process.read()
                    await keep()
                    traffic.keep_gossip = keep
                    yield process
                finally:
                    traffic.keep_gossip = None
                    process.terminate()

        self._neighbours.spawn = spawn
        traffic.has_peers = self._has_peers

    def _has_peers(self) -> bool:
        members = self._neighbours.picture.members.items()
        return any(key != self._node_id and one.state != GOSSIP_STATE_LEFT for key, one in members)

    def _apply(self, access: GossipAccess) -> None:
        try:
            self._neighbours.set_profile(access.profile or "default")
            self._neighbours.set_keys(access.keys)
        except InvalidInput as error:
            log.warning("gossip_config_invalid", error=error.message)
        for node_id in access.removed_node_ids:
            if node_id != self._node_id:
                self._neighbours.forget(node_id)
        self._neighbours.ignore_clones(
            GossipMember(node_id=member.node_id, address=member.address)
            for member in access.foreign_members
            if member.node_id not in access.removed_node_ids
        )
        self._neighbours.join(access.addresses)

    async def _track_members(self) -> None:
        """Track the manager addresses and the peers to contact after a restart."""
        async for snapshot in self._neighbours.watch():
            self._managers.update_from_gossip(snapshot)
            self._stored.update_peers(self._peer_addresses(snapshot))

    def _peer_addresses(self, snapshot: GossipSnapshot) -> list[str]:
        alive = [
            entry.member.address
            for node_id, entry in snapshot.members.items()
            if entry.state == GOSSIP_STATE_ALIVE and node_id != self._node_id
        ]
        return alive[:MAX_STORED_PEERS]


async def advertise_manager(
    neighbours: GossipMembership, consensus: Consensus, api_address: str
) -> None:
    """Gossip this manager's API address and the leader until cancelled, then withdraw them."""
    try:
        async for leadership in consensus.watch_leadership():
            neighbours.describe(
                api_address=api_address,
                term=leadership.term,
                leader_id=leadership.leader_id or "",
            )
    finally:
        neighbours.describe(api_address="", term=0, leader_id="")
