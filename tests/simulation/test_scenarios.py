import asyncio
import random
from collections.abc import Awaitable, Callable

import pytest

from swarmpy.errors import NoLeader, OutcomeUnknown, StorageFull, Unavailable
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    ListServicesRequest,
    RemoveServiceRequest,
    ScaleServiceRequest,
)
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.support.conformance.transport import raised_by
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.settled import unsettled
from tests.support.simulator.swarm.simulation import Swarm
from tests.support.simulator.swarm.workload_specs import spec_of

pytestmark = pytest.mark.slow

PORT = 8001
"""The published port of svc-1; see tests/support/simulator/swarm/workload_specs.py."""


def run_scenario(scenario: Callable[[Swarm], Awaitable[None]], seed: int = 1) -> None:
    """Run a scenario on 3 managers and 5 workers, then assert that the swarm converges."""

    async def main(_rng: random.Random) -> None:
        async with Swarm(seed) as swarm:
            await scenario(swarm)
            await swarm.run_for(60)
            assert unsettled(swarm) == []

    run(main, seed)


async def create(swarm: Swarm, replicas: int, name: str = "svc-1") -> None:
    request = CreateServiceRequest(spec=spec_of(name, (replicas, "demo:1")))
    with convert_grpc_errors():
        await swarm.client().CreateService(request, timeout=15)


def running(swarm: Swarm) -> dict[str, str]:
    """Return task id -> node for every running container."""
    return {task: node for node, tasks in swarm.running_on().items() for task in tasks}


async def until_running(swarm: Swarm, count: int, within_s: float) -> None:
    await swarm.until(lambda: len(running(swarm)) == count, within_s, f"{count} tasks run")


def leader_of(swarm: Swarm) -> str:
    leader = swarm.leader()
    assert leader is not None
    return leader.name


def now() -> float:
    return asyncio.get_running_loop().time()


def test_a_service_starts_within_a_second_and_is_reachable_on_every_node() -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm, 3)
        await until_running(swarm, 3, within_s=1)
        await swarm.run_for(1)
        for host in swarm.hosts.values():
            assert len(host.data_plane.reachable(PORT)) == 3

    run_scenario(scenario)


def test_scaling_down_and_removing_stop_the_extra_tasks() -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm, 6)
        await until_running(swarm, 6, within_s=2)
        scale = ScaleServiceRequest(service="svc-1", replicas=2)
        await swarm.client().ScaleService(scale, timeout=15)
        await until_running(swarm, 2, within_s=5)
        await swarm.client().RemoveService(RemoveServiceRequest(service="svc-1"), timeout=15)
        await until_running(swarm, 0, within_s=5)

    run_scenario(scenario)


def test_a_worker_that_loses_power_is_replaced_within_20_s() -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm, 6)
        await until_running(swarm, 6, within_s=2)
        victim = next(node for node in running(swarm).values() if node.startswith("w"))
        await swarm.crash(victim)
        assert len(running(swarm)) < 6
        await until_running(swarm, 6, within_s=20)
        swarm.restart(victim)

    run_scenario(scenario)


def test_a_leader_crash_blocks_writes_for_under_5_s_and_does_not_affect_other_nodes() -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm, 6)
        await until_running(swarm, 6, within_s=2)
        old = leader_of(swarm)
        elsewhere = {task: node for task, node in running(swarm).items() if node != old}
        crashed_s = now()
        await swarm.crash(old)
        await create(swarm, 1, name="svc-2")
        assert now() - crashed_s < 5
        await swarm.run_for(60)
        assert elsewhere.items() <= running(swarm).items()
        swarm.restart(old)

    run_scenario(scenario)


def test_a_daemon_that_restarts_finds_its_containers_running() -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm, 6)
        await until_running(swarm, 6, within_s=2)
        before = running(swarm)
        victim = next(node for node in before.values() if node.startswith("w"))
        await swarm.stop(victim)
        await swarm.run_for(3)
        swarm.restart(victim)
        await swarm.run_for(30)
        assert running(swarm) == before
        assert set(swarm.hosts[victim].runtime.starts.values()) == {1}

    run_scenario(scenario)


def test_tasks_of_a_dead_leader_are_rescheduled_within_20_s() -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm, 8)
        await until_running(swarm, 8, within_s=2)
        old = leader_of(swarm)
        await swarm.crash(old)
        assert len(running(swarm)) < 8
        await until_running(swarm, 8, within_s=20)
        swarm.restart(old)

    run_scenario(scenario)


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(3))
def test_an_acknowledged_write_survives_a_power_cut_at_that_moment(seed: int) -> None:
    async def scenario(swarm: Swarm) -> None:
        for name in swarm.world.managers:
            swarm.slow_disk(name, 0.4)
        await swarm.run_for(2)
        await create(swarm, 1)
        async with asyncio.TaskGroup() as cuts:
            for name in swarm.world.managers:
                cuts.create_task(swarm.crash(name))
        for name in swarm.world.managers:
            swarm.slow_disk(name, 0.002)
            swarm.restart(name)
        await swarm.run_for(10)
        services = await swarm.client().ListServices(ListServicesRequest(), timeout=15)
        assert [service.spec.name for service in services.services] == ["svc-1"]

    run_scenario(scenario, seed)


def test_a_manager_without_a_quorum_reports_that_there_is_no_leader() -> None:
    async def scenario(swarm: Swarm) -> None:
        for name in swarm.world.managers:
            await swarm.crash(name)
        swarm.restart("m1")
        await swarm.run_for(1)
        with pytest.raises(NoLeader, match="1 of 3 managers are reachable"):
            await create(swarm, 1)
        swarm.restart("m2")
        await create(swarm, 1)
        swarm.restart("m3")

    run_scenario(scenario)


def test_managers_that_all_lose_power_come_back_with_everything() -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm, 6)
        await until_running(swarm, 6, within_s=2)
        on_workers = {task: node for task, node in running(swarm).items() if node[0] == "w"}
        for name in swarm.world.managers:
            await swarm.crash(name)
        await swarm.run_for(30)
        assert on_workers.items() <= running(swarm).items()
        for name in swarm.world.managers:
            swarm.restart(name)
        await swarm.run_for(30)
        services = await swarm.client().ListServices(ListServicesRequest(), timeout=15)
        assert [service.spec.name for service in services.services] == ["svc-1"]
        assert on_workers.items() <= running(swarm).items()

    run_scenario(scenario)


def test_tasks_keep_running_while_no_manager_is_reachable() -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm, 6)
        await until_running(swarm, 6, within_s=2)
        await swarm.run_for(2)
        before = running(swarm)
        routes = [host.data_plane.reachable(PORT) for host in swarm.hosts.values()]
        workers = [name for name in swarm.hosts if name not in swarm.world.managers]
        for a, b in (("m1", "m2"), ("m1", "m3"), ("m2", "m3")):
            swarm.partition(a, b)
        for worker in workers:
            for manager in swarm.world.managers:
                swarm.partition(worker, manager)
        await swarm.run_for(60)
        assert running(swarm) == before
        assert [host.data_plane.reachable(PORT) for host in swarm.hosts.values()] == routes
        swarm.heal()

    run_scenario(scenario)


def test_a_leader_with_a_full_disk_refuses_a_write_and_is_replaced() -> None:
    async def scenario(swarm: Swarm) -> None:
        full = leader_of(swarm)
        swarm.fill_disk(full)
        with pytest.raises(StorageFull, match="disk is full"):
            await create(swarm, 1)
        await swarm.run_for(1)
        assert leader_of(swarm) != full
        await create(swarm, 1)
        swarm.free_disk(full)

    run_scenario(scenario)


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(3))
def test_a_leader_whose_disk_fails_is_replaced_and_recovers(seed: int) -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm, 6)
        await until_running(swarm, 6, within_s=2)
        old = leader_of(swarm)
        swarm.fail_disk(old, fails=True)
        scale = ScaleServiceRequest(service="svc-1", replicas=5)
        assert type(await raised_by(swarm.client(old).ScaleService(scale, timeout=15))) in {
            OutcomeUnknown,
            Unavailable,
        }
        # Simulated managers tick together every 0.25 s, so a vote can split several times.
        await swarm.until(lambda: swarm.leader() is not None, 15, "a new leader")
        assert leader_of(swarm) != old
        swarm.fail_disk(old, fails=False)

    run_scenario(scenario, seed)


def test_clock_skew_does_not_affect_tasks() -> None:
    async def scenario(swarm: Swarm) -> None:
        for node, skew_s in (("m1", -40.0), ("m2", 40.0), ("w1", 25.0), ("w2", -25.0)):
            swarm.skew(node, skew_s)
        await create(swarm, 6)
        await until_running(swarm, 6, within_s=2)
        before = running(swarm)
        await swarm.run_for(60)
        assert running(swarm) == before

    run_scenario(scenario)
