"""Probes the VIPs that lead this node's containers to other nodes, and reports lasting failures.

A failure counts only if the same container reaches all of the VIP's tasks at their own addresses.
A network policy, a task that has just stopped and a broken path fail both ways, so they are not
reported here.
"""

from bisect import bisect_right
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from swarmpy.agent.network.dns import DnsSync
from swarmpy.agent.network.path_monitor import FAILING_MAX, INTERVAL_S, ProbeHistory
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.dns.zone import Zone
from swarmpy.core.network.connectivity import (
    VIRTUAL_IP_UNREACHABLE,
    NodeNetworkState,
    VipProbe,
    plan_vip_probes,
)
from swarmpy.core.network.ports import REFUSED
from swarmpy.errors import Unavailable
from swarmpy.interfaces import Clock, ConnectivityProber, GossipMembership, ProbeOrigin
from swarmpy.pb.dispatcher_pb2 import Guard
from swarmpy.pb.objects_pb2 import Network, NodeFault

VIPS_PER_ROUND: Final = 4
ATTEMPTS_PER_LOCAL_TASK: Final = 4
"""The data plane may pick a local task, so it takes several attempts to get a remote one."""
ATTEMPTS_MAX: Final = 16
REMEDY: Final = (
    "swarmpy net doctor names the services; on that host, check the firewall with swarmpy doctor, "
    "and rewrite the node's rules with swarmpy restart"
)


@dataclass(slots=True)
class VipMonitor:
    node_id: str
    prober: ConnectivityProber
    membership: GossipMembership
    dns: DnsSync
    networks: Mapping[str, Network]
    guards: Mapping[str, Guard]
    clock: Clock
    _failing: dict[str, ProbeHistory] = field(default_factory=dict)
    _probes: Mapping[str, VipProbe] = field(default_factory=dict)
    _planned_zone: Zone | None = None

    def faults(self) -> Iterator[NodeFault]:
        """Yield one fault for all VIPs. It names no service, because other stacks' users see it."""
        vips = sorted(vip for vip, history in self._failing.items() if history.lasting_error)
        if vips:
            cause = (
                "its containers reach tasks on other nodes directly, but not through "
                f"the virtual IP {' or '.join(vips)}"
            )
            yield NodeFault(reason=VIRTUAL_IP_UNREACHABLE, cause=cause, remedy=REMEDY)

    async def run(self) -> None:
        """Wait for a second node. Then probe the failing VIPs and the next few, until cancelled."""
        async for snapshot in self.membership.watch():
            if len(snapshot.members) > 1:
                break
        last_vip = ""
        while True:
            await self.clock.sleep(INTERVAL_S)
            probes = self._current_probes()
            self._failing = {vip: one for vip, one in self._failing.items() if vip in probes}
            ring = sorted(probes)
            start = bisect_right(ring, last_vip)
            batch = (ring[start:] + ring[:start])[:VIPS_PER_ROUND]
            last_vip = batch[-1] if batch else ""
            async with TaskGroup() as group:
                for vip in sorted({*self._failing, *batch}):
                    group.create_task(self._check(vip, probes[vip]))

    def _current_probes(self) -> Mapping[str, VipProbe]:
        zone = self.dns.zone
        if zone is not None and zone is not self._planned_zone:
            guards = self.guards.values()
            state = NodeNetworkState(zone, self.dns.tasks, self.networks, guards=guards)
            self._probes = plan_vip_probes(state, self.node_id)
            self._planned_zone = zone
        return self._probes

    async def _check(self, vip: str, probe: VipProbe) -> None:
        try:
            error = await self._error_of(vip, probe)
        except Unavailable:  # the container has exited, or this node may not enter it
            error = ""
        history = self._failing.pop(vip, ProbeHistory())
        if history.add(error) and len(self._failing) < FAILING_MAX:
            self._failing[vip] = history

    async def _error_of(self, vip: str, probe: VipProbe) -> str:
        """Return the VIP's error if none of its tasks explains it, or "". Raises Unavailable."""
        pid = self.dns.pid_of(probe.source.task_id) if self.dns.pid_of else None
        if not pid:
            return ""
        origin = ProbeOrigin(probe.source.address, pid)
        error = await self._try_vip(origin, vip, probe)
        if not error:
            return ""
        for address, port in (*probe.remote, *probe.local):
            direct_error = await self.prober.send_syn(origin, address, port)
            if direct_error == error or not _is_answer(direct_error):
                return ""
        return error

    async def _try_vip(self, origin: ProbeOrigin, vip: str, probe: VipProbe) -> str:
        """Return the result of the first attempt that gets no answer, or else of the last one."""
        error = ""
        for _ in range(min(1 + ATTEMPTS_PER_LOCAL_TASK * len(probe.local), ATTEMPTS_MAX)):
            error = await self.prober.send_syn(origin, vip, probe.port)
            if not _is_answer(error):
                break
        return error


def _is_answer(error: str) -> bool:
    return error in {"", REFUSED}
