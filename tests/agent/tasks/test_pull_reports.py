"""Image pull progress is reported to the managers, at most every two seconds."""

from swarmpy.pb.types_pb2 import TASK_STATE_PREPARING, TASK_STATE_RUNNING
from tests.agent.harness import AgentHarness, agent_test, task


@agent_test
async def test_pull_progress_is_reported_periodically(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(task(prepare_s="10"))
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_PREPARING)
    before = len(harness.manager.reports)
    messages = []
    for number in range(60):
        harness.runtime.pulling["t1"] = f"pulling {number} % of 120 MB"
        await harness.clock.sleep(0.1)
        messages.append(harness.manager.statuses["t1"].message)
    assert 2 <= len(harness.manager.reports) - before <= 4
    assert any(message.startswith("pulling") for message in messages)
    del harness.runtime.pulling["t1"]
    await harness.until_state("t1", TASK_STATE_RUNNING)
    assert harness.manager.statuses["t1"].message == ""


@agent_test
async def test_unchanged_progress_is_reported_once(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(task(prepare_s="20"))
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_PREPARING)
    before = len(harness.manager.reports)
    harness.runtime.pulling["t1"] = "pulling"
    await harness.clock.sleep(15)
    assert len(harness.manager.reports) - before == 1


@agent_test
async def test_progress_is_polled_only_while_a_task_is_being_prepared(
    harness: AgentHarness,
) -> None:
    await harness.start_manager()
    harness.manager.assign(task())
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    await harness.clock.sleep(3)
    polls, worker = [], harness.agent._worker
    statuses = worker.statuses
    worker.statuses = lambda: polls.append(1) or statuses()
    await harness.clock.sleep(60)
    assert polls == []

    harness.runtime.pulling["t2"] = "pulling"
    harness.manager.assign(task("t2", prepare_s="10"))
    await harness.until_state("t2", TASK_STATE_PREPARING)
    await harness.clock.sleep(3)
    assert harness.manager.statuses["t2"].message == "pulling"
