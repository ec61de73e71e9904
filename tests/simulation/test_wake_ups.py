"""Every change wakes the controllers that must act on it.

Faults hide a missed wake-up, because a new leader or a changed node makes the controllers look
again. These swarms have none: they get one random change at a time, and come to rest after each.
"""

import contextlib
import os
import random

import pytest

from swarmpy.core.model.task import is_live, is_running
from swarmpy.errors import InvalidInput, NotFound, WrongState
from swarmpy.manager.controllers import nodes
from swarmpy.manager.controllers.orchestrators import JobController
from swarmpy.pb import control_pb2 as api
from swarmpy.pb import types_pb2 as t
from swarmpy.pb.objects_pb2 import JOB_STATE_FAILED, REVISION_OUTCOME_FAILED
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.support.builders import task_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.settled import false_health, unfinished_work
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow

SEEDS = int(os.environ.get("SWARMPY_SIM_SEEDS", "6"))
CHANGES = 40
NAMES = ("s_a", "s_b", "s_c", "s_d")
BEHAVIOURS = (
    {},
    {},
    {"exit_after_s": "1"},
    {"exit_after_s": "1", "exit_code": "1"},
    {"refuse": "no image"},
    {"stop_s": "2"},
)


def simulate(scenario, seed=1):
    async def main(_rng):
        async with Swarm(seed, managers=1, workers=1) as swarm:
            await scenario(swarm)

    run(main, seed)


async def work_left_at_rest(swarm):
    """Return the work that no controller has begun after half a second without a commit."""
    store, clock = swarm.stores()["m1"], swarm.hosts["m1"].clock
    while True:
        index, left = store.index, list(unfinished_work(store, clock))
        assert not list(false_health(store.view, int(clock.now() * 1000)))
        await swarm.run_for(0.5)
        if store.index == index:
            return left


async def deploy(swarm, *services):
    request = api.DeployStackRequest(spec=StackSpec(name="s", services=services), take_over=True)
    await swarm.client().DeployStack(request, timeout=15)


def spec_of(name, mode, behaviour, **restart):
    spec = ServiceSpec(name=name, task=task_spec(), **mode)
    spec.task.restart.CopyFrom(t.RestartPolicy(**restart))
    spec.task.containers[0].labels.update({f"fake.{k}": v for k, v in behaviour.items()})
    return spec


def random_mode(rng):
    size = rng.randint(1, 3)
    return rng.choice([
        {"replicated": {"replicas": size}},
        {"stateful": {"replicas": size}},
        {"global": {}},
        {"bare": {}},
        {"replicated_job": {"completions": size, "parallelism": 1}},
        {"global_job": {}},
    ])  # fmt: skip


def random_spec(rng, name, mode):
    restart = rng.choice([
        {"condition": t.RESTART_CONDITION_NONE},
        {"condition": t.RESTART_CONDITION_ON_FAILURE, "max_attempts": 1},
        {"condition": t.RESTART_CONDITION_ON_FAILURE, "delay_s": 5},
        {"delay_s": 5},
    ])  # fmt: skip
    spec = spec_of(name, mode, rng.choice(BEHAVIOURS), **restart)
    spec.task.reservations.nano_cpus = rng.choice([0, 0, 1, 3]) * 10**9
    spec.task.priority = rng.choice([0, 0, 1])
    if rng.random() < 0.2:
        spec.task.placement.constraints.append("node.labels.fast == yes")
    if name != NAMES[0] and rng.random() < 0.3:
        earlier = rng.choice(NAMES[: NAMES.index(name)])
        spec.depends_on.add(service=earlier, condition=rng.randint(1, 3))
    if not any(key.endswith("job") for key in mode):
        spec.update.monitor_s = 1
        spec.update.order = rng.choice([t.UPDATE_ORDER_STOP_FIRST, t.UPDATE_ORDER_START_FIRST])
        spec.update.failure_action = rng.choice(
            [t.FAILURE_ACTION_PAUSE, t.FAILURE_ACTION_ROLLBACK, t.FAILURE_ACTION_CONTINUE]
        )
    return spec


def random_node_change(rng):
    taint = t.Taint(key="k", effect=t.TAINT_EFFECT_NO_EXECUTE)
    return rng.choice([
        {"availability": t.AVAILABILITY_DRAIN},
        {"availability": t.AVAILABILITY_PAUSE},
        {"availability": t.AVAILABILITY_ACTIVE, "taints_remove": ["k"]},
        {"availability": t.AVAILABILITY_ACTIVE},
        {"labels_add": {"fast": "yes"}},
        {"labels_remove": ["fast"]},
        {"taints_add": [taint]},
    ])  # fmt: skip


async def random_change(swarm, rng, modes, specs):
    stub, name, node = swarm.client(), rng.choice(NAMES), rng.choice(["m1", "w1"])
    kind = rng.choice(["deploy"] * 4 + ["node"] * 2 + ["remove", "scale", "verb", "task", "kill"])
    if kind in {"deploy", "remove"}:
        changed = {key: spec for key, spec in specs.items() if key != name}
        if kind == "deploy":
            modes[name] = modes[name] if name in specs else random_mode(rng)
            changed[name] = random_spec(rng, name, modes[name])
        await deploy(swarm, *changed.values())
        specs.clear()
        specs.update(changed)
    elif kind == "node":
        await stub.UpdateNode(api.UpdateNodeRequest(node=node, **random_node_change(rng)))
    elif kind == "scale":
        await stub.ScaleService(api.ScaleServiceRequest(service=name, replicas=rng.randint(0, 4)))
    elif kind == "verb":
        verb = rng.choice(["Restart", "Rollback", "Pause", "Resume"]) + "Service"
        await getattr(stub, verb)(getattr(api, f"{verb}Request")(service=name))
    elif kind == "kill":
        swarm.kill_task(node)
    elif live := sorted(task.id for task in swarm.stores()["m1"].view.tasks if is_live(task)):
        await stub.RemoveTask(api.RemoveTaskRequest(task=rng.choice(live)))


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(SEEDS))
def test_no_controller_has_work_left_when_the_swarm_is_at_rest(seed):
    async def scenario(swarm):
        rng, modes, specs, applied = random.Random(seed), {}, {}, 0
        for number in range(CHANGES):
            with contextlib.suppress(InvalidInput, NotFound, WrongState), convert_grpc_errors():
                await random_change(swarm, rng, modes, specs)
                applied += 1
            for _ in range(3):  # tasks exit and stop later
                assert await work_left_at_rest(swarm) == [], f"after change {number}"
                await swarm.run_for(0.7)
        assert applied > CHANGES // 3

    simulate(scenario, seed)


def reserving(name, cpus, priority):
    spec = spec_of(name, {"replicated": {"replicas": 1}}, {})
    spec.task.reservations.nano_cpus, spec.task.priority = cpus * 10**9, priority
    return spec


def test_a_task_preempts_once_the_end_of_another_makes_that_enough():
    async def running(swarm):
        await swarm.run_for(5)
        return {task.service_name for task in swarm.stores()["m1"].view.tasks if is_running(task)}

    async def scenario(swarm):
        # Only one node is free of taints, and it has four CPUs.
        low, equal, large = reserving("s_a", 2, 0), reserving("s_b", 2, 1), reserving("s_c", 4, 1)
        await deploy(swarm, low, equal)
        assert await running(swarm) == {"s_a", "s_b"}
        await deploy(swarm, low, equal, large)
        assert await running(swarm) == {"s_a", "s_b"}
        await swarm.client().ScaleService(api.ScaleServiceRequest(service="s_b", replicas=0))
        assert await running(swarm) == {"s_c"}

    simulate(scenario)


def test_preemption_is_evaluated_less_often_the_more_tasks_there_are(monkeypatch):
    passes, reconcile = [], nodes.reconcile
    monkeypatch.setattr(nodes, "reconcile", lambda *args: passes.append(1) or reconcile(*args))
    monkeypatch.setattr(nodes, "PREEMPTION_DELAY_PER_TASK_S", 1.0)

    async def scenario(swarm):
        await deploy(swarm, reserving("s_a", 0, 0), reserving("s_b", 100, 1))
        await swarm.run_for(10)
        passes.clear()
        for replicas in range(2, 12):
            await swarm.client().ScaleService(
                api.ScaleServiceRequest(service="s_a", replicas=replicas)
            )
            await swarm.run_for(0.5)
        await swarm.run_for(30)
        assert 1 <= len(passes) <= 3

    simulate(scenario)


async def deploy_failing_job(swarm):
    mode, behaviour = {"replicated_job": {"completions": 1}}, BEHAVIOURS[3]
    await deploy(swarm, spec_of("s_a", mode, behaviour, condition=t.RESTART_CONDITION_NONE))
    await swarm.run_for(3)


def test_a_job_that_is_not_retried_fails_at_once():
    async def scenario(swarm):
        await deploy_failing_job(swarm)
        view = swarm.stores()["m1"].view
        assert [row.job.state for row in view.services] == [JOB_STATE_FAILED]
        assert [row.outcome for row in view.stack_revisions] == [REVISION_OUTCOME_FAILED]

    simulate(scenario)


def test_the_check_finds_a_controller_that_is_not_woken(monkeypatch):
    monkeypatch.setattr(JobController, "is_affected_by", lambda *_: False)

    async def scenario(swarm):
        await deploy_failing_job(swarm)
        [left] = await work_left_at_rest(swarm)
        assert left.startswith("JobController has work left")

    simulate(scenario)
