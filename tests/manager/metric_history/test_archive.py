"""A disk that fails or stalls costs the metric history no recent sample, and blocks nothing."""

import asyncio
import threading
from contextlib import closing

import pytest

from swarmpy.concurrency.task_group import cancel_and_wait
from swarmpy.manager.metric_history import archive as limits
from swarmpy.manager.metric_history.archive import MetricArchive
from swarmpy.manager.metric_history.files import HistoryFiles
from swarmpy.manager.metric_history.periods import sample_values
from swarmpy.manager.metric_history.query import query_of
from swarmpy.pb.metric_history_pb2 import GetMetricHistoryRequest, MetricSeries
from tests.manager.stopped_clock import EPOCH_S, StoppedClock, settle

NOW_MS = int(EPOCH_S * 1000)


@pytest.fixture
async def archive(tmp_path):
    with closing(MetricArchive(tmp_path)) as opened:
        writing = asyncio.create_task(opened.write_samples(StoppedClock()))
        yield opened
        await cancel_and_wait([writing])


async def add(archive, number):
    """Add a sample, and wait until the archive has tried to write it."""
    archive.add(NOW_MS - 1000 + number, sample_values({}, {"s1": [0, number]}))
    await settle()
    await archive.with_files(HistoryFiles.periods)
    await settle()


async def read(archive, **request):
    query = query_of(GetMetricHistoryRequest(**request), NOW_MS)
    history = await archive.read([MetricSeries(service_id="s1")], query)
    return list(history.series[0].memory_bytes), list(history.warnings)


async def test_samples_wait_in_memory_while_the_disk_is_full(archive, tmp_path):
    await add(archive, 1)
    (tmp_path / "partial").symlink_to("/dev/full")
    await add(archive, 2)
    values, [warning] = await read(archive)
    assert values == [1, 2]
    assert "No space left" in warning
    (tmp_path / "partial").unlink()
    await add(archive, 3)
    with closing(MetricArchive(tmp_path)) as restarted:
        assert await read(restarted) == await read(archive) == ([1, 2, 3], [])


async def test_a_stalled_disk_leaves_the_samples_in_memory_readable(archive, monkeypatch):
    monkeypatch.setattr(limits, "READ_TIMEOUT_S", 0.01)
    monkeypatch.setattr(limits, "UNWRITTEN_MAX", 3)
    resumed = threading.Event()
    stall = asyncio.create_task(archive.with_files(lambda _: resumed.wait()))
    try:
        await settle()
        for number in range(5):
            archive.add(NOW_MS - 1000 + number, sample_values({}, {"s1": [0, number]}))
        assert await read(archive, latest_only=True) == ([4], [])
        values, [warning] = await read(archive)
        assert values == [2, 3, 4]
        assert "does not respond" in warning
    finally:
        resumed.set()
        await stall
