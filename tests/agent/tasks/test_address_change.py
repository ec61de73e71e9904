"""After a change of address, only the tasks with ports on the old one are stopped."""

from swarmpy.agent.tasks.address_change import fail_tasks_on_old_address
from swarmpy.agent.tasks.checkpoint import TaskCheckpoints
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, TASK_STATE_FAILED, TASK_STATE_RUNNING
from tests.agent.harness import STATE, AgentHarness, agent_test, task
from tests.support.builders import seal


@agent_test
async def test_only_tasks_bound_to_the_old_address_fail(harness: AgentHarness) -> None:
    on_host = task("host", port=81)
    on_host.ports[0].mode = PUBLISH_MODE_HOST
    await harness.start_manager()
    harness.manager.assign(task("routed", port=80), task("plain"), on_host)
    harness.start_agent()
    for task_id in ("routed", "plain", "host"):
        await harness.until_state(task_id, TASK_STATE_RUNNING)
    await harness.stop_agent()

    fail_tasks_on_old_address(TaskCheckpoints(harness.disk, STATE / "tasks", seal()), now_ms=1)
    harness.start_agent()
    await harness.until_state("routed", TASK_STATE_FAILED)
    assert "previous address" in harness.manager.statuses["routed"].error
    await harness.clock.sleep(30)
    running = {one.task_id for one in await harness.runtime.containers() if one.running}
    assert running == {"plain", "host"}
