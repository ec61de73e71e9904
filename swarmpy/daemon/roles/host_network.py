"""Keeps the host's network usable for the swarm: packet filters, 1:1 NAT and the path MTU.

What is installed outlives the daemon, like the data plane's rules.
"""

import asyncio
import contextlib
import ipaddress
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final

import structlog

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.concurrency.ticks import next_tick, tick_delay_s
from swarmpy.core.network.paths.in_use import Traffic
from swarmpy.core.network.ports import NO_ANSWER, TOO_LARGE, describe_wrong_sysctl
from swarmpy.core.network.task_ports import tunnel_ends
from swarmpy.daemon.roles.backends import has_net_admin, needs_overlays
from swarmpy.daemon.roles.data_plane import KERNELS, NFTABLES_REMEDY
from swarmpy.daemon.settings import Settings
from swarmpy.dataplane.host import bridge_filter, path_routes, sysctls
from swarmpy.dataplane.host.engine_nat import engine_writes_rules, has_engine_rules
from swarmpy.dataplane.host.kernel import HostKernel, address_events, claim_host, engine_bridges
from swarmpy.dataplane.host.rules import HostRules
from swarmpy.dataplane.overlay.path_probe import probe_paths
from swarmpy.errors import SwarmPyError, Unavailable
from swarmpy.interfaces import Clock, GossipMembership, GossipSnapshot
from swarmpy.pb.dispatcher_pb2 import NodeProbe, PortProbe, ProbeTarget
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_LEFT
from swarmpy.pb.objects_pb2 import NodeFault
from swarmpy.rpc.address import split_address
from swarmpy.rpc.path_mtu import PathMtu, search, send_probe
from swarmpy.rpc.path_probe import SocketPathProber

log = structlog.get_logger()

REPAIR_INTERVAL_S: Final = 3.0
PROBE_INTERVAL_S: Final = 10.0
"""One node is probed per interval, so the cost does not grow with the swarm."""
KEEP_UNKNOWN_S: Final = 60.0
"""How long the limits of an earlier daemon are kept for nodes that gossip has not reported."""
CONCURRENT_PATHS: Final = 8
DIAGNOSIS_TIMEOUT_S: Final = 3.0
MTU_PROBING: Final = "ipv4/tcp_mtu_probing"
NAT_CHECK_S: Final = 12.0
OUTBOUND_NAT_LOST: Final = NodeFault(
    reason="OutboundNatLost",
    cause="the Docker Engine's rules for outbound NAT are gone, probably after a firewall reload, "
    "so containers cannot connect to other hosts",
    remedy="restart the engine on that host: systemctl restart docker",
    blocks_tasks=True,
)


@dataclass(slots=True)
class OutboundNat:
    """Checks the NAT rules of the local engine."""

    settings: Settings
    _bridge: str = "docker0"
    """The engine is asked for its bridge only if the rules for this one are missing."""

    def is_lost(self) -> bool | None:
        """Return whether a running local engine lacks its NAT rules; None if unknown. Blocks."""
        host = self.settings.engine_host
        if self.settings.runtime == "process" or not host.startswith("unix://"):
            return False
        try:
            if not has_net_admin() or has_engine_rules(self._bridge) or not engine_writes_rules():
                return False
            from swarmpy.runtime.docker.client import masqueraded_bridge  # noqa: PLC0415

            # The engine answers only after it has written its rules.
            bridge = masqueraded_bridge(host)
            self._bridge = bridge or self._bridge
            return not has_engine_rules(bridge)
        except OSError, SwarmPyError:
            return None


def peers_of(snapshot: GossipSnapshot, node_id: str) -> dict[str, int]:
    """Return the gossip port of every other node, by its advertised and its data address."""
    peers = {}
    for member_id, entry in snapshot.members.items():
        if member_id != node_id and entry.member.address and entry.state != GOSSIP_STATE_LEFT:
            host, port = split_address(entry.member.address)
            tunnel = snapshot.endpoints.get((tunnel_ends(host, host), member_id))
            peers[host] = peers[(tunnel and tunnel.vxlan_address) or host] = port
    return peers


def vxlan_senders(snapshot: GossipSnapshot) -> frozenset[str]:
    """Return every address from which a member's VXLAN packets may arrive."""
    found = {endpoint.vxlan_address for endpoint in snapshot.endpoints.values()}
    for node_id, entry in snapshot.members.items():
        if entry.member.address and entry.state != GOSSIP_STATE_LEFT:
            found |= {split_address(entry.member.address)[0], snapshot.sources.get(node_id, "")}
    return frozenset(found - {""})


async def measure_path(host: str, port: int, hint_bytes: int = 0) -> PathMtu | None:
    """Return the path MTU to a node, or None if it is unknown."""
    try:
        interface_bytes = path_routes.interface_mtu(host)
    except OSError, ValueError:
        return None
    if sysctls.read(MTU_PROBING) == "2":  # every connection then starts with a small MSS
        return None
    send = partial(send_probe, host, port, path_routes.PROBE_MARK)
    return await search(send, interface_bytes, hint_bytes)


class PathMtuMonitor:
    """Measures the path to each new node at once, and then one path after the other."""

    def __init__(self, clock: Clock, peers: Callable[[], Mapping[str, int]]) -> None:
        self._clock = clock
        self._peers = peers
        self.limits: dict[str, int] = {}
        """The path MTU of the nodes for which it is below the interface's."""
        self._probed_at_s: dict[str, float] = {}
        self._is_stale = False

    def measure_all_soon(self) -> None:
        self._is_stale = True

    def measure_soon(self, host: str) -> None:
        self._probed_at_s.pop(host, None)

    async def run(self) -> None:
        """Measure paths and install their limits, until cancelled."""
        with contextlib.suppress(OSError):
            self.limits = await asyncio.to_thread(path_routes.reduced_paths)
        started_s = next_s = self._clock.monotonic()
        while True:
            peers, now_s, before = self._peers(), self._clock.monotonic(), dict(self.limits)
            if self._is_stale:
                self._is_stale, self._probed_at_s = False, {}
            self._probed_at_s = {h: at for h, at in self._probed_at_s.items() if h in peers}
            due = peers.keys() - self._probed_at_s.keys()
            is_periodic = not due and now_s >= next_s
            if is_periodic:
                next_s = now_s + PROBE_INTERVAL_S
                due = set(sorted(peers, key=self._probed_at_s.__getitem__)[:1])
            await self._measure(due, peers)
            if is_periodic and self.limits != before:  # other paths may share the changed link
                await self._measure(peers.keys() - due, peers)
            if now_s >= started_s + KEEP_UNKNOWN_S:
                self.limits = {host: mtu for host, mtu in self.limits.items() if host in peers}
            if self.limits != before or (is_periodic and self.limits):
                await self._install()
            await next_tick(self._clock, REPAIR_INTERVAL_S)

    async def _measure(self, hosts: Collection[str], ports: Mapping[str, int]) -> None:
        slots = asyncio.Semaphore(CONCURRENT_PATHS)

        async def measure(host: str) -> None:
            async with slots:
                known = self.limits.get(host, 0)
                found = await measure_path(host, ports[host], known)
            self._probed_at_s[host] = self._clock.monotonic()
            if found is None:
                return
            with contextlib.suppress(OSError):
                if found.size_bytes < path_routes.interface_mtu(host):
                    self.limits[host] = found.size_bytes
                else:
                    self.limits.pop(host, None)
            if self.limits.get(host, 0) != known:
                log.info("path_mtu_changed", node=host, mtu=found.size_bytes)

        async with TaskGroup() as group:
            for host in hosts:
                group.create_task(measure(host))

    async def _install(self) -> None:
        try:
            await asyncio.to_thread(path_routes.set_reduced_paths, dict(self.limits))
        except OSError as error:
            log.warning("path_mtu_not_applied", error=str(error), retry_s=PROBE_INTERVAL_S)


class HostNetwork:
    """Also implements `PathProber`. Without CAP_NET_ADMIN it only does that."""

    def __init__(
        self,
        settings: Settings,
        node_id: str,
        data_plane: str,
        clock: Clock,
        gossip: GossipMembership,
    ) -> None:
        self._settings = settings
        self._node_id = node_id
        self._data_plane = data_plane
        self._clock = clock
        self._gossip = gossip
        self._is_loopback = ipaddress.ip_address(settings.advertise_address).is_loopback
        self._monitor: PathMtuMonitor | None = None
        self._api_relay: tuple[str, int] | None = None
        self._gateways: frozenset[str] | None = None
        """None after the host's addresses have changed."""
        self._changed = asyncio.Event()
        self._error = ""
        self._nat_failures = self._rule_failures = 0
        self._senders: frozenset[str] = frozenset()
        self._gossip_since_s: float | None = None
        self._filters_bridges = data_plane in KERNELS and settings.runtime != "process"

    def faults(self) -> list[NodeFault]:
        """Implements `FaultSource`. One failed check may have met a firewall reload in progress."""
        faults = [OUTBOUND_NAT_LOST] if self._nat_failures > 1 else []
        if self._rule_failures > 1 and needs_overlays(self._settings):
            cause = f"its VXLAN port and task ports may be open to any host: {self._error}"
            faults.append(NodeFault(reason="HostNotFiltered", cause=cause, remedy=NFTABLES_REMEDY))
        return faults

    def allow_api_relay(self, address: str, port: int) -> None:
        """Let containers reach this port through the host's firewall."""
        self._api_relay = address, port
        self._changed.set()

    async def run(self) -> None:
        """Maintain the host's rules and routes until cancelled. One node per host does so."""
        if not has_net_admin() or (self._is_loopback and self._settings.runtime == "process"):
            return
        async with TaskGroup() as group:
            group.create_task(self._watch_kernel())
            group.create_task(self._maintain_host())

    async def _watch_kernel(self) -> None:
        nat = OutboundNat(self._settings)
        while True:
            if self._filters_bridges and not bridge_filter.is_loaded():
                await asyncio.to_thread(bridge_filter.load)
            is_lost = await asyncio.to_thread(nat.is_lost)
            if is_lost is not None:
                self._nat_failures = self._nat_failures + 1 if is_lost else 0
            await self._clock.sleep(NAT_CHECK_S)

    async def _maintain_host(self) -> None:
        while (claim := claim_host()) is None:
            await self._clock.sleep(REPAIR_INTERVAL_S)
        with claim:
            async with TaskGroup() as group:
                group.create_task(self._maintain_rules())
                if not self._is_loopback:
                    self._monitor = PathMtuMonitor(self._clock, self._peers)
                    group.create_task(self._monitor.run())
                    group.create_task(self._watch_senders())

    async def _watch_senders(self) -> None:
        async for snapshot in self._gossip.watch():
            if snapshot.members and (senders := vxlan_senders(snapshot)) != self._senders:
                self._gossip_since_s = self._gossip_since_s or self._clock.monotonic()
                self._senders = senders
                self._changed.set()

    def _peers(self) -> dict[str, int]:
        return peers_of(self._gossip.picture, self._node_id)

    async def _maintain_rules(self) -> None:
        try:
            kernel = await asyncio.to_thread(HostKernel)
        except (Unavailable, OSError) as error:
            log.warning("host_rules_not_written", error=str(error))
            self._error, self._rule_failures = str(error), 2
            return
        loop = asyncio.get_running_loop()
        with contextlib.closing(kernel), address_events() as events:

            def on_address_change() -> None:
                with contextlib.suppress(OSError):
                    events.recv(1)
                with contextlib.suppress(OSError):
                    bridge_filter.filter_bridges()  # before a container can start on a new one
                self._gateways = None
                self._changed.set()

            loop.add_reader(events, on_address_change)
            try:
                while True:
                    self._changed.clear()
                    await self._apply(kernel)
                    with contextlib.suppress(TimeoutError):
                        delay_s = tick_delay_s(self._clock.monotonic(), REPAIR_INTERVAL_S)
                        async with asyncio.timeout(delay_s):
                            await self._changed.wait()
            finally:
                loop.remove_reader(events)

    async def _apply(self, kernel: HostKernel) -> None:
        settings, error = self._settings, ""
        private = settings.private_address
        try:
            if self._gateways is None:
                self._gateways = frozenset(engine_bridges().values())
            nat = (settings.advertise_address, private) if private else None
            rules = HostRules(self._gateways, self._api_relay, nat, frozenset(self._peers()))
            await asyncio.to_thread(self._write, kernel, rules)
        except (Unavailable, OSError) as failure:
            error = str(failure)
        if error and error != self._error:
            log.warning("host_rules_not_written", error=error, retry_s=REPAIR_INTERVAL_S)
        self._error, self._rule_failures = error, self._rule_failures + 1 if error else 0

    def _write(self, kernel: HostKernel, rules: HostRules) -> None:
        # This lets connections recover on a path that has not been measured, such as that of a
        # joining node.
        if not self._is_loopback and sysctls.read(MTU_PROBING) == "0":
            sysctls.restore({MTU_PROBING: "1"})
        try:
            if not self._is_loopback:
                now_s = self._clock.monotonic()
                kernel.filter_vxlan(self._senders, now_s - (self._gossip_since_s or now_s))
        finally:
            kernel.apply(rules)

    # PathProber

    async def try_port(self, target: ProbeTarget) -> PortProbe:
        return await SocketPathProber().try_port(target)

    async def mtu_to(self, host: str, port: int) -> tuple[int, int]:
        try:
            limit = path_routes.reduced_paths().get(host, 0)
            used = limit or path_routes.interface_mtu(host)
            async with asyncio.timeout(DIAGNOSIS_TIMEOUT_S):
                found = await measure_path(host, port, limit)
        except OSError, ValueError:
            return 0, 0
        if found is None:
            return 0, 0
        if self._monitor is None and not found.is_black_hole:
            used = found.size_bytes  # it has no tunnels, and TCP adapts by itself
        if self._monitor is not None and found.size_bytes != used:
            self._monitor.measure_all_soon()
        return found.size_bytes, used

    async def try_path(self, traffic: Traffic, addresses: Collection[str]) -> Mapping[str, str]:
        try:
            errors = await asyncio.to_thread(probe_paths, self._node_id, traffic, addresses)
        except OSError:  # it has no such tunnel
            return {}
        for address, error in errors.items():
            if error == TOO_LARGE and self._monitor is not None:
                self._monitor.measure_soon(address)
            elif error == NO_ANSWER:
                causes = map(describe_wrong_sysctl, sysctls.wrong_sysctls(self._data_plane))
                errors[address] = next(causes, error)
        return errors

    def answers_probes(self) -> bool:
        family = "ipv6/icmp/" if ":" in self._settings.advertise_address else "ipv4/icmp_"
        return sysctls.read(f"{family}echo_ignore_all") != "1"

    def host_state(self) -> NodeProbe:
        return NodeProbe(
            private_address=self._settings.private_address,
            wrong_sysctls=sysctls.wrong_sysctls(self._data_plane),
        )


def remove_host_rules() -> None:
    """Remove what `HostNetwork` installed, unless another node on this host now owns it. Blocks."""
    if has_net_admin() and (claim := claim_host()) is not None:
        with claim, contextlib.suppress(Unavailable, OSError):
            path_routes.set_reduced_paths({})
            with contextlib.closing(HostKernel()) as kernel:
                kernel.remove()
