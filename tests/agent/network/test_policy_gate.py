"""A task starts only after the rules of its network policies exist."""

import pytest

from swarmpy.pb.dispatcher_pb2 import Guard
from swarmpy.pb.types_pb2 import TASK_STATE_READY, TASK_STATE_RUNNING
from tests.agent.harness import STATE, agent_test
from tests.agent.network.test_overlays import net, on_net

GUARD = Guard(id="p", addresses=["10.128.0.1"], limits_ingress=True)


@pytest.mark.parametrize("is_pod", [False, True])
def test_only_selected_tasks_wait_while_the_rules_cannot_be_written(is_pod):
    async def body(harness):
        selected, other = on_net(), on_net("t2", "10.128.0.2")
        if is_pod:
            selected.spec.containers.add(name="second", image="demo:1")
        harness.data_plane.policy_error = "out of memory"
        await harness.start_manager()
        harness.manager.assign(net(), GUARD, selected, other)
        harness.start_agent()
        await harness.until_state("t2", TASK_STATE_RUNNING)
        await harness.clock.sleep(30)
        [status] = (task.status for task in harness.agent.tasks() if task.id == "t1")
        assert status.state == TASK_STATE_READY
        assert status.message.endswith("cannot be written: out of memory")
        harness.data_plane.policy_error = ""
        await harness.until_state("t1", TASK_STATE_RUNNING)
        assert [task.status.message for task in harness.agent.tasks()] == ["", ""]

    agent_test(body)()


@agent_test
async def test_a_restarted_daemon_starts_no_task_before_it_has_the_policies(harness):
    task = on_net()
    task.offline_restart_ban = ""
    task.start_after_ms = int(harness.clock.now() * 1000) + 10_000
    await harness.start_manager()
    harness.manager.assign(net(), GUARD, task)
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_READY)
    await harness.stop_agent()
    await harness.stop_manager()
    harness.disk.remove(STATE / "assignments")
    harness.data_plane.tables.clear()
    harness.start_agent()
    await harness.clock.sleep(30)
    assert harness.agent.tasks()[0].status.state == TASK_STATE_READY
    assert list(harness.agent.held_tasks().values()) == [{"web"}]
    await harness.start_manager()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    assert harness.data_plane.tables[0].guards == (GUARD,)


@pytest.mark.parametrize("step_s", [0, -7200], ids=["after its delay", "the clock was set back"])
def test_a_node_without_policies_starts_tasks_without_a_manager(step_s):
    async def body(harness):
        task = on_net()
        task.offline_restart_ban = ""
        task.created_at_ms = int((harness.clock.now() - step_s) * 1000)
        task.start_after_ms = task.created_at_ms + 10_000
        await harness.start_manager()
        harness.manager.assign(net(), task)
        harness.start_agent()
        await harness.clock.sleep(2)
        await harness.stop_agent()
        await harness.stop_manager()
        harness.start_agent()
        await harness.clock.sleep(30)
        assert harness.agent.tasks()[0].status.state == TASK_STATE_RUNNING

    agent_test(body)()
