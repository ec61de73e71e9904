"""Runs this node's part of `swarmpy net doctor`.

It probes the path to every gossip member, and checks DNS, VIPs and published ports as local
containers and clients use them. core/network/connectivity.py plans those checks.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass

from swarmpy.agent.network.dns import Names
from swarmpy.agent.network.routes import Routes
from swarmpy.core.network.connectivity import NAMES, VIRTUAL, End, Traffic, Trial, trials_of
from swarmpy.core.network.ports import REFUSED
from swarmpy.errors import InvalidInput, NotFound, SwarmPyError, Unavailable
from swarmpy.interfaces import Asking, Neighbours, Place, Runtime, Ways
from swarmpy.pb.dispatcher_pb2 import NodeProbe, PortProbe, ProbeReport, ProbeRequest, ProbeTarget
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_LEFT
from swarmpy.pb.objects_pb2 import Network
from swarmpy.rpc.address import join_address, split_address
from swarmpy.task_group import TaskGroup

AT_ONCE = 32


async def probe_all(
    neighbours: Neighbours, ways: Ways | None, request: ProbeRequest, own_id: str
) -> ProbeReport:
    """Return the round-trip time to every other node, including dead ones.

    With a `path_prober`, also probe the ports in `request.targets` and the path MTU.
    """
    places = asyncio.Semaphore(AT_ONCE)
    ports: dict[str, list[ProbeTarget]] = defaultdict(list)
    for target in request.targets if ways else ():
        ports[target.node_id].append(target)
    members = neighbours.picture.members
    others = [
        node_id
        for node_id, one in members.items()
        if node_id != own_id and one.state != GOSSIP_STATE_LEFT
    ]

    async def probe(node_id: str) -> NodeProbe:
        async with places:
            probed = NodeProbe(from_id=own_id, to_id=node_id)
            async with TaskGroup() as group:
                tried = [
                    group.create_task(ways.try_port(target))
                    for target in ports[node_id]
                    if ways is not None
                ]
                group.create_task(_ask(neighbours, node_id, probed))
                if ways is not None and node_id in members:
                    address = members[node_id].member.address
                    group.create_task(_measure(ways, address, probed))
            probed.ports.extend(each.result() for each in tried)
            return probed

    async with TaskGroup() as group:
        asked = dict.fromkeys([*others, *(key for key in ports if key != own_id)])
        probes = [group.create_task(probe(node_id)) for node_id in asked]
    return ProbeReport(request_id=request.id, probes=[each.result() for each in probes])


async def _ask(neighbours: Neighbours, node_id: str, probed: NodeProbe) -> None:
    try:
        found = await neighbours.probe(node_id)
    except (NotFound, Unavailable):
        return
    if found.datagram_s is not None:
        probed.datagram_s = found.datagram_s
    if found.stream_s is not None:
        probed.stream_s = found.stream_s


async def _measure(ways: Ways, gossip_address: str, probed: NodeProbe) -> None:
    try:
        host, _ = split_address(gossip_address)
    except InvalidInput:
        return
    probed.mtu_bytes = await ways.mtu_to(host)


ENGINE_S = 1.0
"""The timeout for looking up a container's pid."""


@dataclass(frozen=True, slots=True)
class Trials:
    """Runs all local connectivity checks concurrently."""

    asking: Asking
    runtime: Runtime
    routes: Routes
    names: Names | None
    networks: Mapping[str, Network]
    host: str
    """The address that published ports listen on."""

    async def run(self, request: ProbeRequest, own_id: str) -> NodeProbe:
        """Run the checks and return one `PortProbe` for each."""
        trials, untried = trials_of(self._traffic(request))
        ends = {trial.end for trial in trials if trial.end is not None}
        async with TaskGroup() as group:
            pids = {end: group.create_task(self._pid(end)) for end in sorted(ends)}
        async with TaskGroup() as group:
            tried = [
                group.create_task(self._try(one, pids[one.end].result() if one.end else 0))
                for one in trials
            ]
        found = [each.result() for each in tried]
        whys = [one for one in found if isinstance(one, str)]
        ports = [one for one in found if isinstance(one, PortProbe)]
        untried += dict.fromkeys(whys)
        return NodeProbe(from_id=own_id, to_id=own_id, ports=ports, untried=untried)

    def _traffic(self, request: ProbeRequest) -> Traffic:
        published, guards = self.routes.open_ports, list(self.routes.guards.values())
        if self.names is None or self.names.book is None:
            return Traffic(published=published, host=self.host)
        return Traffic(
            self.names.book,
            self.names.tasks,
            self.networks,
            unnamed=self.names.faults,
            published=published,
            host=self.host,
            guards=guards,
            limited_ids=request.limited_ids,
        )

    async def _pid(self, end: End) -> int:
        """Return the pid of a process in the task's network namespace, or 0 if there is none."""
        try:
            async with asyncio.timeout(ENGINE_S):
                pod = await self.runtime.inspect_pod(end.task_id)
                alone = None if pod else await self.runtime.inspect(end.task_id)
        except (SwarmPyError, TimeoutError):
            return 0
        return max((one.pid for one in (*pod.values(), alone) if one is not None), default=0)

    async def _try(self, trial: Trial, pid: int) -> PortProbe | str:
        """Return the check's result, or the reason why it could not run."""
        if trial.end is not None and not pid:
            return f"the engine reports no running container at {trial.end.address}"
        place = Place(trial.end.address if trial.end else trial.host, pid)
        address = join_address(trial.host, trial.port)
        tried = PortProbe(address=address, purpose=trial.purpose, about=trial.about)
        loop = asyncio.get_running_loop()
        began = loop.time()
        try:
            if trial.purpose == NAMES:
                tried.error = await self._look_up(trial, place)
            else:
                tried.error = await self.asking.call(place, trial.host, trial.port)
        except Unavailable as error:
            return error.message
        if trial.purpose == VIRTUAL and tried.error == REFUSED:
            tried.error = ""  # a task refused the connection, so the VIP works
        if not tried.error:
            tried.stream_s = loop.time() - began
        return tried

    async def _look_up(self, trial: Trial, place: Place) -> str:
        """Return "" if the DNS server returns an expected address, otherwise an error message."""
        try:
            said = await self.asking.look_up(place, trial.host, trial.port, trial.name)
        except NotFound as error:
            return error.message
        if trial.means and said.isdisjoint(trial.means):
            return f"{trial.name} resolves to {_listed(said)}, expected {_listed(trial.means)}"
        return ""


def _listed(addresses: frozenset[str]) -> str:
    return ", ".join(sorted(addresses)) or "nothing"
