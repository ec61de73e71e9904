"""Maintains the overlay networks of local tasks, and their peers on other nodes.

This works without managers, except that only they define networks. Until the agent has received its
first full assignment set, it leaves existing overlay networks unchanged.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from ipaddress import IPv4Network

import structlog

from swarmpy.agent.network.locations import Whereabouts, addresses_told, found_at_start
from swarmpy.core.model.diff import Derived
from swarmpy.core.network.host_subnets import ANOTHER_SUBNET
from swarmpy.core.network.overlay import (
    OverlayNetwork,
    held_in,
    must_be_overlay,
    overlay_of,
    peer_of,
)
from swarmpy.core.network.ports import TUNNEL, tried
from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Bridge, Clock, GossipPicture, Overlay
from swarmpy.pb.dispatcher_pb2 import PortProbe
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_DEAD, GossipEndpoint
from swarmpy.pb.objects_pb2 import Network, Task

log = structlog.get_logger()

CHECK_S = 10.0
"""The interval for repairing changes made from outside."""
FOUND_KEPT_S = 60.0
"""How long peers found at daemon start are kept if gossip does not confirm them."""


class Overlays:
    def __init__(
        self, overlay: Overlay, networks: Mapping[str, Network], node_id: str, data_address: str,
        clock: Clock, hosts: Callable[[], Iterable[str]],
    ) -> None:  # fmt: skip
        """`networks` are the assigned networks; call `refresh` after changing them.

        `hosts` returns this node's addresses and those that it must reach. No network's subnet may
        shadow them.
        """
        self._overlay = overlay
        self._networks = networks
        self._node_id = node_id
        self._data_address = "" if overlay.unable else data_address
        self._tunnel_key = overlay.public_key
        self._clock = clock
        self._hosts = hosts
        self._there: set[str] = set()
        """Ids of the overlays that already exist here, which need no check for shadowed hosts."""
        self._tasks: dict[str, Task] = {}
        self._believed = Whereabouts()
        self._preshared: Mapping[str, bytes] = {}
        self._peers: dict[str, Derived[str, GossipEndpoint, str]] = {}
        """The peers of each network that has a local task."""
        self._forget_found_at: float | None = None
        self._managers_told = False
        self._due = asyncio.Event()
        self._check_at = 0.0
        self._asked, self._done = 0, 0
        self._progress = asyncio.Condition()
        self._made: Mapping[str, Bridge | str] = {}

    def refresh(self) -> None:
        """Schedule an update of the overlay networks."""
        self._asked += 1
        self._due.set()

    def managers_told(self) -> None:
        """Record that a full assignment set has arrived, so all tasks and networks are known."""
        self._managers_told = True
        self.refresh()

    def join(self, task: Task) -> None:
        """Register a task that was assigned to this node."""
        self._tasks[task.id] = task
        if task.addresses:
            self.refresh()

    def leave(self, task_id: str) -> None:
        """Unregister a task after its containers were removed."""
        if self._tasks.pop(task_id).addresses:
            self.refresh()

    def told(self, tasks: Iterable[Task]) -> list[GossipEndpoint]:
        """Return the gossip endpoints for the addresses of local tasks."""
        address, key = self._data_address, self._tunnel_key
        return [one for task in tasks for one in addresses_told(task, address, key)]

    def hear(self, picture: GossipPicture) -> None:
        """Apply a gossip snapshot, unless gossip is not running yet."""
        if not picture.members:
            return
        if self._forget_found_at is None:
            self._forget_found_at = self._clock.monotonic() + FOUND_KEPT_S
        dead = {key for key, one in picture.members.items() if one.state == GOSSIP_STATE_DEAD}
        before = self._believed.networks
        self._believed.hear(picture.endpoints, dead)
        if any(before.get(key) is not self._believed.networks.get(key) for key in self._peers):
            self.refresh()

    def share(self, preshared: Mapping[str, bytes]) -> None:
        """Set the preshared keys for tunnel handshakes, by node id."""
        if preshared != self._preshared:
            self._preshared = preshared
            if self._peers:
                self.refresh()

    async def bring(self, task: Task) -> Mapping[str, Bridge]:
        """Wait until a task's overlay networks exist, and return their bridges.

        Raises:
            TaskRefused: one of the task's networks cannot be created on this node.
        """
        for held in task.addresses:
            if held.network_id in self._networks:
                self._refuse_if_hiding(self._networks[held.network_id])
        wanted = self._overlays_of(task)
        if not wanted:
            return {}
        self.refresh()
        turn = self._asked
        async with self._progress:
            await self._progress.wait_for(lambda: self._done >= turn)
        for network in wanted:
            self._refuse_unless_made(network)
        made = {network.id: self._made.get(network.id) for network in wanted}
        return {key: one for key, one in made.items() if isinstance(one, Bridge)}

    async def try_tunnel(self) -> dict[str, PortProbe]:
        """Ping the peers of encrypted networks through the tunnel; return results by node id."""
        took = await self._overlay.try_tunnel()
        return {
            end.node_id: tried(TUNNEL, end.address, took[end.address])
            for end in self._believed.ends
            if end.node_id and end.address in took
        }

    async def run(self) -> None:
        """Maintain the overlay networks until cancelled."""
        if self._overlay.unable:
            log.warning("overlays_unsupported", reason=self._overlay.unable)
        for network in await self._overlay.found():
            self._there.add(network.network_id)
            self._believed.find(found_at_start(network))
        while True:
            await self._wait()
            turn = self._asked
            made = await self._overlay.install(self._wanted(), keep_others=not self._managers_told)
            self._log(made)
            self._made = made
            self._there.update(key for key, one in made.items() if isinstance(one, Bridge))
            async with self._progress:
                self._done = turn
                self._progress.notify_all()

    async def _wait(self) -> None:
        """Wait for a change or the periodic check. Frequent changes do not postpone the check."""
        try:
            async with asyncio.timeout_at(self._check_at if self._tasks else None):
                await self._due.wait()
        except TimeoutError:
            self._check_at = asyncio.get_running_loop().time() + CHECK_S
            self._forget_found()
        self._due.clear()

    def _forget_found(self) -> None:
        if self._forget_found_at is not None and self._clock.monotonic() >= self._forget_found_at:
            self._believed.forget_found()

    def _wanted(self) -> list[OverlayNetwork]:
        ids = {held.network_id for task in self._tasks.values() for held in task.addresses}
        rows = [self._networks[one] for one in sorted(ids) if one in self._networks]
        self._peers = {row.id: self._peers.get(row.id) or Derived(peer_of) for row in rows}
        keys = self._believed.keys
        ends = (end for end in self._believed.ends if end.node_id in self._preshared)
        preshared = {end.key: self._preshared[end.node_id] for end in ends}
        found = [
            overlay_of(row, self._peers_of(row), keys, preshared)
            for row in rows
            if row.subnet and not self._hidden(row)
        ]
        return [one for one in found if one is not None]

    def _peers_of(self, network: Network) -> Mapping[str, str]:
        there = self._believed.networks.get(network.id, {})
        return self._peers[network.id].of(there, IPv4Network(network.subnet), self._node_id)

    def _overlays_of(self, task: Task) -> list[Network]:
        ids = [held.network_id for held in task.addresses]
        rows = [self._networks[one] for one in ids if one in self._networks]
        return [row for row in rows if overlay_of(row, {}, {}, {}) is not None]

    def _hidden(self, network: Network) -> str:
        """Return a host that the network's subnet would make unreachable, or ""."""
        return "" if network.id in self._there else held_in(network, self._hosts())

    def _refuse_if_hiding(self, network: Network) -> None:
        if host := self._hidden(network):
            raise TaskRefused(
                f"cannot create network {network.spec.name} on this node: its subnet "
                f"{network.subnet} would make {host} unreachable",
                remedy=ANOTHER_SUBNET,
            )

    def _refuse_unless_made(self, network: Network) -> None:
        name, made = network.spec.name, self._made.get(network.id)
        if isinstance(made, str):
            what, _, remedy = made.partition("; ")
            raise TaskRefused(
                f"cannot create overlay network {name} on this node: {what}", remedy=remedy
            )
        if made is None and self._overlay.unable and must_be_overlay(network.spec):
            raise TaskRefused(
                f"cannot create overlay network {name} on this node: {self._overlay.unable}",
                remedy="run `swarmpy doctor` for details, or set `scope: node` on the network",
            )

    def _log(self, made: Mapping[str, Bridge | str]) -> None:
        """Log only new errors, because they tend to persist."""
        for network_id, one in made.items():
            if isinstance(one, str) and self._made.get(network_id) != one:
                log.error("overlay_creation_failed", network=network_id, reason=one)
