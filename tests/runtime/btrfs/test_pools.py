"""Real pools under faults: reboots, full disks, lost and damaged files, and stalled transfers."""

import asyncio
import fcntl
import json
import os
import subprocess
from contextlib import contextmanager

import pytest

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.volumes import engine_name
from swarmpy.core.storage.standby.sizing import MIB
from swarmpy.errors import InUse, StorageFull, TaskRefused, WrongState
from swarmpy.interfaces import Dependencies
from swarmpy.runtime.storage.btrfs import streams, subvolumes
from swarmpy.runtime.storage.btrfs.pool import DATA, Marker
from swarmpy.runtime.storage.btrfs.pools import GROWTH_CHECK_S, Pools
from swarmpy.runtime.storage.volume_data.staging import opened
from swarmpy.system import linux
from tests.conformance.conftest import IMAGE, docker_host, docker_runtime, engine_pools, node_id
from tests.runtime.btrfs.make_golden import GOLDEN
from tests.support.conformance.behaviour import Behaviour, as_shell
from tests.support.conformance.runtime import Bench
from tests.support.conformance.volume_data import BufferStream, plain_tar, restore
from tests.support.conformance.volume_snapshots import SnapshotBench, replicate, stream_of

__all__ = ["docker_host", "docker_runtime", "engine_pools", "node_id"]
pytestmark = [pytest.mark.slow, pytest.mark.engine]


@pytest.fixture
def bench(engine_pools, docker_runtime, node_id):
    runtimes = docker_runtime(node_id), docker_runtime(f"{node_id}x")
    nodes = Bench(*runtimes, node_id, lambda behaviour: as_shell(behaviour, IMAGE))
    return SnapshotBench(nodes, engine_pools.write, engine_pools.read)


def loop_devices(pool):
    listing = ["losetup", "--noheadings", "--output=NAME", "--associated", pool.path / "pool.img"]
    return subprocess.check_output(listing, text=True).split()


@contextmanager
def pools_in(root):
    pools = Pools(root, "node1")
    try:
        yield pools
    finally:
        pools.close()
        for volume_id in pools.volume_ids():
            pools.find(volume_id).destroy()


@contextmanager
def host_disk(tmp_path, kind, size_bytes):
    """Yield a mounted file system, as the one that has the engine's directory."""
    image, root = tmp_path / "host.img", tmp_path / "host"
    root.mkdir()
    image.touch()
    os.truncate(image, size_bytes)
    subprocess.run([f"mkfs.{kind}", "-q", image], check=True, capture_output=True)
    subprocess.run(["mount", "-o", "loop", image, root], check=True)
    try:
        yield root
    finally:
        linux.unmount(root)
        image.unlink()


def fill(path):
    with pytest.raises(OSError, match="No space"), path.open("wb", buffering=0) as file:  # noqa: PT012
        while True:
            file.write(bytes(4 * MIB))


@pytest.mark.usefixtures("engine_pools")
def test_a_pool_of_format_1_opens_and_a_later_format_is_refused(tmp_path):
    subprocess.run(["tar", "-C", tmp_path, "-xf", GOLDEN / "pool-1.tar.xz"], check=True)
    with pools_in(tmp_path) as pools:
        pool = pools.open("volume1")
        assert pool.marker() == Marker("volume1", "node1", 64 * MIB)
        assert pool.snapshot_ids() == ["s1"]
        pool.remove_incomplete()
        found = {path.parts[-4:-2]: path.read_text() for path in pool.mounted.glob("*/*/data/file")}
        assert found == {
            ("live", "task1"): "live",
            ("snapshots", "s1"): "s1",
            ("diverged", "failover1"): "failover1",
        }
        pools.close()
        linux.unmount(pool.mounted)
        (pool.path / "pool.json").write_text(json.dumps({"version": 2}))
        with pytest.raises(WrongState, match="format version 2"):
            pools.open("volume1")


@pytest.mark.usefixtures("engine_pools")
def test_the_limit_file_of_format_1_is_read_and_written(tmp_path):
    subprocess.run(["tar", "-C", tmp_path, "-xf", GOLDEN / "pool-1.tar.xz"], check=True)
    golden = (GOLDEN / "pool-1-limit").read_bytes()
    with pools_in(tmp_path) as pools:
        pool = pools.open("volume1")
        pool.write_marker(Marker("volume1", "node1", 0))
        (pool.path / "limit").write_bytes(golden)
        assert pool.usage().room_bytes == 65 * MIB - pool.file_bytes()
        (pool.path / "limit").unlink()
        pool.set_limit(65 * MIB)
        assert (pool.path / "limit").read_bytes() == golden


async def test_a_pool_is_mounted_again_and_is_never_an_empty_directory(bench, engine_pools):
    runtime, volume = bench.nodes.runtime, await bench.filled({"a": b"1"})
    name, pool = engine_name(volume), engine_pools.pool(volume)
    identity = await runtime.volume_identity(name)
    task_id = await bench.start(volume)
    [device] = loop_devices(pool)

    linux.unmount(pool.mounted)  # the container still has the file system
    assert await runtime.volume_identity(name) == identity
    assert loop_devices(pool) == [device]

    await runtime.stop(task_id, 0)
    linux.unmount(pool.mounted)  # as after a reboot
    with pytest.raises(TaskRefused, match="no such file"):
        await runtime.restart(task_id, "")
    assert await runtime.volume_identity(name) == identity
    await runtime.restart(task_id, "")
    assert await bench.nodes.run(task_id, "cat", "/data/a") == (b"1", 0)

    await runtime.stop(task_id, 0)
    linux.unmount(pool.mounted)
    (pool.path / "pool.img").unlink()
    assert await runtime.volume_identity(name) == ""
    assert name not in [found.name for found in await runtime.stored_volumes()]
    await restore(runtime.volume_data, volume, plain_tar({"b": b"2"}))
    assert await bench.nodes.run(await bench.start(volume), "ls", "/data") == (b"b\n", 0)


@pytest.mark.long
async def test_a_damaged_pool_is_kept_until_its_volume_is_removed(bench, engine_pools):
    runtime, volume = bench.nodes.runtime, await bench.filled({"a": b"1"})
    pool = engine_pools.pool(volume)
    linux.unmount(pool.mounted)
    (pool.path / "pool.img").unlink()
    (pool.path / "pool.img").write_bytes(b"damaged!" * MIB)
    assert await runtime.volume_identity(engine_name(volume)) == ""
    with pytest.raises(TaskRefused, match="cannot be mounted"):
        await bench.start(volume)
    for call in (
        runtime.volume_snapshots.prepare(volume),
        runtime.volume_snapshots.release(volume.id),
        restore(runtime.volume_data, volume, plain_tar({})),
    ):
        with pytest.raises(WrongState, match="cannot be mounted"):
            await call
    assert (pool.path / "pool.img").read_bytes() == b"damaged!" * MIB
    volume.removing = True
    await runtime.remove_volume(volume)
    assert not pool.path.exists()


async def test_a_volume_gets_the_files_of_its_image_and_supports_sub_paths(bench, engine_pools):
    runtime, volume = bench.nodes.runtime, bench.volume()
    volume.has_sub_paths = True
    needs = Dependencies({}, {}, {}, {"data": volume})
    first, second = bench.nodes.task(Behaviour()), bench.nodes.task(Behaviour())
    first.spec.containers[0].mounts.add(source="data", target="/etc")
    second.spec.containers[0].mounts.add(source="data", target="/data", sub_path="part")
    second.spec.pod.fs_group = 1234
    await runtime.prepare(first, needs)
    assert "hosts" in os.listdir(engine_pools.data(volume))  # noqa: PTH208
    await runtime.prepare(second, needs)
    await runtime.start(second.id, "main")
    assert await bench.nodes.run(second.id, "touch", "/data/new") == (b"", 0)
    assert (engine_pools.data(volume) / "part/new").stat().st_gid == 1234


@pytest.mark.long
async def test_a_full_pool_fails_a_round_and_keeps_the_last_snapshot(bench, engine_pools):
    source, standby = bench.nodes.runtime, bench.nodes.other
    volume = await bench.filled({"a": b"1"})
    await replicate(source, standby, volume, "s1")
    fill(engine_pools.data(volume) / "large")
    assert (await source.volume_snapshots.prepare(volume)).free_bytes < 8 * MIB
    larger = bench.volume()
    larger.spec.standby.pool_bytes *= 2
    await source.volume_snapshots.prepare(larger)
    bench.write(source, volume, {"more": bytes(64 * MIB)})
    data = await stream_of(source, larger, "s2", "s1")
    with pytest.raises(StorageFull, match="is full"):
        await standby.volume_snapshots.receive(volume, "s2", BufferStream(data))
    assert await standby.volume_snapshots.snapshots(volume.id) == ["s1"]
    assert await bench.snapshot(standby, volume, "s1") == {"a": b"1"}
    await standby.volume_snapshots.receive(larger, "s2", BufferStream(data))
    assert await bench.snapshot(standby, volume, "s2") == await bench.snapshot(source, volume, "s2")


class StalledStream(BufferStream):
    def __init__(self, data):
        super().__init__(data)
        self.has_stalled = asyncio.Event()

    async def receive(self):
        if (frame := await super().receive()) is None:
            self.has_stalled.set()
            await asyncio.Event().wait()
        return frame


async def test_a_stalled_transfer_delays_no_promotion_and_leaves_nothing(bench, engine_pools):
    source, standby = bench.nodes.runtime, bench.nodes.other
    volume = await bench.filled({"a": b"1"})
    await replicate(source, standby, volume, "s1")
    bench.write(source, volume, {"large": bytes(8 * MIB)})
    stream = StalledStream((await stream_of(source, volume, "s2", "s1"))[: 4 * MIB])
    await source.volume_snapshots.demote(volume, "f1")
    async with TaskGroup() as group:
        receiving = group.create_task(standby.volume_snapshots.receive(volume, "s2", stream))
        await stream.has_stalled.wait()
        await standby.volume_snapshots.promote(volume, "s1", "f1")
        snapshots = engine_pools.pool(volume).snapshots
        assert (snapshots / "s2").exists()
        assert await standby.volume_snapshots.snapshots(volume.id) == ["s1"]
        receiving.cancel()
    assert [path.name for path in snapshots.iterdir()] == ["s1"]
    assert bench.read(standby, engine_pools.data(volume)) == {"a": b"1"}


@pytest.mark.long
async def test_nested_subvolumes_fail_a_round_and_are_removed_with_the_volume(bench, engine_pools):
    runtime, volume = bench.nodes.runtime, await bench.filled({"a": b"1"})
    await runtime.volume_snapshots.create(volume, "s1")
    pool = engine_pools.pool(volume)
    subvolumes.create(engine_pools.data(volume) / "nested")
    with pytest.raises(WrongState, match="contains btrfs subvolumes"):
        await runtime.volume_snapshots.create(volume, "s2")
    await runtime.remove_volume(volume)
    assert not list(pool.live.iterdir())


@pytest.mark.long
@pytest.mark.usefixtures("engine_pools")
async def test_a_pool_grows_while_it_is_written_and_a_full_host_does_not_harm_it(tmp_path):
    with host_disk(tmp_path, "ext4", 4096 * MIB) as root, pools_in(root / "pools") as pools:
        with pytest.raises(StorageFull, match="no room for a pool of 4096 MiB"):
            pools.create("volume1", 4096 * MIB)
        with pytest.raises(StorageFull, match="without disk pressure"):
            pools.create("volume1", 3000 * MIB)
        assert not list(pools.root.iterdir())
        pool = pools.create("volume1", 0)
        pool.set_limit(1100 * MIB)
        with (pool.mounted / "large").open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, 600 * MIB)
        pool.grow()
        assert (pool.file_bytes(), pool.usage().can_grow) == (1024 * MIB, False)
        pool.set_limit(0)
        async with asyncio.timeout(60):
            while pool.usage().total_bytes == 1024 * MIB:
                await asyncio.sleep(0.1)
        subprocess.run(["fstrim", pool.mounted], check=True)
        pool.check()
        with (root / "other").open("wb") as file, pytest.raises(OSError, match="No space"):
            os.posix_fallocate(file.fileno(), 0, 4096 * MIB)
        assert not pool.usage().can_grow
        (pool.mounted / "file").write_bytes(b"1" * 100 * MIB)
        subvolumes.commit(pool.mounted)
        linux.unmount(pool.mounted)
        assert (pools.open("volume1").mounted / "file").read_bytes() == b"1" * 100 * MIB


@pytest.mark.long
@pytest.mark.usefixtures("engine_pools")
def test_a_pool_that_was_full_accepts_new_files_after_it_has_grown(tmp_path):
    with pools_in(tmp_path) as pools:
        for attempt in range(4):  # the kernel's refusal depends on timing
            pool = pools.create(f"volume{attempt}", 256 * MIB)
            partial = pool.snapshots / "partial"
            subvolumes.create(partial)
            fill(partial / "large")
            pool.remove_incomplete()
            pool.write_marker(Marker(f"volume{attempt}", "node1", 512 * MIB))
            pool.grow()
            subvolumes.create(pool.snapshots / "s1")
            (pool.snapshots / "s1/large").write_bytes(bytes(300 * MIB))
            subvolumes.commit(pool.mounted)
            pool.mark_complete("s1")
            assert pool.snapshot_ids() == ["s1"]
            pool.destroy()


@pytest.mark.usefixtures("engine_pools")
async def test_a_pool_grows_while_another_is_busy(tmp_path):
    with pools_in(tmp_path) as pools:
        busy, other = pools.create("busy", 256 * MIB), pools.create("other", 256 * MIB)
        with opened(busy.path) as descriptor:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            await asyncio.sleep(5 * GROWTH_CHECK_S)
            other.write_marker(Marker("other", "node1", 384 * MIB))
            async with asyncio.timeout(30):
                while other.usage().total_bytes == 256 * MIB:
                    await asyncio.sleep(0.1)
        assert other.file_bytes() == 384 * MIB


@pytest.mark.usefixtures("engine_pools")
async def test_a_host_with_btrfs_needs_no_pool_file(tmp_path):
    with host_disk(tmp_path, "btrfs", 256 * MIB) as root, pools_in(root / "pools") as pools:
        source, standby = pools.create("source", 0), pools.create("standby", 0)
        assert not list(root.glob("pools/*/pool.img"))
        assert os.statvfs(standby.snapshots).f_flag & os.ST_NODEV
        live = source.live / "task1"
        source.create_live(live)
        (live / DATA / "large").write_bytes(bytes(MIB))
        for key, parent in (("s1", ""), ("s2", "s1")):
            (live / DATA / "file").write_text(key)
            subvolumes.snapshot(live, source.snapshots / key, read_only=True)
            sent = BufferStream()
            sent_bytes = await streams.send(source, key, parent, sent)
            await streams.receive(standby, key, BufferStream(bytes(sent.sent)))
            standby.mark_complete(key)
            assert (standby.snapshots / key / DATA / "file").read_text() == key
            assert (sent_bytes < MIB) == bool(parent)


@pytest.mark.long
async def test_another_node_lists_a_pool_and_removes_it_once_it_is_unused(bench, engine_pools):
    runtime, volume = bench.nodes.runtime, await bench.filled({"a": b"1"})
    later, pool = bench.nodes.other.volume_snapshots, engine_pools.pool(volume)

    async def listed():
        return next(one for one in await later.list_pools() if one.name == pool.path.name)

    await runtime.volume_snapshots.create(volume, "round-0000000001234-a")
    task_id = await bench.start(volume)
    with pytest.raises(InUse):
        await later.remove_pool(await listed())
    await runtime.stop(task_id, 0)
    linux.unmount(pool.mounted)  # as after a reboot
    found = await listed()
    assert (found.volume_id, found.snapshot_at_ms, found.size_bytes) == (volume.id, 1234, 256 * MIB)
    assert (found.engine_volumes, found.containers) == ([engine_name(volume)], [])
    await later.remove_pool(found)
    assert not pool.path.exists()
    assert engine_name(volume) not in engine_pools.docker("volume", "ls")
