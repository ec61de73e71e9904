"""Firewalls this node's task ports, and tunnels traffic to the task ports of other nodes."""

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Mapping
from typing import Final

import structlog

from swarmpy.agent.network.source_addresses import SourceAddresses
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.diff import DerivedMapping
from swarmpy.core.network.task_ports import (
    UNREADY_PORTS,
    LocalPort,
    NodePort,
    Peer,
    TaskPorts,
    announcement,
    backend_ports,
    local_ports,
    merged,
    next_peers,
    tunnel_ends,
    unready_endpoints,
    unready_ports,
)
from swarmpy.interfaces import Clock, GossipSnapshot, Overlay
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_DEAD, GOSSIP_STATE_LEFT, GossipEndpoint
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.rpc.address import split_address

log = structlog.get_logger()

SYNC_S: Final = 1.5
"""Time for gossip to deliver the peers' announcements, and ours to them, after it has started."""
MEMBERS_S: Final = 5.0
"""How long a starting node waits for gossip to find other nodes; there may be none."""
ANNOUNCEMENTS_S: Final = 3.0
"""Further time for the announcements of the backends' nodes; a node without tunnels sends none."""
START_S: Final = 10.0
"""How long routes wait for the tunnels when the daemon starts."""
CHECK_S: Final = 5.0
"""Interval for repairing the kernel's state. A backend that is gone also stays routed for one to
two intervals, because the data plane and the ingress stop using it a little later."""
GRACE_S: Final = 10.0
"""How long all members may still connect directly after this node has become ready."""


class TaskPortRoutes:
    """Keeps the previous kernel state until both assignments and gossip have arrived."""

    def __init__(
        self,
        overlay: Overlay,
        networks: Mapping[str, Network],
        node_id: str,
        address: str,
        data_address: str,
        clock: Clock,
    ) -> None:
        """`networks` are those of the node's tasks, by id, kept up to date by the worker."""
        self._overlay = overlay
        self._networks = networks
        self._node_id = node_id
        self._address = address
        self._data_address = data_address
        self._clock = clock
        self.on_ready: Callable[[], None] = lambda: None
        """Called when `endpoints` changes although no task has."""
        self._is_enabled = False
        self._network_id = tunnel_ends(address, data_address)
        self._sources = SourceAddresses(node_id, clock)
        self._local: frozenset[LocalPort] = frozenset()
        self._backends_of = DerivedMapping[str, ServiceEndpoints, Mapping[NodePort, bool]](
            backend_ports
        )
        self._backends: Mapping[NodePort, bool] = {}
        self._has_frontends = False
        self._unready: Mapping[NodePort, bool] = {}
        self._recent: dict[NodePort, bool] = {}
        """Remote ports that were in use since the last check."""
        self._older: dict[NodePort, bool] = {}
        """Likewise, in the interval before."""
        self._hosts: Mapping[str, str] = {}
        self._peers: Mapping[str, Peer] = {}
        self._preshared: Mapping[str, bytes] = {}
        self._has_services, self._has_members = asyncio.Event(), asyncio.Event()
        self._started, self._changed = asyncio.Event(), asyncio.Event()
        self._start_by_s: float | None = None
        self._ready_at_s: float | None = None
        self._lock = asyncio.Lock()
        self._installed: TaskPorts | None = None
        self._error = ""

    async def start(self) -> None:
        """Find out whether this node can tunnel. Call it before overlays are installed."""
        self._is_enabled = await self._overlay.claim_task_ports(self._address)

    def set_tasks(self, tasks: Iterable[Task]) -> None:
        """Set the tasks of this node."""
        if self._is_enabled:
            self._local = frozenset(local_ports(tasks, self._networks))
            self._changed.set()

    def endpoints(self, tasks: Iterable[Task]) -> list[GossipEndpoint]:
        """Return what this node has to announce by gossip."""
        if not self._is_enabled:
            return self._sources.endpoints
        key, is_ready = self._overlay.public_key, self._ready_at_s is not None
        own = announcement(
            self._node_id, self._data_address, key, is_ready=is_ready, network_id=self._network_id
        )
        return [own, *unready_endpoints(tasks), *self._sources.endpoints]

    def apply_gossip(self, snapshot: GossipSnapshot, preshared: Mapping[str, bytes]) -> None:
        """Apply a gossip snapshot and the preshared keys, which are by node id."""
        if not snapshot.members:
            return
        self._hosts = {
            node_id: split_address(entry.member.address)[0]
            for node_id, entry in snapshot.members.items()
            if node_id != self._node_id
            and entry.member.address
            and entry.state != GOSSIP_STATE_LEFT
        }
        dead = {key for key, entry in snapshot.members.items() if entry.state == GOSSIP_STATE_DEAD}
        self._sources.apply_gossip(snapshot, self._hosts, dead, self._address)
        if self._is_enabled:
            self._peers = next_peers(
                self._peers, self._hosts, snapshot.endpoints, dead, self._network_id
            )
        self._preshared = preshared
        unready = (entry for key, entry in snapshot.endpoints.items() if key[0] == UNREADY_PORTS)
        self._unready = unready_ports(unready, self._hosts)
        self._has_members.set()
        self._changed.set()

    async def set_services(self, services: Mapping[str, ServiceEndpoints]) -> None:
        """Return once connections to the backends of these services go through the tunnels."""
        if not self._is_enabled:
            self._has_services.set()
            return
        self._backends = merged(self._backends_of.update(services, self._node_id).values())
        self._has_frontends = any(service.frontends for service in services.values())
        self._has_services.set()
        if self._start_by_s is None:
            self._start_by_s = self._clock.monotonic() + START_S
        if self._backends and not self._started.is_set():
            await self._wait(self._started, self._start_by_s)
        if self._started.is_set():
            await self._install()

    async def run(self) -> None:
        """Install every change until cancelled."""
        if not self._is_enabled:
            return await self._sources.run(self.on_ready)
        try:
            async with TaskGroup() as group:
                group.create_task(self._sources.run(self.on_ready))
                group.create_task(self._maintain())
        finally:
            self._overlay.release_task_ports()

    async def _maintain(self) -> None:
        await self._has_services.wait()
        await self._has_members.wait()
        await self._wait_for_gossip()
        self._started.set()
        while True:
            self._older, self._recent = self._recent, {}
            await self._install(repair=True)
            check_at_s = self._clock.monotonic() + CHECK_S
            while self._clock.monotonic() < check_at_s:
                await self._wait(self._changed, check_at_s)
                self._changed.clear()
                await self._install()

    async def _wait_for_gossip(self) -> None:
        """Wait for the other nodes: installing without them would remove tunnels that are in use.

        A gossip process that has just started knows only its own node.
        """

        def backend_hosts() -> set[str]:
            return {port.host for port in self._backends}

        def knows_members() -> bool:
            may_be_alone = not self._local
            return bool(self._hosts or may_be_alone) and backend_hosts() <= {*self._hosts.values()}

        def knows_tunnels() -> bool:
            return backend_hosts() <= {peer.host for peer in self._peers.values()}

        await self._wait_until(knows_members, MEMBERS_S)
        if self._hosts:
            await self._clock.sleep(SYNC_S)
            await self._wait_until(knows_tunnels, ANNOUNCEMENTS_S)
            await self._wait_until(lambda: self._sources.are_known, ANNOUNCEMENTS_S)

    async def _wait_until(self, condition: Callable[[], bool], limit_s: float) -> None:
        until_s = self._clock.monotonic() + limit_s
        while not condition() and self._clock.monotonic() < until_s:
            self._changed.clear()
            await self._wait(self._changed, until_s)

    async def _wait(self, event: asyncio.Event, until_s: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(until_s - self._clock.monotonic()):
                await event.wait()

    async def _install(self, *, repair: bool = False) -> None:
        async with self._lock:
            self._recent |= {**self._unready, **self._backends}
            wanted = self._desired_state()
            if wanted == self._installed and not repair:
                return
            error = await self._overlay.install_task_ports(wanted, repair=repair)
            self._installed = wanted
            if error and error != self._error:
                log.error("task_ports_not_installed", error=error, retry_s=CHECK_S)
            self._error = error
            if not error and self._ready_at_s is None:
                self._ready_at_s = self._clock.monotonic()
                self.on_ready()

    def _desired_state(self) -> TaskPorts:
        remote = self._older | self._recent
        ready_at_s = self._ready_at_s
        is_settled = ready_at_s is not None and self._clock.monotonic() >= ready_at_s + GRACE_S
        direct = set(self._hosts.values())
        for node_id, sources in self._sources.of_members.items():
            peer = self._peers.get(node_id)
            if peer is None or not (peer.is_ready and is_settled):
                direct |= sources
        if is_settled:
            direct -= {peer.host for peer in self._peers.values() if peer.is_ready}
        return TaskPorts(
            local=self._local,
            remote=remote,
            peers=frozenset(self._peers.values()),
            preshared={
                peer.key: self._preshared[node_id]
                for node_id, peer in self._peers.items()
                if node_id in self._preshared
            },
            direct=frozenset(direct),
            has_tunnels=bool(self._hosts and (self._has_frontends or self._local or remote)),
        )
