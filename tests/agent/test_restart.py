"""An agent that is detached for a restart keeps its tasks and takes no new ones."""

from swarmpy.core.cluster.restart import RESTART_GRACE_S
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.agent.harness import agent_test, task


@agent_test
async def test_a_detached_agent_starts_nothing_and_gives_up_an_unanswered_announcement(harness):
    await harness.start_manager()
    harness.start_agent()
    await harness.agent.serving.wait()
    harness.manager.assign(task("t1"))
    await harness.until_state("t1", TASK_STATE_RUNNING)

    await harness.agent.detach()
    began_s = harness.clock.monotonic()
    harness.manager.assign(task("t2"))
    await harness.agent.announce_restart()

    assert RESTART_GRACE_S <= harness.clock.monotonic() - began_s < RESTART_GRACE_S + 1
    assert len(harness.manager.hellos) == 1
    assert harness.runtime.running() == {"t1"}
