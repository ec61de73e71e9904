import asyncio
import random
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from swarmpy.agent.reporter import REPORTS_PER_BATCH, Reporter
from swarmpy.agent.swarm_time import SwarmTime
from swarmpy.agent.tasks.checkpoint import TaskCheckpoints
from swarmpy.errors import StorageCorrupt, StorageFull
from swarmpy.pb.dispatcher_pb2 import AgentMessage, TaskReport
from swarmpy.pb.objects_pb2 import TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_READY, TASK_STATE_RUNNING
from tests.agent.harness import task
from tests.support.builders import seal
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.faulty_disk import FaultyDisk
from tests.support.fakes.virtual_loop import run

DIRECTORY = Path("/state/tasks")


def with_disk(body: Callable[[FaultyDisk], None]) -> None:
    async def main(rng: random.Random) -> None:
        body(FaultyDisk(rng, VirtualClock(asyncio.get_running_loop())))

    run(main, seed=1)


def test_tasks_are_read_back_as_they_were_written() -> None:
    def body(disk: FaultyDisk) -> None:
        checkpoints = TaskCheckpoints(disk, DIRECTORY, seal())
        assert checkpoints.load() == []
        checkpoints.write(task("t1"))
        checkpoints.write(task("t2"))
        checkpoints.write(task("t1", port=80))
        checkpoints.remove("t2")
        disk.crash()
        assert TaskCheckpoints(disk, DIRECTORY, seal()).load() == [task("t1", port=80)]

    with_disk(body)


def test_a_corrupt_checkpoint_is_deleted() -> None:
    def body(disk: FaultyDisk) -> None:
        checkpoints = TaskCheckpoints(disk, DIRECTORY, seal())
        checkpoints.load()
        checkpoints.write(task("t1"))
        disk.replace(DIRECTORY / "t2.task", b"\xff\xff\xff")
        disk.replace(DIRECTORY / "t3.task.new", b"half a task")
        assert checkpoints.load() == [task("t1")]
        assert disk.list_dir(DIRECTORY) == ["t1.task", "t3.task.new"]

    with_disk(body)


def test_checkpoints_are_encrypted() -> None:
    def body(disk: FaultyDisk) -> None:
        checkpoints = TaskCheckpoints(disk, DIRECTORY, seal())
        checkpoints.load()
        secretive = task("t1")
        secretive.spec.containers.add(environment={"PASSWORD": "canary-4711"})
        checkpoints.write(secretive)
        assert b"canary" not in disk.read(DIRECTORY / "t1.task")
        assert checkpoints.load() == [secretive]
        assert TaskCheckpoints(disk, DIRECTORY, seal("n2")).load() == [], (
            "another key cannot read it"
        )

    with_disk(body)


@pytest.mark.parametrize("error", [StorageFull, StorageCorrupt])
def test_a_disk_error_on_load_is_a_storage_error(error: type[Exception]) -> None:
    class Broken(FaultyDisk):
        def make_dir(self, path: Path) -> None:
            raise OSError(28 if error is StorageFull else 5, "no", str(path))

    async def main(rng: random.Random) -> None:
        disk = Broken(rng, VirtualClock(asyncio.get_running_loop()))
        with pytest.raises(error, match="cannot read this node's task checkpoints"):
            TaskCheckpoints(disk, DIRECTORY, seal()).load()

    run(main, seed=1)


async def sent_by(reporter: Reporter) -> list[TaskReport]:
    """Return the reports that a new session sends immediately."""
    reports: list[TaskReport] = []

    async def send(message: AgentMessage) -> None:
        reports.extend(message.statuses.reports)
        assert len(message.statuses.reports) <= REPORTS_PER_BATCH

    async with asyncio.TaskGroup() as group:
        session = group.create_task(reporter.run(send))
        await asyncio.sleep(1)
        session.cancel()
    return reports


def in_virtual_time(body: Callable[[], Awaitable[None]]) -> None:
    async def main(_: random.Random) -> None:
        await body()

    run(main, seed=1)


def test_only_the_newest_report_of_a_task_is_sent() -> None:
    async def body() -> None:
        reporter = Reporter()
        reporter.report("t1", TaskStatus(state=TASK_STATE_READY))
        reporter.report("t2", TaskStatus(state=TASK_STATE_READY))
        reporter.report("t1", TaskStatus(state=TASK_STATE_RUNNING))
        sent = await sent_by(reporter)
        assert [(one.task_id, one.status.state) for one in sent] == [
            ("t2", TASK_STATE_READY),
            ("t1", TASK_STATE_RUNNING),
        ]

    in_virtual_time(body)


def test_acknowledged_reports_are_not_resent() -> None:
    async def body() -> None:
        reporter = Reporter()
        for number in range(1200):
            reporter.report(f"t{number}", TaskStatus(state=TASK_STATE_READY))
        sent = await sent_by(reporter)
        assert len(sent) == 1200
        reporter.acknowledged(sent[999].sequence)
        assert [one.task_id for one in await sent_by(reporter)] == [
            one.task_id for one in sent[1000:]
        ]
        reporter.forget("t1199")
        assert len(await sent_by(reporter)) == 199

    in_virtual_time(body)


def test_swarm_time_ignores_local_clock_jumps() -> None:
    async def body() -> None:
        clock = VirtualClock(asyncio.get_running_loop(), skew_s=-7200.0)
        time = SwarmTime(clock)
        assert time.now_ms() == int(clock.now() * 1000)
        time.synchronize(1_000_000)
        await clock.sleep(2.5)
        clock.skew_s = 9000.0
        assert time.now_ms() == 1_002_500

    in_virtual_time(body)
