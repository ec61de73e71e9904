"""How tasks end: with their grace period, and as complete only when they chose to."""

from dataclasses import replace

import pytest

from swarmpy.agent.tasks.stopping import UNKNOWN_GRACE_S, stop_task
from swarmpy.interfaces import Dependencies
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_NEVER,
    CONTAINER_RESTART_ON_FAILURE,
)
from swarmpy.pb.types_pb2 import TASK_STATE_FAILED, TASK_STATE_RUNNING
from tests.agent.bed import on_one_machine, task
from tests.agent.test_pods import begin, container, of, pod

NOTHING = Dependencies({}, {}, {})


async def seconds_until_stopped(bed, task_id):
    began = bed.clock.monotonic()
    await bed.until(lambda: task_id not in bed.runtime.running())
    return bed.clock.monotonic() - began


@on_one_machine
async def test_orphans_get_their_own_grace_periods_concurrently(bed):
    for task_id in ("a", "b"):
        orphan = task(task_id, stop_s="25")
        orphan.spec.containers[0].stop_grace_s = 30
        await bed.runtime.prepare(orphan, NOTHING)
        await bed.runtime.start(task_id)
    await bed.start_manager()
    bed.start_agent()
    assert 25 <= await seconds_until_stopped(bed, "a") < 27
    assert await seconds_until_stopped(bed, "b") < 1


@on_one_machine
async def test_an_orphaned_pod_is_not_killed_because_one_container_has_exited(bed):
    await bed.runtime.prepare(pod(container("done"), container("db", stop_s="5")), NOTHING)
    await bed.runtime.start("t1", "db")
    await bed.start_manager()
    bed.start_agent()
    assert 5 <= await seconds_until_stopped(bed, "t1") < 7


@pytest.mark.parametrize(("has_spec", "expected_s"), [(True, 30), (False, UNKNOWN_GRACE_S)])
def test_a_container_that_does_not_record_its_grace_period(has_spec, expected_s):
    async def scenario(bed):
        stubborn = task(stop_s="1000")
        stubborn.spec.containers[0].stop_grace_s = 30
        await bed.runtime.prepare(stubborn, NOTHING)
        found = replace(await bed.runtime.start("t1"), stop_grace_s=0.0)
        began = bed.clock.monotonic()
        await stop_task(bed.runtime, bed.clock, "", [found], stubborn.spec if has_spec else None)
        assert bed.clock.monotonic() - began == pytest.approx(expected_s)

    on_one_machine(scenario)()


@on_one_machine
async def test_an_interrupted_task_has_failed_despite_exit_code_0(bed):
    await begin(bed, task())
    await bed.until_state("t1", TASK_STATE_RUNNING)
    bed.runtime.interrupt("t1")
    await bed.until_state("t1", TASK_STATE_FAILED)
    status = bed.manager.statuses["t1"]
    assert (status.exit_code, status.error) == (0, "it was stopped from outside the swarm")


@on_one_machine
async def test_an_interrupted_container_of_a_pod_is_restarted_on_failure(bed):
    await begin(bed, pod(container("main"), restart=CONTAINER_RESTART_ON_FAILURE))
    await bed.until_state("t1", TASK_STATE_RUNNING)
    bed.runtime.interrupt("t1", "main")
    await bed.until(lambda: of(bed, "main").restarts == 1 and of(bed, "main").ready)
    assert bed.manager.state("t1") == TASK_STATE_RUNNING


@on_one_machine
async def test_an_interrupted_init_container_does_not_count_as_done(bed):
    inits = (container("migrate"),)
    await begin(bed, pod(container("main"), inits=inits, restart=CONTAINER_RESTART_NEVER))
    await bed.until(lambda: of(bed, "migrate").run_id)
    bed.runtime.interrupt("t1", "migrate")
    await bed.until_state("t1", TASK_STATE_FAILED)
    assert not bed.runtime.starts["t1/main"]
