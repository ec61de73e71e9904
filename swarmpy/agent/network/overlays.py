"""Keeps an end of each overlay that a task here is in, and tells it where other tasks are.

Works without managers, but for one thing: what an overlay is, only managers say. An agent that
has not heard from one since it began leaves all overlays of this node as they are.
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
"""How often overlays are looked at though nothing has changed: somebody may have."""
FOUND_KEPT_S = 60.0
"""How long an agent that begins believes what it finds there and no neighbour tells of."""


class Overlays:
    def __init__(
        self, overlay: Overlay, networks: Mapping[str, Network], node_id: str, data_address: str,
        clock: Clock, hosts: Callable[[], Iterable[str]],
    ) -> None:  # fmt: skip
        """`networks` are those that managers tell of; whoever changes them calls `refresh`.
        `hosts` are this one and those that it must reach: no network here may hide them.
        """
        self._overlay = overlay
        self._networks = networks
        self._node_id = node_id
        self._data_address = "" if overlay.unable else data_address
        self._tunnel_key = overlay.public_key
        self._clock = clock
        self._hosts = hosts
        self._there: set[str] = set()
        """Ids of overlays that were made here: whom they could hide, they did not."""
        self._tasks: dict[str, Task] = {}
        self._believed = Whereabouts()
        self._preshared: Mapping[str, bytes] = {}
        self._peers: dict[str, Derived[str, GossipEndpoint, str]] = {}
        """Of each network that a task here is in."""
        self._forget_found_at: float | None = None
        self._managers_told = False
        self._due = asyncio.Event()
        self._check_at = 0.0
        self._asked, self._done = 0, 0
        self._progress = asyncio.Condition()
        self._made: Mapping[str, Bridge | str] = {}

    def refresh(self) -> None:
        """Bring overlays up to date."""
        self._asked += 1
        self._due.set()

    def managers_told(self) -> None:
        """All tasks and networks of this node are known from now on."""
        self._managers_told = True
        self.refresh()

    def join(self, task: Task) -> None:
        """A task is this node's from now on."""
        self._tasks[task.id] = task
        if task.addresses:
            self.refresh()

    def leave(self, task_id: str) -> None:
        """It has it no more, and nothing is left of it."""
        if self._tasks.pop(task_id).addresses:
            self.refresh()

    def told(self, tasks: Iterable[Task]) -> list[GossipEndpoint]:
        """Return what neighbours are to know of tasks here."""
        address, key = self._data_address, self._tunnel_key
        return [one for task in tasks for one in addresses_told(task, address, key)]

    def hear(self, picture: GossipPicture) -> None:
        """Take in what neighbours tell; nothing, while gossip does not run."""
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
        """Let these go into handshakes from now on, by node id."""
        if preshared != self._preshared:
            self._preshared = preshared
            if self._peers:
                self.refresh()

    async def bring(self, task: Task) -> Mapping[str, Bridge]:
        """Return the bridges of the overlays that a task is in, once they are there.

        Raises:
            TaskRefused: one of them, or of the task's other networks, cannot be made here.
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
        """Return how each node that encrypted networks reach answers by them, by its id."""
        took = await self._overlay.try_tunnel()
        return {
            end.node_id: tried(TUNNEL, end.address, took[end.address])
            for end in self._believed.ends
            if end.node_id and end.address in took
        }

    async def run(self) -> None:
        """Keep overlays until cancelled."""
        if self._overlay.unable:
            log.warning("no_overlays_here", why=self._overlay.unable)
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
        """Return when something may have to be done. However much changes, checks are in time."""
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
        """Return a host that this node would reach no more if it had a network; "" for none."""
        return "" if network.id in self._there else held_in(network, self._hosts())

    def _refuse_if_hiding(self, network: Network) -> None:
        if host := self._hidden(network):
            raise TaskRefused(
                f"network {network.spec.name} cannot be made here: its subnet {network.subnet} "
                f"would hide {host} from this node",
                remedy=ANOTHER_SUBNET,
            )

    def _refuse_unless_made(self, network: Network) -> None:
        name, made = network.spec.name, self._made.get(network.id)
        if isinstance(made, str):
            what, _, remedy = made.partition("; ")
            raise TaskRefused(f"overlay network {name} cannot be made here: {what}", remedy=remedy)
        if made is None and self._overlay.unable and must_be_overlay(network.spec):
            raise TaskRefused(
                f"overlay network {name} cannot be made here: {self._overlay.unable}",
                remedy="swarmpy doctor says more; or keep the network to each node: scope: node",
            )

    def _log(self, made: Mapping[str, Bridge | str]) -> None:
        """Log what is new: what cannot be made stays so for long."""
        for network_id, one in made.items():
            if isinstance(one, str) and self._made.get(network_id) != one:
                log.error("overlay_not_made", network=network_id, why=one)
