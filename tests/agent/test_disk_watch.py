"""Disk pressure is reported at the start of each session and after each change."""

from __future__ import annotations

from swarmpy.agent.disk_pressure import GIB
from swarmpy.interfaces import DiskSpace
from tests.agent.harness import AgentHarness, agent_test


@agent_test
async def test_disk_pressure_and_recovery_are_reported(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.start_agent()
    await harness.until(lambda: harness.manager.disks == [""])
    harness.runtime.space = DiskSpace("/d", GIB // 2, 100 * GIB)
    await harness.until(lambda: len(harness.manager.disks) == 2)
    assert harness.manager.disks[1] == "0.5 GiB of 100.0 GiB are free at /d"
    harness.runtime.space = DiskSpace("/d", 50 * GIB, 100 * GIB)
    await harness.until(lambda: harness.manager.disks[2:] == [""])
    await harness.clock.sleep(60)
    assert len(harness.manager.disks) == 3, "nothing else has changed"
    await harness.stop_manager()
    await harness.start_manager()
    await harness.until(lambda: harness.manager.disks[3:] == [""])
