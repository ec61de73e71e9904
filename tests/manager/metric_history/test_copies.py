"""Managers copy the metric history from each other, and a series belongs to a service's id."""

import asyncio
import time

import pytest

from swarmpy.manager.metric_history import copies, files
from swarmpy.manager.metric_history.periods import HOUR_MS, Period, improvements, sample_values
from swarmpy.pb.metric_files_pb2 import CopyMetricFilesResponse
from tests.manager.tenants import tenants
from tests.manager.two_managers import two_managers

STEP_MS = 2 * HOUR_MS


def summary(number, samples=1):
    return Period(STEP_MS, number * STEP_MS, samples)


def names(directory):
    return {path.name for path in directory.glob("*.v1")}


async def store(managers, node_id, *periods):
    contents = {period: sample_values({}, {"s1": [1, 2]}) for period in periods}
    assert await managers.archives[node_id].store(contents, 0)


async def until_both_have(directory, periods):
    expected = {period.file_name for period in periods}
    async with asyncio.timeout(30):
        while not names(directory / "m1") == names(directory / "m2") == expected:
            await asyncio.sleep(0.01)


def test_only_files_with_more_samples_are_copied():
    offered = [summary(1, 5), summary(2, 5), summary(3, 5), summary(4, 5)]
    known = [summary(1, 4), summary(2, 5), summary(3, 6)]
    assert improvements(offered, known) == [summary(4, 5), summary(1, 5)]


async def test_the_leader_and_a_follower_catch_up_with_each_other_in_one_round(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(files, "BATCH_BYTES", 1)
    async with two_managers(history_dir=tmp_path) as managers:
        await store(managers, "m1", summary(1), summary(2), summary(3), summary(4, samples=1))
        await store(managers, "m2", summary(4, samples=9), summary(5))
        for node_id, manager in managers.managers.items():
            await copies.HistoryCopies(manager._ctx, managers.transports[node_id]).copy()
        await until_both_have(tmp_path, [*map(summary, (1, 2, 3, 5)), summary(4, samples=9)])


async def test_a_manager_whose_disk_was_full_catches_up_later(tmp_path, monkeypatch):
    monkeypatch.setattr(copies, "COPY_INTERVAL_S", 0.01)
    async with two_managers(history_dir=tmp_path) as managers:
        await store(managers, "m2")
        (tmp_path / "m2" / "partial").symlink_to("/dev/full")
        await store(managers, "m1", summary(1))
        channels = managers.transports["m2"].channels
        earlier_rounds = len(channels)
        async with asyncio.timeout(30):
            while len(channels) < earlier_rounds + 2:
                await asyncio.sleep(0.01)
        assert not names(tmp_path / "m2")
        (tmp_path / "m2" / "partial").unlink()
        await until_both_have(tmp_path, [summary(1)])


async def test_a_received_name_is_never_used_as_a_path(tmp_path, monkeypatch):
    async def respond(_self, _request):
        offered = (f"../{summary(1).file_name}", summary(2).file_name)
        return CopyMetricFilesResponse(files={name: {} for name in offered})

    monkeypatch.setattr(copies.HistoryCopies, "copy_metric_files", respond)
    async with two_managers(history_dir=tmp_path):
        await until_both_have(tmp_path, [summary(2)])
    assert not names(tmp_path)


@pytest.mark.parametrize("times", [{}, {"since_ms": 1}])
async def test_a_new_service_with_an_old_name_has_no_history(times):
    async with tenants() as swarm:
        old = swarm.service("b_web")
        values = sample_values({}, {old.id: [1, 2]})
        swarm.managers.archives["m1"].add(time.time_ns() // 1_000_000 - 1000, values)
        assert (await swarm.admin.metric_history(service="b_web", **times)).series
        async with swarm.store.update() as tx:
            tx.services.delete(old.id)
        await swarm.admin.create_service(old.spec)
        assert not (await swarm.admin.metric_history(service="b_web", **times)).series
