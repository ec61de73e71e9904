"""The simulation's invariant that a slot's data has one writer on a node."""

import pytest

from swarmpy.agent.storage.start_gate import StartGate
from swarmpy.pb.control_pb2 import CreateServiceRequest, RemoveServiceRequest, UpdateServiceRequest
from swarmpy.pb.types_pb2 import UPDATE_ORDER_START_FIRST
from tests.simulation.test_scenarios import run_scenario, running, until_running
from tests.support.simulator.story import Broken
from tests.support.simulator.swarm.workload_specs import spec_of


def database(image="demo:1"):
    spec = spec_of("svc-1", (1, image))
    spec.task.placement.constraints.append("node.hostname == w2")
    return spec


async def deploy(swarm, spec):
    await swarm.client().CreateService(CreateServiceRequest(spec=spec), timeout=15)
    await until_running(swarm, 1, within_s=10)
    return set(running(swarm))


async def until_replaced(swarm, old):
    await swarm.until(lambda: running(swarm) and not old & set(running(swarm)), 60, "replaced")


async def outage(swarm):
    old = await deploy(swarm, database())
    for manager in swarm.world.managers:
        swarm.partition("w2", manager)
    await swarm.run_for(30)
    swarm.heal()
    await until_replaced(swarm, old)


async def daemon_restart(swarm):
    old = await deploy(swarm, database())
    await swarm.stop("w2")
    await swarm.run_for(30)
    swarm.restart("w2")
    await until_replaced(swarm, old)


async def service_recreated(swarm):
    old = await deploy(swarm, database())
    await swarm.stop("w2")
    await swarm.client().RemoveService(RemoveServiceRequest(service="svc-1"), timeout=15)
    await swarm.run_for(30)
    await deploy(swarm, database())
    swarm.restart("w2")
    await until_replaced(swarm, old)


FAULTS = [outage, daemon_restart, service_recreated]


@pytest.mark.sample(1)
@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS)
def test_the_replacement_waits_for_its_predecessor(fault):
    run_scenario(fault)


@pytest.mark.sample(1)
@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS)
def test_the_invariant_fails_if_agents_do_not_wait(fault, monkeypatch):
    async def never_wait(*_arguments):
        return ""

    monkeypatch.setattr(StartGate, "wait_reason", never_wait)
    with pytest.raises(Broken, match="of the same slot of svc-1 still used /srv/svc-1"):
        run_scenario(fault)


def test_a_start_first_update_overlaps_on_one_node():
    async def scenario(swarm):
        first, second = database(), database("demo:2")
        first.update.order = second.update.order = UPDATE_ORDER_START_FIRST
        old = await deploy(swarm, first)
        request = UpdateServiceRequest(service="svc-1", spec=second)
        await swarm.client().UpdateService(request, timeout=15)
        await until_running(swarm, 2, within_s=5)
        await until_replaced(swarm, old)

    run_scenario(scenario)
