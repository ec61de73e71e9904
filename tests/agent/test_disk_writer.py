"""Writes keep their order in the thread, and a state is on disk before it is reported."""

import asyncio
import threading

import pytest

from swarmpy.agent.disk_writer import InlineWriter, ThreadWriter
from swarmpy.pb.types_pb2 import TASK_STATE_FAILED, TASK_STATE_ORPHANED, TASK_STATE_RUNNING
from tests.agent.harness import agent_test, task


class Disk:
    """Its writes block until it is thawed."""

    def __init__(self):
        self.thawed, self.written, self.is_stalled = threading.Event(), [], False
        self.writer = ThreadWriter(lambda: self.is_stalled)

    def work(self, text):
        return lambda: self.thawed.wait(30) and self.written.append(text)


async def test_writes_finish_in_order_before_their_callers_continue():
    disk = Disk()
    writes = [asyncio.create_task(disk.writer.write(key, disk.work(key))) for key in "abc"]
    done, _ = await asyncio.wait(writes, timeout=0.05)
    disk.thawed.set()
    assert not done
    disk.writer.write_blocking(disk.work("d"))
    assert disk.written == ["a", "b", "c", "d"]
    await asyncio.gather(*writes)


async def test_the_caller_gets_the_error_of_its_write(tmp_path):
    with pytest.raises(FileNotFoundError):
        await Disk().writer.write("a", (tmp_path / "missing").read_text)


async def test_after_a_stall_the_latest_write_of_each_key_is_stored():
    disk = Disk()
    disk.is_stalled = True
    for key, text in (("a", "a1"), ("b", "b1"), ("b", "b2"), ("c", "c1"), ("b", "b3")):
        with pytest.raises(OSError, match="stalled"):
            await disk.writer.write(key, disk.work(text))
    disk.thawed.set()
    disk.is_stalled = False
    await disk.writer.write("d", disk.work("d1"))
    assert disk.written == ["a1", "c1", "b3", "d1"]


class SlowWriter(InlineWriter):
    """Takes 4 s of virtual time for each write."""

    async def write(self, key, work):
        await asyncio.sleep(4)
        work()


async def run_on_slow_disk(harness):
    await harness.start_manager()
    harness.start_agent()
    harness.agent.writer = SlowWriter()
    harness.manager.assign(task())
    await harness.until_state("t1", TASK_STATE_RUNNING)
    await harness.clock.sleep(20)
    harness.runtime.kill("t1")
    await harness.clock.sleep(2)


@agent_test
async def test_a_new_state_is_reported_only_after_its_slow_write(harness):
    await run_on_slow_disk(harness)
    assert harness.manager.state("t1") == TASK_STATE_RUNNING
    await harness.until_state("t1", TASK_STATE_FAILED)


@agent_test
async def test_a_slow_write_does_not_undo_a_later_state_from_the_leader(harness):
    await run_on_slow_disk(harness)
    orphaned = task()
    orphaned.status.state = TASK_STATE_ORPHANED
    harness.manager.assign(orphaned)
    await harness.clock.sleep(20)
    assert [one.status.state for one in harness.agent.tasks()] == [TASK_STATE_ORPHANED]
