"""Reports that the node's containers get no answer from its DNS server, as behind a firewall."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from swarmpy.agent.network.dns import DnsSync
from swarmpy.agent.network.path_monitor import INTERVAL_S, ProbeHistory
from swarmpy.core.network.connectivity import DNS_UNREACHABLE, NodeNetworkState, plan_dns_probe
from swarmpy.core.network.ports import NO_ANSWER
from swarmpy.errors import NotFound, TimedOut, Unavailable
from swarmpy.interfaces import Clock, ConnectivityProber, ProbeOrigin
from swarmpy.pb.dispatcher_pb2 import Guard
from swarmpy.pb.objects_pb2 import Network, NodeFault

IDLE_INTERVAL_S: Final = 15.0
FAULT: Final = NodeFault(
    reason=DNS_UNREACHABLE,
    cause="its containers cannot resolve service names, because their queries get no answer; "
    "a firewall on the host probably drops them",
    remedy="run swarmpy doctor on that host, which prints the firewall rule to add",
)


@dataclass(slots=True)
class DnsMonitor:
    prober: ConnectivityProber
    dns: DnsSync
    networks: Mapping[str, Network]
    guards: Mapping[str, Guard]
    clock: Clock
    _history: ProbeHistory = field(default_factory=ProbeHistory)

    def faults(self) -> Iterator[NodeFault]:
        if self._history.lasting_error:
            yield FAULT

    async def run(self) -> None:
        """Probe from one container, until cancelled."""
        is_failing = False
        while True:
            await self.clock.sleep(INTERVAL_S if is_failing else IDLE_INTERVAL_S)
            is_failing = self._history.add(NO_ANSWER if await self._is_silent() else "")

    async def _is_silent(self) -> bool:
        """A query is sent only if a SYN is dropped, so an idle daemon loads no DNS library."""
        dns = self.dns
        if dns.zone is None or dns.pid_of is None:
            return False
        state = NodeNetworkState(
            dns.zone, dns.tasks, self.networks, guards=self.guards.values(), without_dns=dns.errors
        )
        check = plan_dns_probe(state)
        if check is None or check.source is None:
            return False
        pid = dns.pid_of(check.source.task_id)
        if not pid:
            return False
        origin = ProbeOrigin(check.source.address, pid)
        try:
            if await self.prober.send_syn(origin, check.host, check.port) == NO_ANSWER:
                await self.prober.look_up(origin, check.host, check.port, check.name)
        except TimedOut:
            return True
        except NotFound, Unavailable:  # an error in response, or a container that we cannot enter
            return False
        return False
