"""An agent that is detached for a restart keeps serving, and holds off an older leader."""

import asyncio

from swarmpy.core.cluster.restart import RESTART_GRACE_S
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.agent.harness import agent_test, task


@agent_test
async def test_a_detached_agent_starts_nothing_and_sends_only_heartbeats_for_a_while(harness):
    await harness.start_manager()
    harness.start_agent()
    await harness.agent.serving.wait()
    harness.manager.assign(task("t1"))
    await harness.until_state("t1", TASK_STATE_RUNNING)

    await harness.agent.detach()
    began_s, heartbeats = harness.clock.monotonic(), harness.manager.heartbeats
    announcing = asyncio.create_task(harness.agent.announce_restart())
    await harness.until(lambda: len(harness.manager.hellos) == 2)
    harness.manager.assign(task("t2"))
    await announcing

    assert harness.manager.hellos[0] == harness.manager.hellos[1]
    assert RESTART_GRACE_S <= harness.clock.monotonic() - began_s < RESTART_GRACE_S + 1
    assert harness.manager.heartbeats - heartbeats > RESTART_GRACE_S
    assert harness.runtime.running() == {"t1"}
