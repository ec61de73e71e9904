"""A node retains the logs of removed containers within its limits, and finds their lines."""

import asyncio
import os
from collections import Counter
from contextlib import suppress

import pytest

from swarmpy.agent.logs import retainer as retainer_module
from swarmpy.agent.logs.directory import FILE_MIN_BYTES, GAPS_MAX, LogDirectory
from swarmpy.agent.logs.file_format import encode_block, read_block, read_index, read_origin
from swarmpy.agent.logs.publish import local_logs
from swarmpy.agent.logs.retainer import LogRetainer
from swarmpy.agent.logs.search import LogSearch
from swarmpy.agent.logs.source import LogSource
from swarmpy.concurrency import steady_clock
from swarmpy.core.container.logs.pattern import LogPattern
from swarmpy.core.container.logs.retention import origin_of
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import EngineUnavailable
from swarmpy.pb.dispatcher_pb2 import LogLine, LogOptions, LogRequest
from swarmpy.pb.local_pb2 import LocalLogsRequest
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.retained_logs_pb2 import LogGap, LogSelection
from swarmpy.raft.storage.disk import LocalDisk
from tests.agent.logs.make_golden import GAP, GOLDEN, LINES, ORIGIN

DAY_S = 86400
FILES_MAX = 20


class Engine:
    """The part of a runtime that reads logs. A line is (time, text)."""

    def __init__(self):
        self.containers = {}
        self.may_finish = asyncio.Event()
        self.may_finish.set()

    async def logs(self, task_id, options):
        if task_id not in self.containers:
            raise EngineUnavailable("no container")
        lines = [one for one in self.containers[task_id] if one[0] >= options.since_ms]
        for at_ms, text in lines[-options.tail :] if options.tail > 0 else lines:
            yield LogLine(at_ms=at_ms, data=text.encode())
        await self.may_finish.wait()

    async def inspect(self, task_id):
        return self.containers.get(task_id)


class Node:
    def __init__(self, path):
        self.path, self.engine, self.tasks = path, Engine(), {}
        self.spare_bytes, self.warnings, self.notices = 1 << 40, [], []
        self.warn, self.note = self.warnings.append, self.notices.append

    async def start(self):
        self.directory = LogDirectory(
            self.path, LocalDisk(), lambda: self.spare_bytes, FILES_MAX * FILE_MIN_BYTES
        )
        self.retainer = LogRetainer(self.directory, self.engine, SystemClock())
        self.running = asyncio.create_task(self.retainer.run(self.tasks.get))
        await asyncio.sleep(0)

    async def stop(self):
        self.running.cancel()
        with suppress(asyncio.CancelledError):
            await self.running

    def add(self, task_id, lines, service="web", owner="k1"):
        self.tasks[task_id] = Task(
            id=task_id,
            service_name=service,
            slot=1,
            log_owner_id=owner,
            spec={"containers": [{"name": "main"}]},
        )
        self.engine.containers[task_id] = lines

    async def remove(self, task_id):
        await self.retainer.retain(task_id)
        del self.engine.containers[task_id], self.tasks[task_id]
        self.retainer.forget(task_id)

    async def ran(self, task_id, lines, **names):
        self.add(task_id, lines, **names)
        await self.remove(task_id)

    def source(self):
        return LogSource(
            self.engine,
            SystemClock(),
            lambda _: None,
            lambda: [*self.tasks.values()],
            self.retainer,
        )

    async def read(self, owner="k1", workloads=(), tail=-1, **options):
        request = LogRequest(
            retained=LogSelection(owner_id=owner, workloads=workloads),
            options=LogOptions(tail=tail, **options),
        )
        pattern = LogPattern(options["grep"]) if "grep" in options else None
        batches = LogSearch(self.source(), request, pattern, self).run()
        return [line.data.decode() async for batch in batches for line in batch]

    def files(self):
        return sorted(self.path.glob("*/*.log"))


@pytest.fixture
async def node(tmp_path):
    node = Node(tmp_path / "logs")
    await node.start()
    yield node
    await node.stop()


async def until(condition):
    async with asyncio.timeout(60):
        while not condition():  # another thread changes the files
            await asyncio.sleep(0.005)


def numbered(count, start=1, step=1):
    return [(n, f"line {n} {'x' * 100}") for n in range(start, start + count * step, step)]


def test_version_1_stays_readable():
    path = GOLDEN / "version-1"
    blocks = [read_block(path, entry, LogOptions(), None) for entry in read_index(path)]
    assert (read_origin(path), blocks) == (ORIGIN, [LINES[:2], LINES[2:]])
    assert LogDirectory(GOLDEN.parent, LocalDisk(), int).gaps("golden") == [GAP]


async def test_files_and_containers_are_merged_by_time(node):
    await node.ran("t1", numbered(4000, start=1, step=3))
    await node.ran("t2", numbered(4000, start=2, step=3))
    node.add("t3", numbered(4000, start=3, step=3))
    assert await node.read() == [text for _, text in numbered(12_000)]
    assert await node.read(since_ms=5000, until_ms=5003) == [t for _, t in numbered(4, 5000)]
    assert (node.warnings, node.notices) == ([], [])
    assert {path.stat().st_mode & 0o777 for path in node.files()} == {0o600}


@pytest.mark.parametrize("is_removed", [False, True])
async def test_tail_counts_the_matching_lines_in_the_range(node, is_removed):
    node.add("t1", numbered(6000))
    if is_removed:
        await node.remove("t1")
    found = await node.read(grep="000 ", tail=3, until_ms=5500)
    assert [text.split()[1] for text in found] == ["3000", "4000", "5000"]


async def test_a_line_appears_once_at_every_stage_of_a_removal(node):
    node.add("t1", [(1, "a")])
    await node.retainer.retain("t1")
    assert (len(node.files()), await node.read()) == (1, ["a"])
    del node.engine.containers["t1"]
    assert await node.read() == ["a"]
    del node.tasks["t1"]
    assert await node.read() == ["a"]


async def test_a_copy_is_repeated_after_the_daemon_was_killed(node, monkeypatch):
    monkeypatch.setattr(retainer_module, "PART_BYTES", 1)
    node.add("t1", numbered(4000))
    node.engine.may_finish.clear()
    waiting = asyncio.create_task(node.retainer.retain("t1"))
    await until(lambda: len(node.files()) == 2)
    await node.stop()
    await waiting
    (node.path / "k1" / "unfinished.log.new").write_text("x")
    node.engine.may_finish.set()
    await node.start()
    await node.remove("t1")
    assert await node.read() == [text for _, text in numbered(4000)]
    assert (node.notices, list(node.path.glob("*/*.new"))) == ([], [])


async def test_an_urgent_removal_does_not_wait_for_a_slow_copy(node, monkeypatch):
    monkeypatch.setattr(retainer_module, "URGENT_S", 0.01)
    node.add("t1", [(1, "a")])
    node.engine.may_finish.clear()
    await node.retainer.retain_urgently("t1")
    await node.remove("t1")
    await until(lambda: node.directory.gaps("k1"))
    assert await node.read() == []
    assert "could not be retained" in node.notices[0]


async def test_the_earlier_runs_of_a_restarted_container_are_retained(node):
    runs = [(10, "run 1"), (20, "run 2"), (30, "run 3"), (40, "run 4")]
    node.add("t1", runs[:2])
    for number in (1, 2):
        await node.retainer.retain_earlier_run("t1", "", runs[number][0] - 5)
        node.engine.containers["t1"] = runs[number : number + 2]
    expected = [text for _, text in runs]
    assert await node.read() == expected
    await node.remove("t1")
    assert await node.read() == expected


async def test_a_restart_does_not_wait_for_a_slow_copy(node, monkeypatch):
    monkeypatch.setattr(retainer_module, "URGENT_S", 0.01)
    node.add("t1", [(1, "a")])
    node.engine.may_finish.clear()
    await node.retainer.retain_earlier_run("t1", "", 5)
    await until(lambda: node.directory.gaps("k1"))
    assert node.files() == []


async def test_only_the_selected_owner_and_workloads_are_read(node):
    await node.ran("t1", [(1, "web")])
    await node.ran("t2", [(2, "db")], service="db")
    await node.ran("t3", [(3, "other")], owner="k2")
    node.add("t4", [(4, "other and live")], owner="k2")
    assert await node.read() == ["web", "db"]
    assert await node.read(workloads=["db"]) == ["db"]
    assert await node.read(owner="k3") == []


async def test_the_files_stop_growing_and_the_largest_user_loses_its_oldest(node):
    await node.ran("quiet", [(1, "quiet")], service="db")
    await node.ran("small", [(1, "small")], owner="k2")
    for number in range(2 * FILES_MAX):
        await node.ran(f"t{number}", [(10 + number, f"noisy {number}")])
        assert len(node.files()) <= FILES_MAX
    assert await node.read(owner="k2") + await node.read(workloads=["db"]) == ["small", "quiet"]
    assert node.notices == []
    found = await node.read(workloads=["web"])
    assert found == [f"noisy {number}" for number in range(2 * FILES_MAX)][-len(found) :]
    assert len(found) > FILES_MAX / 2
    assert "dropped for lack of space" in node.notices[0]


async def test_a_stack_gains_no_space_by_having_many_services(node):
    for number in range(FILES_MAX):
        await node.ran(f"a{number}", [(number + 1, "a")])
        await node.ran(f"b{number}", [(number + 1, "b")], service=f"s{number}", owner="k2")
    assert min(Counter(path.parent.name for path in node.files()).values()) >= FILES_MAX / 2 - 1


def test_the_record_of_gaps_stops_growing(tmp_path):
    directory = LogDirectory(tmp_path, LocalDisk(), int)
    directory.add_gaps("k1", [LogGap(workload=f"s{n}", last_ms=n) for n in range(2 * GAPS_MAX)])
    assert [gap.last_ms for gap in directory.gaps("k1")] == list(range(GAPS_MAX, 2 * GAPS_MAX))


async def test_disk_pressure_deletes_files_and_skips_new_ones(node):
    await node.ran("t1", [(1, "a")])
    node.spare_bytes = -(1 << 20)
    await node.ran("t2", [(2, "b")], service="db")
    await until(lambda: len(node.directory.gaps("k1")) == 2)
    assert await node.read() == []
    assert all("dropped for lack of space" in notice for notice in node.notices)


async def test_old_files_expire_once_the_clock_is_steady(node, monkeypatch):
    await node.ran("t1", [(1000, "old")])
    [path] = node.files()
    await node.stop()
    os.utime(path, (0, path.stat().st_mtime - 15 * DAY_S))
    await node.start()
    await node.ran("t2", [(9000, "new")])
    assert await node.read() == ["old", "new"], "the setting is not known yet"
    node.retainer.set_retention(13 * DAY_S)
    await node.ran("t3", [])
    assert await node.read() == ["old", "new"], "the clock may be wrong after a start"
    monkeypatch.setattr(steady_clock, "WAIT_MAX_S", 0)
    node.retainer.set_retention(14 * DAY_S)
    await until(lambda: node.directory.gaps("k1"))
    assert (await node.read(since_ms=2000), node.notices) == (["new"], [])
    assert await node.read() == ["new"]
    assert "have expired" in node.notices[0]


async def test_turning_retention_off_deletes_everything(node):
    await node.ran("t1", [(1, "a")])
    node.retainer.set_retention(0)
    await until(lambda: not node.directory.owner_ids())
    await node.ran("t2", [(2, "b")])
    assert node.files() == []


async def test_only_the_owners_that_the_leader_names_are_deleted(node):
    node.retainer.set_retention(DAY_S)
    await node.ran("t1", [(1, "a")])
    await node.ran("t2", [(1, "b")], owner="k2")
    while (await node.retainer.next_owners()).ids != ["k1", "k2"]:
        pass
    node.retainer.remove_owners(["k1", "..", "unknown"])
    assert (await node.retainer.next_owners()).ids == ["k2"]
    assert (await node.read(), await node.read(owner="k2")) == ([], ["b"])


async def test_a_damaged_file_costs_only_its_lines(node):
    await node.ran("t1", [(1, "a")])
    await node.ran("t2", [(2, "b")])
    await node.ran("t3", [(3, "c")])
    first, second, _ = node.files()
    first.write_bytes(b"garbage")
    second.write_bytes(second.read_bytes()[:-3])
    assert await node.read() == ["c"]
    assert ["damaged" in warning for warning in node.warnings] == [True, True]


async def test_without_a_leader_a_node_searches_its_own_retained_logs(node):
    await node.ran("t1", [(1, "error 1"), (2, "fine")])
    node.add("t2", [(3, "error 2")])
    options = LogOptions(tail=-1, grep="error")
    request = LocalLogsRequest(target="web", options=options, retained=True)
    responses = local_logs(node.source(), "host", request)
    lines = [line.data async for response in responses for line in response.chunk.lines]
    assert lines == [b"error 1", b"error 2"]


def test_a_message_with_newlines_keeps_the_times_of_later_lines(tmp_path):
    directory = LogDirectory(tmp_path, LocalDisk(), lambda: 1 << 40)
    block = encode_block([LogLine(at_ms=1, data=b"a\nb"), LogLine(at_ms=2, data=b"c")])
    directory.write(origin_of(Task(id="t1", log_owner_id="k1")), 0, [block], now_ms=5)
    path = directory.path_of(*directory.files("k1"))
    lines = read_block(path, *read_index(path), LogOptions(), None)
    assert [(line.at_ms, line.data) for line in lines] == [(1, b"a"), (1, b"b"), (2, b"c")]
