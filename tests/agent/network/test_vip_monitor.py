"""A node reports a VIP only if it keeps failing while its tasks answer at their own addresses."""

import asyncio
import itertools

import pytest

from swarmpy.agent.network.dns import DnsSync
from swarmpy.agent.network.path_monitor import FAILING_MAX, INTERVAL_S
from swarmpy.agent.network.vip_monitor import VIPS_PER_ROUND, VipMonitor
from swarmpy.core.dns.zone import Zone
from swarmpy.core.network.ports import NO_ANSWER, REFUSED
from swarmpy.core.status.node import node_problems
from swarmpy.errors import Unavailable
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL
from swarmpy.pb.objects_pb2 import Network, Node
from swarmpy.pb.types_pb2 import PROTOCOL_UDP, TASK_STATE_RUNNING, GossipKeyRing
from tests.core.dns.sample_zone import service, task
from tests.support.fakes import virtual_loop
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.name_server import FakeNameServer
from tests.support.fakes.neighbours import FakeGossip, FakeNeighbours

VIP, FIRST, SECOND = "10.1.0.200", "10.1.0.11", "10.1.0.12"
NETWORKS = {"front": Network(id="front", subnet="10.1.0.0/24")}
EXITED = "the container has exited"


def web(*node_ids, vip=200):
    """Return a service with a ready task on each of these nodes."""
    result = service(f"web{vip}", "", {"front": vip}, range(11, 11 + len(node_ids)))
    for member, node_id in zip(result.members, node_ids, strict=True):
        member.node_id = node_id
    return result


class Swarm:
    """Node n1 with one container, and its peers. It is also n1's prober."""

    def __init__(self, names):
        clock = VirtualClock(asyncio.get_running_loop())
        gossip = FakeGossip(clock)
        members = [FakeNeighbours(gossip, name, f"{name}:7947") for name in names]
        for member in members:
            member.set_keys(GossipKeyRing(keys=[{}]))
        self.results = {}
        self.probes = []
        self.dns = DnsSync(FakeNameServer(), "n1", "10.0.0.1", NETWORKS)
        self.dns.pid_of = lambda _task_id: 1
        self.dns.tasks = [task(77)]
        self.dns.tasks[0].status.state = TASK_STATE_RUNNING
        self.monitor = VipMonitor("n1", self, members[0], self.dns, NETWORKS, {}, clock)

    def assign(self, *services):
        self.dns.zone = Zone(services, self.dns.tasks)

    def answer(self, host, *results):
        self.results[host] = itertools.cycle(results)

    async def send_syn(self, _origin, host, port):
        self.probes.append((host, port))
        result = next(self.results[host]) if host in self.results else ""
        if result == EXITED:
            raise Unavailable(result)
        return result

    async def faults_after(self, rounds):
        await asyncio.sleep(rounds * INTERVAL_S)
        return list(self.monitor.faults())


def simulate(script, names=("n1", "n2")):
    async def main(_rng):
        swarm = Swarm(names)
        async with asyncio.TaskGroup() as group:
            running = group.create_task(swarm.monitor.run())
            await asyncio.sleep(INTERVAL_S / 2)
            await script(swarm)
            running.cancel()

    virtual_loop.run(main, 0)


@pytest.mark.parametrize(
    ("vip", "local", "remote", "is_reported"),
    [
        pytest.param([""], "", "", False, id="healthy"),
        pytest.param([REFUSED], REFUSED, REFUSED, False, id="closed port"),
        pytest.param([NO_ANSWER], NO_ANSWER, NO_ANSWER, False, id="network policy"),
        pytest.param([NO_ANSWER], NO_ANSWER, "", False, id="policy for one task"),
        pytest.param(["", NO_ANSWER], "", NO_ANSWER, False, id="broken path or stopped task"),
        pytest.param([EXITED], "", "", False, id="no source"),
        pytest.param([NO_ANSWER], REFUSED, REFUSED, True, id="dropped"),
        pytest.param([REFUSED], "", "", True, id="rejected"),
        pytest.param(["", NO_ANSWER], "", "", True, id="only the local task is reached"),
    ],
)
def test_a_failure_counts_only_if_no_task_explains_it(vip, local, remote, is_reported):
    async def script(swarm):
        swarm.assign(web("n1", "n2"))
        swarm.answer(VIP, *vip)
        swarm.answer(FIRST, local)
        swarm.answer(SECOND, remote)
        assert bool(await swarm.faults_after(5)) == is_reported

    simulate(script)


def test_a_lasting_failure_is_critical_until_the_vip_works_or_has_no_task():
    async def script(swarm):
        swarm.assign(web("n2"))
        swarm.answer(VIP, NO_ANSWER)
        assert not await swarm.faults_after(3)
        status = {"state": "NODE_STATE_READY", "faults": await swarm.faults_after(1)}
        [problem] = node_problems(Node(status=status))
        assert (problem.reason, problem.severity) == ("VirtualIpUnreachable", SEVERITY_CRITICAL)
        assert VIP in problem.cause
        swarm.answer(VIP, "")
        assert not await swarm.faults_after(2)
        swarm.answer(VIP, NO_ANSWER)
        assert await swarm.faults_after(4)
        swarm.assign(web())
        assert not await swarm.faults_after(1)

    simulate(script)


def test_a_load_balancer_is_compared_with_the_targets_of_its_tcp_port():
    async def script(swarm):
        balancer = web("n2", "n2")
        task_id = balancer.members[0].task_id
        balancer.balancer.ports.add(port=80, targets={task_id: 8080})
        balancer.balancer.ports.add(port=80, targets={task_id: 53}, protocol=PROTOCOL_UDP)
        swarm.assign(balancer)
        swarm.answer(VIP, NO_ANSWER)
        await swarm.faults_after(1)
        assert swarm.probes == [(VIP, 80), (FIRST, 8080)]

    simulate(script)


def test_every_vip_is_covered_with_a_constant_number_of_probes():
    async def script(swarm):
        count = 10 * VIPS_PER_ROUND
        swarm.assign(*(web("n2", vip=100 + number) for number in range(count)))
        await swarm.faults_after(10)
        assert len(swarm.probes) == len(set(swarm.probes)) == count
        for vip, _ in swarm.probes:
            swarm.answer(vip, NO_ANSWER)
        [fault] = await swarm.faults_after(6)
        assert fault.cause.count("10.1.0.") == FAILING_MAX
        assert await swarm.faults_after(15) == [fault]

    simulate(script)


@pytest.mark.parametrize(("names", "task_node"), [(["n1"], "n2"), (["n1", "n2"], "n1")])
def test_nothing_is_probed_without_a_peer_or_a_remote_task(names, task_node):
    async def script(swarm):
        swarm.assign(web(task_node))
        await swarm.faults_after(10)
        assert swarm.probes == []

    simulate(script, names)
