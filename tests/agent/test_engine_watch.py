"""The agent reports when the engine stops responding and when it recovers."""

from tests.agent.harness import AgentHarness, agent_test


@agent_test
async def test_an_engine_outage_and_recovery_are_reported(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.start_agent()
    await harness.until(lambda: harness.manager.engines == [""])
    harness.runtime.available = False
    await harness.clock.sleep(3)
    assert harness.manager.engines == ["", "the engine of n1 does not answer"]
    await harness.stop_manager()
    await harness.start_manager()
    await harness.until(lambda: len(harness.manager.engines) == 3)
    assert harness.manager.engines[-1], "it is reported in each session"
    harness.runtime.available = True
    await harness.clock.sleep(3)
    assert harness.manager.engines[3:] == [""]
