"""Connects gossip to the rest of the daemon: supplies its keys and learns manager addresses.

The keys and some peer addresses are stored, so that a restarted node can gossip without managers.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import structlog
from google.protobuf.message import DecodeError

from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.leave_marker import Farewell
from swarmpy.daemon.settings import Settings
from swarmpy.errors import InvalidInput, StorageCorrupt
from swarmpy.gossip.epoch import EpochFile
from swarmpy.gossip.neighbours import Place, ProcessNeighbours
from swarmpy.interfaces import Clock, Consensus, Disk, GossipPicture, Neighbours
from swarmpy.pb.dispatcher_pb2 import GossipAccess
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_ALIVE
from swarmpy.rpc.address import join_address
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.sealed import Seal
from swarmpy.task_group import TaskGroup

log = structlog.get_logger()

NAME: Final = "gossip.pb"


class KnownGossip:
    """The gossip keys and peer addresses, in an encrypted file in the state directory."""

    def __init__(self, disk: Disk, state_dir: Path, seal: Seal) -> None:
        self._disk = disk
        self._path = state_dir / NAME
        self._seal = seal
        self._access = self._read()

    @property
    def access(self) -> GossipAccess:
        """The stored value, which may be empty. Do not modify it."""
        return self._access

    def heard(self, access: GossipAccess) -> None:
        """Store a new value. Nothing is written if it is unchanged."""
        if access == self._access:
            return
        self._access = GossipAccess()
        self._access.CopyFrom(access)
        data = access.SerializeToString(deterministic=True)
        try:
            self._disk.replace(self._path, self._seal.close(data, NAME))
        except OSError as error:  # it stays in memory, and managers resend it
            log.warning("gossip_keys_not_saved", error=str(error))

    def met(self, addresses: list[str]) -> None:
        """Replace the stored peer addresses if none of them is among these live ones."""
        if addresses and not set(addresses) & set(self._access.addresses):
            access = GossipAccess()
            access.CopyFrom(self._access)
            del access.addresses[:]
            access.addresses.extend(addresses)
            self.heard(access)

    def _read(self) -> GossipAccess:
        """Treat a missing or damaged file as empty; managers resend its content."""
        try:
            return GossipAccess.FromString(self._seal.open(self._disk.read(self._path), NAME))
        except (FileNotFoundError, StorageCorrupt, DecodeError):
            return GossipAccess()


ADDRESSES_KEPT = 16


class GossipPart:
    """Runs gossip, and keeps the state that it needs after a restart up to date."""

    def __init__(
        self,
        settings: Settings,
        identity: Callable[[], NodeIdentity],
        disk: Disk,
        clock: Clock,
        managers: KnownManagers,
        seal: Seal,
    ) -> None:
        self._managers = managers
        self._known = KnownGossip(disk, settings.state_dir, seal)
        self._farewell = Farewell(disk, settings.state_dir)
        me = identity()
        self._node_id = me.node_id
        place = Place(
            node_id=me.node_id,
            cluster_id=me.cluster_id,
            listen_address=join_address(settings.listen_address, settings.gossip_port),
            address=settings.gossip_address,
        )
        epochs = EpochFile(disk, settings.state_dir / "gossip-epoch", clock)
        self._neighbours = ProcessNeighbours(place, identity, epochs, clock, random.SystemRandom())
        self._use(self._known.access)

    @property
    def neighbours(self) -> Neighbours:
        return self._neighbours

    @property
    def removed_node_ids(self) -> Sequence[str]:
        """The removed nodes as last received from a manager, possibly before a restart."""
        return self._known.access.removed_node_ids

    def heard(self, access: GossipAccess) -> None:
        """Apply and store the gossip configuration received from a manager."""
        self._use(access)
        self._known.heard(access)

    def papers_changed(self) -> None:
        """Use the node's new certificate from now on."""
        self._neighbours.papers_changed()

    async def run(self) -> None:
        """Run gossip until cancelled. Then broadcast a leave message if the node is leaving."""
        self._farewell.forget()
        async with TaskGroup() as group:
            group.create_task(self._neighbours.run())
            group.create_task(self._look())
            try:
                await asyncio.Event().wait()
            finally:
                if self._farewell.is_wanted:
                    await self._neighbours.leave()

    def _use(self, access: GossipAccess) -> None:
        try:
            self._neighbours.set_profile(access.profile or "default")
            self._neighbours.set_keys(access.keys)
        except InvalidInput as error:
            log.warning("gossip_config_invalid", error=error.message)
        for node_id in access.removed_node_ids:
            if node_id != self._node_id:
                self._neighbours.forget(node_id)
        self._neighbours.join(access.addresses)

    async def _look(self) -> None:
        """Track the manager addresses and the peers to contact after a restart."""
        async for picture in self._neighbours.watch():
            self._managers.met(picture)
            self._known.met(self._others(picture))

    def _others(self, picture: GossipPicture) -> list[str]:
        alive = [
            one.member.address
            for node_id, one in picture.members.items()
            if one.state == GOSSIP_STATE_ALIVE and node_id != self._node_id
        ]
        return alive[:ADDRESSES_KEPT]


async def tell_of_managers(neighbours: Neighbours, consensus: Consensus, api_address: str) -> None:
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
