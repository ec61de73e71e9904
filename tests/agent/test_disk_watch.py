"""Managers hear whether a node's disk has room: at once, after changes, and in each session."""

from __future__ import annotations

from swarmpy.agent.disk_pressure import GIB
from swarmpy.interfaces import DiskSpace
from tests.agent.bed import Bed, on_one_machine


@on_one_machine
async def test_a_disk_that_fills_up_is_reported_and_so_is_room(bed: Bed) -> None:
    await bed.start_manager()
    bed.start_agent()
    await bed.until(lambda: bed.manager.disks == [""])
    bed.runtime.space = DiskSpace("/d", GIB // 2, 100 * GIB)
    await bed.until(lambda: len(bed.manager.disks) == 2)
    assert bed.manager.disks[1] == "0.5 GiB of 100.0 GiB are free at /d"
    bed.runtime.space = DiskSpace("/d", 50 * GIB, 100 * GIB)
    await bed.until(lambda: bed.manager.disks[2:] == [""])
    await bed.clock.sleep(60)
    assert len(bed.manager.disks) == 3, "nothing else has changed"
    await bed.stop_manager()
    await bed.start_manager()
    await bed.until(lambda: bed.manager.disks[3:] == [""])
