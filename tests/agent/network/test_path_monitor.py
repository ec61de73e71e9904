"""A node probes a constant number of paths, and reports only failures that last."""

import asyncio

from swarmpy.agent.network.path_monitor import (
    FAILING_MAX,
    INTERVAL_S,
    PEERS_PER_ROUND,
    PathMonitor,
)
from swarmpy.agent.network.routes import RouteSync
from swarmpy.core.network.ports import GOSSIP, NO_ANSWER, TOO_LARGE, TUNNEL
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.types_pb2 import GossipKeyRing
from tests.support.fakes import virtual_loop
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.data_plane import FakeDataPlane
from tests.support.fakes.neighbours import FakeGossip, FakeNeighbours


class Swarm:
    """Node n0 and its peers, each with a task. It is also n0's prober. n1 is the leader."""

    def __init__(self, size):
        clock = VirtualClock(asyncio.get_running_loop())
        self.names = [f"n{number}" for number in range(size)]
        self.errors, self.probes, self.gossip = {}, [], FakeGossip(clock)
        self.leader = "n1:2378" if size > 1 else "n0:2378"
        members = [FakeNeighbours(self.gossip, name, f"{name}:7947") for name in self.names]
        for name, member in zip(self.names, members, strict=True):
            member.set_keys(GossipKeyRing(keys=[{}]))
            member.describe(api_address=f"{name}:2378", term=1, leader_id="n1")
        routes = RouteSync(FakeDataPlane())
        backends = [{"node_id": name, "host": name} for name in self.names]
        routes.balancers["web"] = ServiceEndpoints(frontends=[{"backends": backends}])
        self.monitor = PathMonitor("n0", self, members[0], routes, {}, clock, lambda: self.leader)

    async def try_path(self, _traffic, addresses):
        self.probes.append(addresses)
        return {address: self.errors.get(address, "") for address in addresses}

    async def faults_after(self, rounds):
        await asyncio.sleep(rounds * INTERVAL_S)
        return [(one.peer, one.purpose, one.cause) for one in self.monitor.faults()]


def simulate(size, script):
    async def main(_rng):
        swarm = Swarm(size)
        async with asyncio.TaskGroup() as group:
            running = group.create_task(swarm.monitor.run())
            await asyncio.sleep(INTERVAL_S / 2)
            await script(swarm)
            running.cancel()

    virtual_loop.run(main, 0)


def test_only_a_lasting_change_is_reported():
    async def script(swarm):
        fault = [("n2", TUNNEL, NO_ANSWER)]
        for error, rounds, expected in [
            (NO_ANSWER, 3, []),
            ("", 1, []),
            (NO_ANSWER, 3, []),
            (NO_ANSWER, 1, fault),
            (TOO_LARGE, 1, fault),
            ("", 1, fault),
            (NO_ANSWER, 1, fault),
            ("", 2, []),
        ]:
            swarm.errors["n2"] = error
            assert await swarm.faults_after(rounds) == expected

    simulate(3, script)


def test_every_peer_is_covered_with_a_constant_number_of_probes():
    async def script(swarm):
        await swarm.faults_after(25)
        assert set().union(*swarm.probes) == set(swarm.names[1:])
        assert set(map(len, swarm.probes)) == {PEERS_PER_ROUND}
        swarm.errors = dict.fromkeys(swarm.names, NO_ANSWER)
        first = await swarm.faults_after(6)
        assert len(first) == FAILING_MAX
        assert await swarm.faults_after(30) == first
        assert max(map(len, swarm.probes)) <= PEERS_PER_ROUND + FAILING_MAX

    simulate(101, script)


def test_a_single_node_sends_no_probe():
    async def script(swarm):
        assert (await swarm.faults_after(10), swarm.probes) == ([], [])

    simulate(1, script)


def test_a_dead_member_is_reported_only_while_the_node_has_a_session_with_it():
    async def script(swarm):
        for name in ("n1", "n2"):
            swarm.gossip.kill(name)
            swarm.errors[name] = NO_ANSWER
        assert await swarm.faults_after(4) == [("n1:2378", GOSSIP, NO_ANSWER)]
        swarm.leader = ""
        assert await swarm.faults_after(0) == []

    simulate(3, script)
