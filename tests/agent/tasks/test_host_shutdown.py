"""Containers stop in order before their host shuts down, and run again after its boot."""

import asyncio

import pytest

from swarmpy.core.status.crashes import has_crashed, new_crash
from swarmpy.pb.causes_pb2 import CAUSE_INTERRUPTED
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import RESTART_CONDITION_ON_FAILURE, TASK_STATE_FAILED
from tests.agent.harness import agent_test, task
from tests.agent.network.test_gossip_sync import RING, add_member
from tests.agent.offline.test_boot import deploy, reboot, web


def record_stops(harness, code=0, duration_s=3):
    """Make containers exit with a code. Return a list of each stop and the tasks ready then."""
    stops = []

    async def stop(task_id, grace_s, container=""):
        ready = {key for key, one in harness.manager.statuses.items() if not one.unready}
        stops.append((task_id, grace_s, ready, harness.runtime.running()))
        await harness.clock.sleep(duration_s)
        harness.runtime.kill(task_id, code, container)

    harness.runtime.stop = stop
    return stops


def server(task_id, name, *needs):
    one = task(task_id, port=80)
    one.service_name, one.needs[:], one.spec.containers[0].stop_grace_s = name, needs, 200
    return one


@agent_test
async def test_each_task_serves_until_its_dependents_have_stopped(harness):
    await deploy(
        harness, server("t1", "db"), server("t2", "web", "api", "db"), server("t3", "api", "db")
    )
    stops = record_stops(harness, duration_s=150)
    await harness.agent.stop_for_shutdown()
    assert stops == [
        ("t2", 200, {"t1", "t3"}, {"t1", "t2", "t3"}),
        ("t3", 200, {"t1"}, {"t1", "t3"}),
        ("t1", 200, set(), {"t1"}),
    ]
    harness.manager.assign(task("t4"))
    await harness.clock.sleep(30)
    assert not harness.runtime.running()


@agent_test
async def test_a_hung_engine_and_a_cycle_do_not_block_the_shutdown(harness):
    await deploy(harness, server("t1", "a", "b"), server("t2", "b", "a"))
    stops = record_stops(harness, duration_s=9999)
    await asyncio.wait_for(harness.agent.stop_for_shutdown(), 300)
    assert len(stops) == 2


@pytest.mark.parametrize("code", [0, 1, 137])
@pytest.mark.parametrize("is_pod", [False, True])
@pytest.mark.parametrize("has_leader", [False, True])
def test_no_exit_code_is_a_crash_or_a_completion(code, is_pod, has_leader):
    async def scenario(harness):
        policy = {"condition": RESTART_CONDITION_ON_FAILURE, "max_attempts": 1}
        assigned = web(spec={"restart": policy}, previous={"attempts_ms": [1]})
        if is_pod:
            assigned.spec.containers.add(name="second", image="demo:1")
        await deploy(harness, assigned)
        if not has_leader:
            await harness.stop_manager()
        record_stops(harness, code)
        await asyncio.wait_for(harness.agent.stop_for_shutdown(), 10)
        await harness.clock.sleep(30)
        assert not harness.runtime.running()
        [before] = harness.agent.tasks()
        await reboot(harness, loses_manager=False)
        [after] = harness.agent.tasks()
        status = after.status
        assert not has_crashed(after)
        assert not new_crash(before, after)
        if has_leader and not is_pod:  # a pod without a sandbox restarts in place
            assert (status.state, status.cause) == (TASK_STATE_FAILED, CAUSE_INTERRUPTED)
            assert status.host_shutdown
        else:
            assert harness.runtime.running() == {"t1"}
            assert (status.host_shutdown, status.unready) == (False, False)
            assert not status.offline_restarts.attempts_ms

    agent_test(scenario)()


def test_a_pod_that_was_stopped_and_restarted_without_a_leader_has_not_crashed():
    pod = Task(status={"containers": [{"name": "main", "exit_code": 1, "finished_at_ms": 5}]})
    assert new_crash(Task(), pod)
    pod.status.offline_restarts.restarted_at_ms = 6
    assert not new_crash(Task(), pod)


@agent_test
async def test_without_a_leader_gossip_withdraws_a_task_before_it_stops(harness):
    harness.membership.set_keys(RING)
    other = add_member(harness, 2)
    await deploy(harness, web(ports=[{"target": 80, "published": 8080}]))
    await harness.stop_manager()
    assert other.picture.endpoints
    stops = record_stops(harness)
    stopping = asyncio.create_task(harness.agent.stop_for_shutdown())
    await harness.clock.sleep(1.5)
    assert (len(other.picture.endpoints), stops) == (0, [])
    await stopping
    assert not harness.runtime.running()
