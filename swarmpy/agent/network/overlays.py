"""Maintains the overlay networks of local tasks, and their peers on other nodes.

This works without managers, except that only they define networks. Until the agent has received its
first full assignment set, it leaves existing overlay networks unchanged.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from ipaddress import IPv4Network

import structlog

from swarmpy.agent.network.peer_table import PeerTable, address_announcements, existing_peers
from swarmpy.core.model.diff import DerivedMapping
from swarmpy.core.network.host_subnets import SUBNET_OVERLAP_REMEDY
from swarmpy.core.network.overlay import (
    OverlayNetwork,
    first_host_in,
    must_be_overlay,
    overlay_of,
    peer_of,
)
from swarmpy.core.network.ports import TUNNEL, tunnel_probe_result
from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Bridge, Clock, GossipSnapshot, Overlay
from swarmpy.pb.dispatcher_pb2 import PortProbe
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_DEAD, GossipEndpoint
from swarmpy.pb.objects_pb2 import Network, Task

log = structlog.get_logger()

CHECK_S = 10.0
"""The interval for repairing changes made from outside."""
EXISTING_PEERS_TTL_S = 60.0
"""How long peers found at daemon start are kept if gossip does not confirm them."""


class OverlaySync:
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
        self._created_ids: set[str] = set()
        """Ids of the overlays that already exist here, which need no check for shadowed hosts."""
        self._tasks: dict[str, Task] = {}
        self._peer_table = PeerTable()
        self._preshared: Mapping[str, bytes] = {}
        self._peers: dict[str, DerivedMapping[str, GossipEndpoint, str]] = {}
        """The peers of each network that has a local task."""
        self._expire_existing_at: float | None = None
        self._is_synced = False
        self._due = asyncio.Event()
        self._check_at = 0.0
        self._requested, self._completed = 0, 0
        self._progress = asyncio.Condition()
        self._results: Mapping[str, Bridge | str] = {}

    def refresh(self) -> None:
        """Schedule an update of the overlay networks."""
        self._requested += 1
        self._due.set()

    def mark_synced(self) -> None:
        """Record that a full assignment set has arrived, so all tasks and networks are known."""
        self._is_synced = True
        self.refresh()

    def add_task(self, task: Task) -> None:
        """Register a task that was assigned to this node."""
        self._tasks[task.id] = task
        if task.addresses:
            self.refresh()

    def remove_task(self, task_id: str) -> None:
        """Unregister a task after its containers were removed."""
        if self._tasks.pop(task_id).addresses:
            self.refresh()

    def announcements(self, tasks: Iterable[Task]) -> list[GossipEndpoint]:
        """Return the gossip endpoints for the addresses of local tasks."""
        address, key = self._data_address, self._tunnel_key
        return [item for task in tasks for item in address_announcements(task, address, key)]

    def apply_gossip(self, snapshot: GossipSnapshot) -> None:
        """Apply a gossip snapshot, unless gossip is not running yet."""
        if not snapshot.members:
            return
        if self._expire_existing_at is None:
            self._expire_existing_at = self._clock.monotonic() + EXISTING_PEERS_TTL_S
        dead = {key for key, item in snapshot.members.items() if item.state == GOSSIP_STATE_DEAD}
        before = self._peer_table.networks
        self._peer_table.apply_gossip(snapshot.endpoints, dead)
        if any(before.get(key) is not self._peer_table.networks.get(key) for key in self._peers):
            self.refresh()

    def set_preshared_keys(self, preshared: Mapping[str, bytes]) -> None:
        """Set the preshared keys for tunnel handshakes, by node id."""
        if preshared != self._preshared:
            self._preshared = preshared
            if self._peers:
                self.refresh()

    async def ensure_bridges(self, task: Task) -> Mapping[str, Bridge]:
        """Wait until a task's overlay networks exist, and return their bridges.

        Raises:
            TaskRefused: one of the task's networks cannot be created on this node.
        """
        for assigned in task.addresses:
            if assigned.network_id in self._networks:
                self._reject_if_shadowing(self._networks[assigned.network_id])
        wanted = self._overlays_of(task)
        if not wanted:
            return {}
        self.refresh()
        generation = self._requested
        async with self._progress:
            await self._progress.wait_for(lambda: self._completed >= generation)
        for network in wanted:
            self._require_created(network)
        installed = {network.id: self._results.get(network.id) for network in wanted}
        return {key: item for key, item in installed.items() if isinstance(item, Bridge)}

    async def probe_tunnel(self) -> dict[str, PortProbe]:
        """Ping the peers of encrypted networks through the tunnel; return results by node id."""
        round_trips = await self._overlay.try_tunnel()
        return {
            tunnel.node_id: tunnel_probe_result(TUNNEL, tunnel.address, round_trips[tunnel.address])
            for tunnel in self._peer_table.tunnel_endpoints
            if tunnel.node_id and tunnel.address in round_trips
        }

    async def run(self) -> None:
        """Maintain the overlay networks until cancelled."""
        if self._overlay.unable:
            log.warning("overlays_unsupported", reason=self._overlay.unable)
        for network in await self._overlay.found():
            self._created_ids.add(network.network_id)
            self._peer_table.add_existing(existing_peers(network))
        while True:
            await self._wait()
            generation = self._requested
            keep_others = not self._is_synced
            installed = await self._overlay.install(
                self._desired_networks(), keep_others=keep_others
            )
            if not keep_others:
                self._created_ids.intersection_update(installed)
            self._log(installed)
            self._results = installed
            self._created_ids.update(
                key for key, item in installed.items() if isinstance(item, Bridge)
            )
            async with self._progress:
                self._completed = generation
                self._progress.notify_all()

    async def _wait(self) -> None:
        """Wait for a change or the periodic check. Frequent changes do not postpone the check."""
        try:
            async with asyncio.timeout_at(self._check_at if self._tasks else None):
                await self._due.wait()
        except TimeoutError:
            self._check_at = asyncio.get_running_loop().time() + CHECK_S
            self._expire_existing_peers()
        self._due.clear()

    def _expire_existing_peers(self) -> None:
        if (
            self._expire_existing_at is not None
            and self._clock.monotonic() >= self._expire_existing_at
        ):
            self._peer_table.drop_existing()

    def _desired_networks(self) -> list[OverlayNetwork]:
        ids = {assigned.network_id for task in self._tasks.values() for assigned in task.addresses}
        networks = [self._networks[item] for item in sorted(ids) if item in self._networks]
        self._peers = {
            network.id: self._peers.get(network.id) or DerivedMapping(peer_of)
            for network in networks
        }
        keys = self._peer_table.keys
        ends = (
            tunnel
            for tunnel in self._peer_table.tunnel_endpoints
            if tunnel.node_id in self._preshared
        )
        preshared = {tunnel.key: self._preshared[tunnel.node_id] for tunnel in ends}
        found = [
            overlay_of(network, self._peers_of(network), keys, preshared)
            for network in networks
            if network.subnet and not self._shadowed_host(network)
        ]
        return [item for item in found if item is not None]

    def _peers_of(self, network: Network) -> Mapping[str, str]:
        endpoints = self._peer_table.networks.get(network.id, {})
        return self._peers[network.id].update(endpoints, IPv4Network(network.subnet), self._node_id)

    def _overlays_of(self, task: Task) -> list[Network]:
        ids = [assigned.network_id for assigned in task.addresses]
        networks = [self._networks[item] for item in ids if item in self._networks]
        return [network for network in networks if overlay_of(network, {}, {}, {}) is not None]

    def _shadowed_host(self, network: Network) -> str:
        """Return a host that the network's subnet would make unreachable, or ""."""
        return "" if network.id in self._created_ids else first_host_in(network, self._hosts())

    def _reject_if_shadowing(self, network: Network) -> None:
        if host := self._shadowed_host(network):
            raise TaskRefused(
                f"cannot create network {network.spec.name} on this node: its subnet "
                f"{network.subnet} would make {host} unreachable",
                remedy=SUBNET_OVERLAP_REMEDY,
            )

    def _require_created(self, network: Network) -> None:
        name, installed = network.spec.name, self._results.get(network.id)
        if isinstance(installed, str):
            reason, _, remedy = installed.partition("; ")
            raise TaskRefused(
                f"cannot create overlay network {name} on this node: {reason}", remedy=remedy
            )
        if installed is None and self._overlay.unable and must_be_overlay(network.spec):
            raise TaskRefused(
                f"cannot create overlay network {name} on this node: {self._overlay.unable}",
                remedy="run `swarmpy doctor` on that host, or set `scope: node` on the network",
            )

    def _log(self, installed: Mapping[str, Bridge | str]) -> None:
        """Log only new errors, because they tend to persist."""
        for network_id, item in installed.items():
            if isinstance(item, str) and self._results.get(network_id) != item:
                log.error("overlay_creation_failed", network=network_id, reason=item)
