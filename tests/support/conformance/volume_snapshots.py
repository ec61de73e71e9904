"""Conformance suite for `interfaces.VolumeSnapshots`, and for volumes that are stored in pools."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from swarmpy.core.model.standby import MIN_POOL_BYTES
from swarmpy.core.model.volumes import engine_name
from swarmpy.errors import (
    AlreadyExists,
    InUse,
    InvalidInput,
    NotFound,
    StorageCorrupt,
    TaskRefused,
)
from swarmpy.interfaces import Dependencies, Runtime
from swarmpy.interfaces.volume_data import Staging
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.standby_pb2 import VOLUME_STORAGE_DIRECTORY, VOLUME_STORAGE_SUBVOLUME
from tests.support.conformance.behaviour import Behaviour
from tests.support.conformance.runtime import Bench, refuses
from tests.support.conformance.runtime_volumes import bound_plain_volume, stored
from tests.support.conformance.volume_data import (
    BufferStream,
    exported_files,
    plain_tar,
    restore,
    sync_pass,
)

LARGE = b"0123456789" * 20_000


@dataclass(frozen=True, slots=True)
class SnapshotBench:
    """Test fixture: `nodes.runtime` is the source, and `nodes.other` the standby."""

    nodes: Bench
    write: Callable[[Runtime, Volume, Mapping[str, bytes]], None]
    """Writes files into a live subvolume, as a task does."""
    read: Callable[[Runtime, Path], Mapping[str, bytes]]
    """Returns the files in the directory of a snapshot or a diverged copy."""

    def volume(self, suffix: str = "v") -> Volume:
        volume = bound_plain_volume(self.nodes, suffix)
        volume.storage, volume.spec.standby.pool_bytes = VOLUME_STORAGE_SUBVOLUME, MIN_POOL_BYTES
        return volume

    async def filled(self, files: Mapping[str, bytes]) -> Volume:
        """Return a volume that has these files on the source."""
        volume = self.volume()
        await restore(self.nodes.runtime.volume_data, volume, plain_tar(files))
        return volume

    async def start(self, volume: Volume) -> str:
        """Start a task on the source that mounts a volume at /data, and return its id."""
        task = self.nodes.task(Behaviour())
        task.spec.containers[0].mounts.add(source="data", target="/data")
        task.volumes["data"] = volume.id
        await self.nodes.runtime.prepare(task, Dependencies({}, {}, {}, {"data": volume}))
        await self.nodes.runtime.start(task.id)
        return task.id

    async def snapshot(self, runtime: Runtime, volume: Volume, key: str) -> Mapping[str, bytes]:
        """Return the files of a snapshot."""
        return self.read(runtime, await runtime.volume_snapshots.directory(volume.id, key))


type SnapshotPromise = Callable[[SnapshotBench], Awaitable[None]]


async def stream_of(source: Runtime, volume: Volume, key: str, parent: str = "") -> bytes:
    """Take a snapshot unless it exists, and return what `send` sends."""
    stream = BufferStream()
    await source.volume_snapshots.create(volume, key)
    assert 0 < await source.volume_snapshots.send(volume, key, parent, stream) < len(stream.sent)
    return bytes(stream.sent)


async def replicate(
    source: Runtime, target: Runtime, volume: Volume, key: str, parent: str = ""
) -> int:
    """Run a round, and return the bytes that were received."""
    data = await stream_of(source, volume, key, parent)
    return await target.volume_snapshots.receive(volume, key, BufferStream(data, 50_000))


async def a_failover_and_its_reversal_keep_every_copy(bench: SnapshotBench) -> None:
    old, new, volume = bench.nodes.runtime, bench.nodes.other, bench.volume()
    task_id = await bench.start(volume)
    identity = await old.volume_identity(engine_name(volume))
    bench.write(old, volume, {"large": LARGE, "log": b"1"})
    assert await replicate(old, new, volume, "s1") > len(LARGE)
    bench.write(old, volume, {"log": b"12"})
    assert await replicate(old, new, volume, "s2", "s1") < len(LARGE)
    bench.write(old, volume, {"log": b"12 and more"})
    assert await new.volume_snapshots.snapshots(volume.id) == ["s1", "s2"]

    await refuses(InUse, old.volume_snapshots.demote(volume, "f1"))
    await old.stop(task_id, 0)
    diverged = await old.volume_snapshots.demote(volume, "f1")
    assert diverged is not None
    assert await old.volume_snapshots.demote(volume, "f1") == diverged
    assert await old.volume_snapshots.demote(volume, "f2") is None
    assert await stored(bench.nodes, volume) is None
    assert await old.inspect(task_id) is None

    await refuses(NotFound, new.volume_snapshots.promote(volume, "s3", "f1"))
    await new.volume_snapshots.promote(volume, "s2", "f1")
    assert await new.volume_identity(engine_name(volume)) not in {"", identity}
    assert await exported_files(new.volume_data, volume) == {"large": LARGE, "log": b"12"}
    bench.write(new, volume, {"log": b"123"})
    await new.volume_snapshots.promote(volume, "s2", "f1")
    await refuses(AlreadyExists, new.volume_snapshots.promote(volume, "s1", "f2"))

    assert await replicate(new, old, volume, "s3", "s2") < len(LARGE)
    assert await bench.snapshot(old, volume, "s3") == {"large": LARGE, "log": b"123"}
    await old.volume_snapshots.release(volume.id)
    assert await old.volume_snapshots.snapshots(volume.id) == []
    assert bench.read(old, diverged) == {"large": LARGE, "log": b"12 and more"}
    for _ in range(2):
        await old.volume_snapshots.remove_diverged(volume.id, "f1")
    assert await old.volume_snapshots.stored() == []
    volume.removing = True
    await new.remove_volume(volume)
    assert await new.volume_snapshots.stored() == []


async def a_snapshot_never_changes_and_outlives_its_parent(bench: SnapshotBench) -> None:
    source, standby = bench.nodes.runtime, bench.nodes.other
    await refuses(NotFound, source.volume_snapshots.create(bench.volume(), "s1"))
    assert await source.volume_snapshots.stored() == []
    volume = await bench.filled({"a": b"1"})
    await refuses(InvalidInput, source.volume_snapshots.create(volume, "../s1"))
    received = await replicate(source, standby, volume, "s1")
    bench.write(source, volume, {"b": b"2"})
    assert await replicate(source, standby, volume, "s1") == received
    volume.identity = f"{volume.id}:other"
    await refuses(NotFound, source.volume_snapshots.create_without_engine(volume, "s2"))
    volume.identity = await source.volume_identity(engine_name(volume))
    await source.volume_snapshots.create_without_engine(volume, "s2")
    assert await source.volume_snapshots.snapshots(volume.id) == ["s1", "s2"]
    await replicate(source, standby, volume, "s2", "s1")
    for runtime in (source, standby):
        assert await bench.snapshot(runtime, volume, "s1") == {"a": b"1"}
        for _ in range(2):
            await runtime.volume_snapshots.remove(volume.id, "s1")
        assert await bench.snapshot(runtime, volume, "s2") == {"a": b"1", "b": b"2"}
        await refuses(NotFound, runtime.volume_snapshots.directory(volume.id, "s1"))
    await refuses(NotFound, source.volume_snapshots.send(volume, "s2", "s1", BufferStream()))
    for runtime in (source, standby):
        await runtime.volume_snapshots.release(volume.id)
    assert await standby.volume_snapshots.stored() == []
    assert await source.volume_snapshots.stored() == [volume.id]
    assert await exported_files(source.volume_data, volume) == {"a": b"1", "b": b"2"}


async def a_bad_stream_leaves_nothing(bench: SnapshotBench) -> None:
    source, standby = bench.nodes.runtime, bench.nodes.other
    volume, snapshots = await bench.filled({"a": b"1"}), standby.volume_snapshots
    await replicate(source, standby, volume, "s1")
    await stream_of(source, volume, "s2", "s1")
    bench.write(source, volume, {"large": LARGE})
    good = await stream_of(source, volume, "s3", "s1")
    middle = len(good) // 2
    for bad in (
        b"",
        good[:middle],
        good[:-1],
        good[:middle] + bytes([good[middle] ^ 1]) + good[middle + 1 :],
        await stream_of(source, volume, "s3", "s2"),  # its parent was never sent
        await stream_of(source, volume, "s2", "s1"),  # it is another snapshot
    ):
        await refuses(StorageCorrupt, snapshots.receive(volume, "s3", BufferStream(bad)))
        assert await snapshots.snapshots(volume.id) == ["s1"]
    await snapshots.receive(volume, "s3", BufferStream(good))
    assert await bench.snapshot(standby, volume, "s3") == {"a": b"1", "large": LARGE}


async def a_round_after_a_restore_sends_the_restored_data(bench: SnapshotBench) -> None:
    source, standby = bench.nodes.runtime, bench.nodes.other
    volume = await bench.filled({"old": b"1", "both": b"2"})
    await replicate(source, standby, volume, "s1")
    await restore(source.volume_data, volume, plain_tar({"new": b"3", "both": b"4"}))
    await replicate(source, standby, volume, "s2", "s1")
    assert await bench.snapshot(standby, volume, "s2") == {"new": b"3", "both": b"4"}


async def a_conversion_keeps_the_earlier_copy_until_it_is_removed(bench: SnapshotBench) -> None:
    runtime, files = bench.nodes.runtime, {"a": b"1"}
    data, before = runtime.volume_data, bench.volume()
    before.storage = VOLUME_STORAGE_DIRECTORY
    await restore(data, before, plain_tar(files))
    for storage in (VOLUME_STORAGE_SUBVOLUME, VOLUME_STORAGE_DIRECTORY):
        after = bench.volume()
        after.storage, after.engine_name = storage, f"{after.spec.name}.{storage}"
        await sync_pass((data, before), (data, after))
        assert await data.staged() == [Staging(after.id, "move")]
        await data.commit(after, "move", replace=False)
        await data.discard(Staging(after.id, "move"))
        found = await stored(bench.nodes, after)
        assert found is not None
        assert (found.is_subvolume, found.is_local) == (storage == VOLUME_STORAGE_SUBVOLUME, True)
        assert await exported_files(data, before) == files
        await runtime.remove_volume(before, await runtime.volume_identity(engine_name(before)))
        assert await stored(bench.nodes, before) is None
        assert await exported_files(data, after) == files
        before = after
    assert await runtime.volume_snapshots.stored() == []
    await runtime.remove_volume(before)


async def a_task_never_gets_an_empty_subvolume_in_place_of_data(bench: SnapshotBench) -> None:
    runtime, volume = bench.nodes.runtime, bench.volume()
    volume.identity = "known"
    await refuses(TaskRefused, bench.start(volume))
    assert await stored(bench.nodes, volume) is None

    volume.storage = VOLUME_STORAGE_DIRECTORY
    await restore(runtime.volume_data, volume, plain_tar({"a": b"1"}))
    volume = bench.volume()
    await runtime.stop(await bench.start(volume), 0)
    assert await exported_files(runtime.volume_data, volume) == {"a": b"1"}
    await refuses(NotFound, runtime.volume_snapshots.create(volume, "s1"))
    await runtime.remove_volume(volume)


async def a_later_volume_of_the_same_name_adopts_the_pool(bench: SnapshotBench) -> None:
    runtime, earlier, later = (
        bench.nodes.runtime,
        await bench.filled({"a": b"1"}),
        bench.volume("w"),
    )
    await bench.start(later)
    await runtime.volume_snapshots.create(later, "s1")
    await runtime.volume_snapshots.release(earlier.id)
    assert await runtime.volume_snapshots.stored() == [later.id]
    assert await bench.snapshot(runtime, later, "s1") == {"a": b"1"}


async def a_pool_has_its_stated_size(bench: SnapshotBench) -> None:
    snapshots, volume = bench.nodes.other.volume_snapshots, bench.volume()
    for size_bytes in (MIN_POOL_BYTES, 2 * MIN_POOL_BYTES):
        volume.spec.standby.pool_bytes = size_bytes
        usage = await snapshots.prepare(volume)
        assert size_bytes / 2 < usage.free_bytes <= usage.total_bytes == size_bytes
        assert not usage.can_grow
    volume.spec.standby.pool_bytes = 0
    assert (await snapshots.prepare(volume)).can_grow
    assert await snapshots.stored() == [volume.id]
    assert await bench.nodes.runtime.volume_snapshots.stored() == []


SNAPSHOT_PROMISES: tuple[SnapshotPromise, ...] = (
    a_failover_and_its_reversal_keep_every_copy,
    a_snapshot_never_changes_and_outlives_its_parent,
    a_bad_stream_leaves_nothing,
    a_round_after_a_restore_sends_the_restored_data,
    a_conversion_keeps_the_earlier_copy_until_it_is_removed,
    a_task_never_gets_an_empty_subvolume_in_place_of_data,
    a_later_volume_of_the_same_name_adopts_the_pool,
    a_pool_has_its_stated_size,
)
