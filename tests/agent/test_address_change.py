"""After a change of address, only the tasks with ports on the old one are stopped."""

from __future__ import annotations

from swarmpy.agent.tasks.address_change import fail_tasks_on_old_address
from swarmpy.agent.tasks.checkpoint import LocalTasks
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, TASK_STATE_FAILED, TASK_STATE_RUNNING
from swarmpy.testing.builders import seal
from tests.agent.bed import STATE, Bed, on_one_machine, task


@on_one_machine
async def test_only_tasks_bound_to_the_old_address_fail(bed: Bed) -> None:
    on_host = task("host", port=81)
    on_host.ports[0].mode = PUBLISH_MODE_HOST
    await bed.start_manager()
    bed.manager.assign(task("routed", port=80), task("plain"), on_host)
    bed.start_agent()
    for task_id in ("routed", "plain", "host"):
        await bed.until_state(task_id, TASK_STATE_RUNNING)
    await bed.stop_agent()

    fail_tasks_on_old_address(LocalTasks(bed.disk, STATE / "tasks", seal()), now_ms=1)
    bed.start_agent()
    await bed.until_state("routed", TASK_STATE_FAILED)
    assert "previous address" in bed.manager.statuses["routed"].error
    await bed.clock.sleep(30)
    running = {one.task_id for one in await bed.runtime.containers() if one.running}
    assert running == {"plain", "host"}
