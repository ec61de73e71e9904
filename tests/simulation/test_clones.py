"""A second host with a copy of a worker's disk, in the simulated swarm."""

import random
from copy import deepcopy

import pytest

from swarmpy.core.model.standby import is_fenced
from swarmpy.errors import Unavailable
from swarmpy.manager.health.snapshot import Snapshot
from swarmpy.manager.health.summary import health_of
from swarmpy.pb import dispatcher_pb2
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.simulation.test_anonymous_volumes import deploy
from tests.simulation.test_auto_failover import (
    DELAY_S,
    MANAGERS,
    cut,
    simulate_auto,
    writers,
    writing_nodes,
)
from tests.simulation.test_offline_restart import simulate
from tests.support.fakes.network.memory_transport import MemoryTransport
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.machine import API_PORT
from tests.support.simulator.swarm.simulated_host import SimulatedHost
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow

COPY = "copy"


def clone(swarm, node, *, has_own_address=True):
    """Return a host, switched off, with a copy of a node's state directory."""
    original, copy = swarm.hosts[node], SimulatedHost(swarm.world, COPY, node)
    copy.disk._dirs, copy.disk._files = deepcopy((original.disk._dirs, original.disk._files))
    if not has_own_address:
        copy.address, copy.missing_addresses = node, [node]
    swarm.hosts[COPY] = copy
    return copy


def agents(swarm, node):
    hosts = (host for host in swarm.hosts.values() if host.node_id == node and host.daemon)
    return {host.name: host.daemon.running_agent for host in hosts if host.daemon.running_agent}


def connected(swarm, node):
    return [name for name, agent in agents(swarm, node).items() if agent.session_state.is_connected]


def holders(swarm, node):
    """Return the node's hosts whose lease has not ended."""
    return [
        name
        for name, agent in agents(swarm, node).items()
        if agent._leases is not None and agent._leases._node is not None
        for lease in agent._leases._node.source.leases.values()
        if (lease.until_s or 0) > swarm.hosts[name].clock.monotonic()
    ]


def problems(swarm):
    now_ms = int(swarm.hosts["m1"].clock.now() * 1000)
    health = health_of(Snapshot(swarm.newest_view(), frozenset(), frozenset(), now_ms))
    return {problem.reason: problem for problem in health.problems}


async def watch(swarm, node, seconds, hosts):
    """Require that only these hosts have the node's session or its lease."""
    for _ in range(2 * seconds):
        await swarm.run_for(0.5)
        assert {*connected(swarm, node), *holders(swarm, node)} <= hosts


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(4))
def test_the_original_keeps_its_session_and_lease_through_restarts_and_elections(seed):
    async def scenario(scene):
        swarm, rng, before = scene.swarm, random.Random(seed), writers(scene)
        node = scene.standby if seed % 4 == 3 else scene.source
        clone(swarm, node, has_own_address=bool(seed % 2)).boot()
        await watch(swarm, node, 15, {node})
        for step in rng.choices(("election", "leader", "original", "clone"), k=4):
            await scene.until(swarm.leader)
            name = {"original": node, "clone": COPY}.get(step, swarm.leader().name)
            if step == "election":
                await swarm.leader().daemon.raft.transfer_leadership()
            else:
                await (swarm.stop_for_restart if step == "original" else swarm.crash)(name)
                await watch(swarm, node, 1, {node})
                swarm.restart(name)
            await watch(swarm, node, rng.choice((2, 5)), {node})
        await watch(swarm, node, 15, {node})
        assert (connected(swarm, node), holders(swarm, scene.source)) == ([node], [scene.source])
        assert writers(scene) == before
        assert is_fenced(scene.row)
        assert set(problems(swarm)) == {"DuplicateNode"}
        await swarm.crash(COPY)
        await scene.until(lambda: not problems(swarm))

    simulate_auto(scenario, seed=seed)


def test_an_admitted_clone_gets_no_lease_while_the_standby_renews_that_of_the_original():
    async def scenario(scene):
        swarm, node = scene.swarm, scene.source
        cut(scene, node, MANAGERS)
        clone(swarm, node).boot()
        await scene.until(lambda: COPY in connected(swarm, node))
        for _ in range(DELAY_S + 10):
            await swarm.run_for(1)
            assert holders(swarm, node) == writing_nodes(scene) == [node]
        assert "may still hold a lease" in scene.row.standby.lease.error

    simulate_auto(scenario)


def test_a_source_that_returns_at_another_address_hands_over_without_loss():
    async def scenario(scene):
        swarm, node, standby = scene.swarm, scene.source, scene.standby
        await swarm.crash(node)
        swarm.hosts[node].address = "elsewhere"
        swarm.restart(node)
        await scene.until(lambda: writers(scene))
        assert (writing_nodes(scene), scene.journals[0].lost_records) == ([standby], 0)

    simulate_auto(scenario)


def test_every_call_of_a_refused_host_is_refused():
    async def scenario(swarm):
        copy = clone(swarm, "w1")
        copy.boot()
        await swarm.run_for(1)
        channel = MemoryTransport(swarm.network, COPY, copy.identity).channel(f"m1:{API_PORT}")
        for method in dispatcher_pb2.DESCRIPTOR.services_by_name["Dispatcher"].methods[1:]:
            call = channel.stream_stream(f"/swarmpy.v1.Dispatcher/{method.name}")(iter([b""]))
            with pytest.raises(Unavailable, match="running at w1"), convert_grpc_errors():
                await call.read()

    simulate(scenario)


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(1, 9))
def test_a_replica_does_not_start_empty_on_a_node_that_returns_without_its_volume(seed):
    async def main(_rng):
        async with Swarm(seed, managers=1, workers=2) as swarm:
            await deploy(swarm, 1)
            copy = clone(swarm, "w1")
            await swarm.crash("w1")
            await swarm.run_for(10)
            copy.boot()
            await swarm.run_for(10)
            assert not copy.running()
            assert "VolumeMissing" in problems(swarm)

    run(main, seed)


def test_the_remedy_leads_back_to_the_data_of_a_refused_original():
    async def scenario(swarm):
        view, runtime = await deploy(swarm, 1)
        [task] = view.tasks
        runtime.files_at(task.id, "/data")["row"] = b"1"
        copy = clone(swarm, "w1")
        await swarm.crash("w1")
        copy.boot()
        await swarm.run_for(30)
        swarm.restart("w1")
        await swarm.run_for(40)
        found = problems(swarm)
        assert "run swarmpy restart on w1" in found.pop("DuplicateNode").remedy
        assert set(found) == {"VolumeMissing", "TasksPending"}
        for problem in found.values():
            assert "resolve DuplicateNode" in problem.cause + problem.remedy
            assert "volume rm" not in problem.cause + problem.remedy
        await swarm.crash(COPY)
        await swarm.stop_for_restart("w1")
        swarm.restart("w1")
        await swarm.until(lambda: runtime.running() and not problems(swarm), 60, "it is healthy")
        assert [runtime.files_at(key, "/data") for key in runtime.running()] == [{"row": b"1"}]

    simulate(scenario)
