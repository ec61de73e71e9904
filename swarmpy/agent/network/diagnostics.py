"""Runs this node's part of `swarmpy net doctor`.

It probes the path to every gossip member, and checks DNS, VIPs and published ports as local
containers and clients use them. core/network/connectivity.py plans those checks.
"""

import asyncio
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass

from swarmpy.agent.network.dns import DnsSync
from swarmpy.agent.network.routes import RouteSync
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.network.connectivity import (
    NAMES,
    VIRTUAL,
    CheckSource,
    ConnectivityCheck,
    NodeNetworkState,
    plan_checks,
)
from swarmpy.core.network.ports import REFUSED
from swarmpy.errors import InvalidInput, NotFound, SwarmPyError, TimedOut, Unavailable
from swarmpy.interfaces import (
    ConnectivityProber,
    GossipMembership,
    PathProber,
    ProbeOrigin,
    Runtime,
)
from swarmpy.pb.dispatcher_pb2 import NodeProbe, PortProbe, ProbeReport, ProbeRequest, ProbeTarget
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_LEFT
from swarmpy.pb.objects_pb2 import Network
from swarmpy.rpc.address import join_address, split_address

MAX_CONCURRENT_PROBES = 32


async def probe_all(
    membership: GossipMembership, path_prober: PathProber | None, request: ProbeRequest, own_id: str
) -> ProbeReport:
    """Return the round-trip time to every other node, including dead ones.

    With a `path_prober`, also probe the ports in `request.targets` and the path MTU.
    """
    semaphore = asyncio.Semaphore(MAX_CONCURRENT_PROBES)
    ports: dict[str, list[ProbeTarget]] = defaultdict(list)
    for target in request.targets if path_prober else ():
        ports[target.node_id].append(target)
    members = membership.picture.members
    others = [
        node_id
        for node_id, item in members.items()
        if node_id != own_id and item.state != GOSSIP_STATE_LEFT
    ]

    async def probe(node_id: str) -> NodeProbe:
        async with semaphore:
            probed = NodeProbe(from_id=own_id, to_id=node_id)
            async with TaskGroup() as group:
                result = [
                    group.create_task(path_prober.try_port(target))
                    for target in ports[node_id]
                    if path_prober is not None
                ]
                group.create_task(_ping(membership, node_id, probed))
                if path_prober is not None and node_id in members:
                    address = members[node_id].member.address
                    group.create_task(_measure_mtu(path_prober, address, probed))
            probed.ports.extend(job.result() for job in result)
            return probed

    async with TaskGroup() as group:
        node_ids = dict.fromkeys([*others, *(key for key in ports if key != own_id)])
        probes = [group.create_task(probe(node_id)) for node_id in node_ids]
    return ProbeReport(request_id=request.id, probes=[job.result() for job in probes])


def add_failures(report: ProbeReport, failures: Mapping[tuple[str, str], PortProbe]) -> None:
    """Replace the results of the same peers and purposes with those of `PathMonitor`."""
    for probe in report.probes:
        kept = [port for port in probe.ports if (probe.to_id, port.purpose) not in failures]
        del probe.ports[:]
        probe.ports.extend([*kept, *(x for (to, _), x in failures.items() if to == probe.to_id)])


async def _ping(membership: GossipMembership, node_id: str, probed: NodeProbe) -> None:
    try:
        found = await membership.probe(node_id)
    except NotFound, Unavailable:
        return
    if found.datagram_s is not None:
        probed.datagram_s = found.datagram_s
    if found.stream_s is not None:
        probed.stream_s = found.stream_s


async def _measure_mtu(path_prober: PathProber, gossip_address: str, probed: NodeProbe) -> None:
    try:
        host, port = split_address(gossip_address)
    except InvalidInput:
        return
    probed.mtu_bytes, probed.used_mtu_bytes = await path_prober.mtu_to(host, port)


ENGINE_TIMEOUT_S = 1.0
"""The timeout for looking up a container's pid."""


@dataclass(frozen=True, slots=True)
class ConnectivityChecker:
    """Runs all local connectivity checks concurrently."""

    prober: ConnectivityProber
    runtime: Runtime
    routes: RouteSync
    dns: DnsSync | None
    networks: Mapping[str, Network]
    host: str
    """The address that published ports listen on."""

    async def run(self, request: ProbeRequest, own_id: str) -> NodeProbe:
        """Run the checks and return one `PortProbe` for each."""
        checks, untried = plan_checks(self._traffic(request))
        ends = {check.source for check in checks if check.source is not None}
        async with TaskGroup() as group:
            pids = {end: group.create_task(self._pid(end)) for end in sorted(ends)}
        async with TaskGroup() as group:
            result = [
                group.create_task(
                    self._run_check(item, pids[item.source].result() if item.source else 0)
                )
                for item in checks
            ]
        found = [job.result() for job in result]
        reasons = [item for item in found if isinstance(item, str)]
        ports = [item for item in found if isinstance(item, PortProbe)]
        untried += dict.fromkeys(reasons)
        return NodeProbe(from_id=own_id, to_id=own_id, ports=ports, untried=untried)

    def _traffic(self, request: ProbeRequest) -> NodeNetworkState:
        published, guards = self.routes.open_ports, list(self.routes.guards.values())
        if self.dns is None or self.dns.zone is None:
            return NodeNetworkState(published=published, host=self.host)
        return NodeNetworkState(
            self.dns.zone,
            self.dns.tasks,
            self.networks,
            without_dns=self.dns.errors,
            published=published,
            host=self.host,
            guards=guards,
            limited_ids=request.limited_ids,
        )

    async def _pid(self, end: CheckSource) -> int:
        """Return the pid of a process in the task's network namespace, or 0 if there is none."""
        try:
            async with asyncio.timeout(ENGINE_TIMEOUT_S):
                pod = await self.runtime.inspect_pod(end.task_id)
                alone = None if pod else await self.runtime.inspect(end.task_id)
        except SwarmPyError, TimeoutError:
            return 0
        return max((item.pid for item in (*pod.values(), alone) if item is not None), default=0)

    async def _run_check(self, check: ConnectivityCheck, pid: int) -> PortProbe | str:
        """Return the check's result, or the reason why it could not run."""
        if check.source is not None and not pid:
            return f"the engine reports no running container at {check.source.address}"
        origin = ProbeOrigin(check.source.address if check.source else check.host, pid)
        address = join_address(check.host, check.port)
        result = PortProbe(address=address, purpose=check.purpose, about=check.about)
        loop = asyncio.get_running_loop()
        began = loop.time()
        try:
            if check.purpose == NAMES:
                result.error = await self._look_up(check, origin)
            else:
                result.error = await self.prober.call(origin, check.host, check.port)
        except Unavailable as error:
            return error.message
        if check.purpose == VIRTUAL and result.error == REFUSED:
            result.error = ""  # a task refused the connection, so the VIP works
        if not result.error:
            result.stream_s = loop.time() - began
        return result

    async def _look_up(self, check: ConnectivityCheck, origin: ProbeOrigin) -> str:
        """Return "" if the DNS server returns an expected address, otherwise an error message."""
        try:
            addresses = await self.prober.look_up(origin, check.host, check.port, check.name)
        except (NotFound, TimedOut) as error:
            return error.message
        if check.expected and addresses.isdisjoint(check.expected):
            return (
                f"{check.name} resolves to {_format_addresses(addresses)}, "
                f"expected {_format_addresses(check.expected)}"
            )
        return ""


def _format_addresses(addresses: frozenset[str]) -> str:
    return ", ".join(sorted(addresses)) or "nothing"
