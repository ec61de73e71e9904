"""Probes the paths that this node's traffic takes to other nodes, and reports lasting failures.

Each round covers the next few peers and the paths that have failed, so a large swarm needs no more
probes than a small one. core/network/paths/broken.py decides which reports are problems.
"""

from bisect import bisect_right
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from swarmpy.agent.network.gossip_sync import DOWN_STATES
from swarmpy.agent.network.routes import RouteSync
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.network.paths.broken import PATH_BROKEN
from swarmpy.core.network.paths.in_use import Path, paths_in_use
from swarmpy.core.network.ports import GOSSIP, NO_ANSWER
from swarmpy.interfaces import Clock, GossipMembership, PathProber
from swarmpy.pb.dispatcher_pb2 import PortProbe
from swarmpy.pb.objects_pb2 import Network, NodeFault

INTERVAL_S: Final = 4.0
PEERS_PER_ROUND: Final = 4
FAILING_MAX: Final = 8
"""The number of failing paths that are followed. The peers report the others."""
ROUNDS_TO_FAIL, ROUNDS_TO_RECOVER = 4, 2


@dataclass(slots=True)
class ProbeHistory:
    """The latest probe results of a path that has failed; "" is a success."""

    results: list[str] = field(default_factory=list)
    lasting_error: str = ""

    def add(self, error: str) -> bool:
        """Record a result, and return whether the path still needs to be followed."""
        self.results = last = [*self.results, error][-ROUNDS_TO_FAIL:]
        is_lasting = len(last) == ROUNDS_TO_FAIL and all(last)
        if is_lasting and (not self.lasting_error or len(set(last)) == 1):
            self.lasting_error = error
        if not any(last[-ROUNDS_TO_RECOVER:]):
            self.lasting_error = ""
        return any(last[-ROUNDS_TO_RECOVER:])


@dataclass(slots=True)
class PathMonitor:
    node_id: str
    prober: PathProber
    membership: GossipMembership
    routes: RouteSync
    networks: Mapping[str, Network]
    clock: Clock
    leader: Callable[[], str]
    """Returns the API address of the manager that has accepted this node's session, or ""."""
    _failing: dict[Path, ProbeHistory] = field(default_factory=dict)
    _gossip: dict[str, ProbeHistory] = field(default_factory=dict)
    """By the leader's address."""
    _paths: Mapping[str, set[Path]] = field(default_factory=dict)
    _paths_version: object = None

    def faults(self) -> Iterator[NodeFault]:
        """Yield the lasting failures."""
        found = [(x.peer_id, x.traffic.purpose, one) for x, one in self._failing.items()]
        found += [(x, GOSSIP, one) for x, one in self._gossip.items() if x == self.leader()]
        for peer, purpose, error in sorted({(a, b, one.lasting_error) for a, b, one in found}):
            if error:
                yield NodeFault(reason=PATH_BROKEN, peer=peer, purpose=purpose, cause=error)

    async def run(self) -> None:
        """Probe until cancelled. Nodes start at their own id, so that they cover all peers."""
        last_id, next_s = self.node_id, self.clock.monotonic() + INTERVAL_S
        while True:
            await self.clock.sleep(max(0.0, next_s - self.clock.monotonic()))
            next_s = self.clock.monotonic() + INTERVAL_S
            self._check_gossip()
            paths = self._live_paths()
            ring = sorted(paths)
            start = bisect_right(ring, last_id)
            due = {path for path in self._failing if path in paths.get(path.peer_id, ())}
            for last_id in (ring[start:] + ring[:start])[:PEERS_PER_ROUND]:
                due |= paths[last_id]
            results = await self._probe(due)
            self._failing = {path: one for path, one in self._failing.items() if path in results}
            for path, error in results.items():
                failure = self._failing.pop(path, ProbeHistory())
                if failure.add(error) and len(self._failing) < FAILING_MAX:
                    self._failing[path] = failure

    async def failing_ports(self) -> dict[tuple[str, str], PortProbe]:
        """Probe all paths once, for `net doctor`. Return the failures by peer id and purpose."""
        results = await self._probe(set[Path]().union(*self._live_paths().values()))
        return {
            (peer_id, traffic.purpose): PortProbe(address=host, purpose=traffic.purpose, error=why)
            for (peer_id, traffic, host), why in results.items()
            if why
        }

    def _check_gossip(self) -> None:
        """The session proves that the leader is up, so gossip has to list it as a live member."""
        leader, members = self.leader(), self.membership.picture.members.values()
        live = (one.member.api_address for one in members if one.state not in DOWN_STATES)
        failure = self._gossip.get(leader, ProbeHistory())
        is_failing = leader and members and failure.add("" if leader in live else NO_ANSWER)
        self._gossip = {leader: failure} if is_failing else {}

    def _live_paths(self) -> dict[str, set[Path]]:
        snapshot, services = self.membership.picture, tuple(self.routes.balancers.values())
        version = services, tuple(self.networks), snapshot.table_hash, len(snapshot.endpoints)
        if version != self._paths_version:
            endpoints, self._paths_version = snapshot.endpoints.values(), version
            self._paths = paths_in_use(self.node_id, services, self.networks, endpoints)
        down = {key for key, one in snapshot.members.items() if one.state in DOWN_STATES}
        return {key: paths for key, paths in self._paths.items() if key not in down}

    async def _probe(self, paths: Collection[Path]) -> dict[Path, str]:
        """Return the error or "" of each path that can be probed."""
        async with TaskGroup() as group:
            jobs = {
                kind: group.create_task(
                    self.prober.try_path(kind, {x.address for x in paths if x.traffic is kind})
                )
                for kind in sorted({path.traffic for path in paths})
            }
        results = {path: jobs[path.traffic].result().get(path.address) for path in sorted(paths)}
        return {path: error for path, error in results.items() if error is not None}
