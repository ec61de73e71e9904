"""The files of the metric history: summaries, limits, damage and wrong clocks."""

import math
import shutil

import pytest

from swarmpy.errors import InvalidInput
from swarmpy.manager.metric_history import periods
from swarmpy.manager.metric_history.files import HistoryFiles
from swarmpy.manager.metric_history.periods import (
    DAY_MS,
    HOUR_MS,
    MINUTE_MS,
    SAMPLE_MS,
    STEPS,
    Period,
    sample_values,
    surplus,
)
from swarmpy.manager.metric_history.query import query_of, read_history
from swarmpy.pb.metric_history_pb2 import GetMetricHistoryRequest, MetricSeries
from tests.manager.metric_history.make_golden import AT_MS, GOLDEN
from tests.manager.metric_history.month import write_month


def add(files, at_ms, memory_bytes=1.0, cpu_cores=math.nan):
    values = sample_values({}, {"s1": [cpu_cores, memory_bytes]})
    files.store({Period(SAMPLE_MS, at_ms, 1): values}, at_ms)


def read(files, now_ms, subject=None, **request):
    query = query_of(GetMetricHistoryRequest(**request), now_ms)
    return read_history([subject or MetricSeries(service_id="s1")], query, {}, files)


@pytest.fixture
def files(tmp_path):
    return HistoryFiles(tmp_path)


@pytest.mark.parametrize(
    ("age_ms", "step_ms"),
    [(DAY_MS, 5 * MINUTE_MS), (7 * DAY_MS, 30 * MINUTE_MS), (31 * DAY_MS, 2 * HOUR_MS)],
)
def test_each_step_keeps_the_mean_and_the_peak_of_one_sample(files, tmp_path, age_ms, step_ms):
    for number in range(10):
        add(files, AT_MS + number * SAMPLE_MS, 110 if number == 3 else 10, number or math.nan)
    before_summaries = read(files, AT_MS + age_ms, since_ms=AT_MS + 1)
    add(files, AT_MS + 2 * HOUR_MS)
    for path in tmp_path.glob(f"{SAMPLE_MS}-*"):
        path.unlink()
    found = read(HistoryFiles(tmp_path), AT_MS + age_ms, since_ms=AT_MS + 1)
    assert found == before_summaries
    assert (found.step_ms, found.at_ms) == (step_ms, [AT_MS])
    assert (found.series[0].memory_bytes, found.peaks[0].memory_bytes) == ([20], [110])
    assert (found.series[0].cpu_cores, found.peaks[0].cpu_cores) == ([5], [9])


def test_a_summary_is_written_again_when_missing_samples_arrive(files, tmp_path):
    add(files, AT_MS, 10)
    add(files, AT_MS + 5 * MINUTE_MS)
    late = {Period(SAMPLE_MS, AT_MS + SAMPLE_MS, 1): sample_values({}, {"s1": [0, 30]})}
    files.store(late, AT_MS + 6 * MINUTE_MS)
    assert [path.name for path in tmp_path.glob("300000-*")] == [f"300000-{AT_MS}-2.v1"]


def test_without_a_time_the_result_has_only_the_last_hour_and_the_released_fields(files):
    for at_ms in (AT_MS - HOUR_MS - 1, AT_MS - 7, AT_MS):
        files.store({Period(SAMPLE_MS, at_ms, 1): sample_values({"n1": range(8)}, {})}, at_ms)
    found = read(files, AT_MS, MetricSeries(node_id="n1"))
    assert found.at_ms == [AT_MS - 7, AT_MS]
    assert found.series == [MetricSeries(node_id="n1", cpu_cores=[0, 0], memory_bytes=[1, 1])]
    assert not found.peaks
    assert not found.step_ms


def test_until_alone_selects_the_hour_before_it(files):
    for minutes in (0, 30, 70, 90):
        add(files, AT_MS + minutes * MINUTE_MS, minutes)
    found = read(files, AT_MS + 8 * HOUR_MS, until_ms=AT_MS + 80 * MINUTE_MS)
    assert found.series[0].memory_bytes == [30, 70]


@pytest.mark.parametrize("times", [{"since_ms": 2, "until_ms": 1}, {"since_ms": -1}])
def test_an_impossible_range_is_refused(files, times):
    with pytest.raises(InvalidInput, match="invalid time"):
        read(files, AT_MS, **times)


def test_the_directory_stops_growing(tmp_path):
    write_month(tmp_path, AT_MS, ["s1"], [])
    files = HistoryFiles(tmp_path)
    for number in range(60):
        add(files, AT_MS + number * 2 * HOUR_MS)
    assert len(list(tmp_path.iterdir())) == sum(step.files_max for step in STEPS)


def test_the_oldest_files_go_when_a_step_exceeds_its_bytes():
    sizes = {Period(SAMPLE_MS, at_ms, 1): periods.STEP_BYTES_MAX // 2 for at_ms in (1, 2, 3)}
    assert surplus(sizes, 3) == [Period(SAMPLE_MS, 1, 1)]


def test_a_summary_of_too_many_services_keeps_those_that_ran_longest(monkeypatch):
    monkeypatch.setattr(periods, "SUBJECTS_MAX", 2)
    parts = [sample_values({}, {run: [1], "web": [1], "more": [1]}) for run in "abc"]
    assert [len(part.services) for part in parts] == [2, 2, 2]
    assert sorted(periods.summarize(parts).services) == ["a", "web"]


@pytest.mark.parametrize("jump_ms", [DAY_MS, -DAY_MS, 3650 * DAY_MS])
def test_a_clock_that_jumps_and_returns_deletes_no_history(files, jump_ms):
    for number in range(3):
        add(files, AT_MS + number * SAMPLE_MS, number)
    add(files, AT_MS + jump_ms, 99)
    add(files, AT_MS + 3 * SAMPLE_MS, 3)
    assert read(files, AT_MS + 3 * SAMPLE_MS).series[0].memory_bytes == [0, 1, 2, 3]


def test_samples_from_a_wrong_clock_do_not_displace_new_ones():
    future = [Period(SAMPLE_MS, AT_MS + DAY_MS + n, 1) for n in range(STEPS[0].files_max)]
    sizes = dict.fromkeys([*future, Period(SAMPLE_MS, AT_MS, 1)], 1)
    assert surplus(sizes, AT_MS) == [future[-1]]


@pytest.mark.parametrize(
    "damage", [lambda _: b"", lambda data: data[:-3], lambda data: data[:9] + b"?" + data[10:]]
)
def test_a_damaged_file_costs_only_its_own_period(files, tmp_path, damage):
    for number in range(3):
        add(files, AT_MS + number * SAMPLE_MS, number)
    path = tmp_path / Period(SAMPLE_MS, AT_MS + SAMPLE_MS, 1).file_name
    path.write_bytes(damage(path.read_bytes()))
    first, lost, last = read(files, AT_MS + MINUTE_MS).series[0].memory_bytes
    assert (first, math.isnan(lost), last) == (0, True, 2)
    assert not path.exists()


def test_a_damaged_summary_is_written_again(files, tmp_path):
    add(files, AT_MS, 7)
    add(files, AT_MS + 5 * MINUTE_MS)
    summary = Period(5 * MINUTE_MS, AT_MS, 1)
    (tmp_path / summary.file_name).write_bytes(b"")
    assert files.load(summary) is None
    add(files, AT_MS + 6 * MINUTE_MS)
    assert files.load(summary).services["s1"].peaks[1] == 7


def test_files_of_a_later_format_are_left_alone(files, tmp_path):
    (later := tmp_path / f"30000-{AT_MS}-1.v2").write_bytes(b"new")
    add(files, AT_MS, 5)
    assert read(files, AT_MS).series[0].memory_bytes == [5]
    assert later.exists()


@pytest.mark.parametrize("age_ms", [DAY_MS, 7 * DAY_MS, 31 * DAY_MS])
def test_format_1_stays_readable(tmp_path, age_ms):
    files = HistoryFiles(shutil.copytree(GOLDEN, tmp_path / "copy"))
    service = read(files, AT_MS + age_ms, since_ms=AT_MS)
    assert service.series[0] == MetricSeries(
        service_id="s1", cpu_cores=[2], memory_bytes=[3], requests_per_s=[4], errors_per_s=[5],
        latency_p50_s=[6], latency_p95_s=[8],
    )  # fmt: skip
    assert service.peaks[0].memory_bytes == [4]
    [node] = read(files, AT_MS + age_ms, MetricSeries(node_id="n1"), since_ms=AT_MS).series
    assert node == MetricSeries(
        node_id="n1", cpu_cores=[1], memory_bytes=[2], host_cpu_used_cores=[3], host_cpu_cores=[4],
        host_memory_used_bytes=[5], host_memory_bytes=[6], host_disk_used_bytes=[7],
        host_disk_bytes=[8],
    )  # fmt: skip
