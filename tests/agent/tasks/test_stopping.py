"""How tasks end: with their grace period, and as complete only when they chose to."""

from dataclasses import replace

import pytest

from swarmpy.agent.tasks.stopping import UNKNOWN_GRACE_S, stop_task
from swarmpy.core.container.messages import SIGNALED
from swarmpy.interfaces import Dependencies
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_NEVER,
    CONTAINER_RESTART_ON_FAILURE,
)
from swarmpy.pb.types_pb2 import TASK_STATE_FAILED, TASK_STATE_RUNNING
from tests.agent.harness import agent_test, task
from tests.agent.tasks.test_pods import begin, container, container_status, pod

NOTHING = Dependencies({}, {}, {})


async def seconds_until_stopped(harness, task_id):
    began = harness.clock.monotonic()
    await harness.until(lambda: task_id not in harness.runtime.running())
    return harness.clock.monotonic() - began


@agent_test
async def test_orphans_get_their_own_grace_periods_concurrently(harness):
    for task_id in ("a", "b"):
        orphan = task(task_id, stop_s="25")
        orphan.spec.containers[0].stop_grace_s = 30
        await harness.runtime.prepare(orphan, NOTHING)
        await harness.runtime.start(task_id)
    await harness.start_manager()
    harness.start_agent()
    assert 25 <= await seconds_until_stopped(harness, "a") < 27
    assert await seconds_until_stopped(harness, "b") < 1


@agent_test
async def test_an_orphaned_pod_is_not_killed_because_one_container_has_exited(harness):
    await harness.runtime.prepare(pod(container("done"), container("db", stop_s="5")), NOTHING)
    await harness.runtime.start("t1", "db")
    await harness.start_manager()
    harness.start_agent()
    assert 5 <= await seconds_until_stopped(harness, "t1") < 7


@pytest.mark.parametrize(("has_spec", "expected_s"), [(True, 30), (False, UNKNOWN_GRACE_S)])
def test_a_container_that_does_not_record_its_grace_period(has_spec, expected_s):
    async def scenario(harness):
        stubborn = task(stop_s="1000")
        stubborn.spec.containers[0].stop_grace_s = 30
        await harness.runtime.prepare(stubborn, NOTHING)
        found = replace(await harness.runtime.start("t1"), stop_grace_s=0.0)
        began = harness.clock.monotonic()
        await stop_task(
            harness.runtime, harness.clock, "", [found], stubborn.spec if has_spec else None
        )
        assert harness.clock.monotonic() - began == pytest.approx(expected_s)

    agent_test(scenario)()


@agent_test
async def test_an_interrupted_task_has_failed_despite_exit_code_0(harness):
    await begin(harness, task())
    await harness.until_state("t1", TASK_STATE_RUNNING)
    harness.runtime.interrupt("t1")
    await harness.until_state("t1", TASK_STATE_FAILED)
    status = harness.manager.statuses["t1"]
    assert (status.exit_code, status.error) == (0, SIGNALED)


@agent_test
async def test_an_interrupted_container_of_a_pod_is_restarted_on_failure(harness):
    await begin(harness, pod(container("main"), restart=CONTAINER_RESTART_ON_FAILURE))
    await harness.until_state("t1", TASK_STATE_RUNNING)
    harness.runtime.interrupt("t1", "main")
    await harness.until(
        lambda: (
            container_status(harness, "main").restarts == 1
            and container_status(harness, "main").ready
        )
    )
    assert harness.manager.state("t1") == TASK_STATE_RUNNING


@agent_test
async def test_an_interrupted_init_container_does_not_count_as_done(harness):
    inits = (container("migrate"),)
    await begin(harness, pod(container("main"), inits=inits, restart=CONTAINER_RESTART_NEVER))
    await harness.until(lambda: container_status(harness, "migrate").run_id)
    harness.runtime.interrupt("t1", "migrate")
    await harness.until_state("t1", TASK_STATE_FAILED)
    assert not harness.runtime.starts["t1/main"]
