"""The local copy that a backup uploads."""

from contextlib import asynccontextmanager, nullcontext

import pytest

from swarmpy.core.cluster.free_disk import STORAGE_RESERVE
from swarmpy.errors import StorageFull, TimedOut, Unavailable
from swarmpy.pb.storage_pb2 import FileSystemUsage
from swarmpy.runtime.storage.volume_data import mirror
from swarmpy.runtime.storage.volume_data.staging import opened
from swarmpy.runtime.storage.volume_data.syscalls import timestamps_track_mapped_writes
from tests.runtime.volume_data.trees import VOLUME, describe


@pytest.mark.system
async def test_the_copy_has_everything_that_was_written_before_the_pause(everything):
    root = everything.root

    @asynccontextmanager
    async def paused():
        (root / "plain").write_bytes(b"changed")
        (root / "empty").rename(root / "renamed")
        yield
        expected.update(describe(root))
        (root / "later").touch()

    expected = {}
    assert describe(await everything.data.mirror(VOLUME, "b", paused)) == expected


async def test_an_update_leaves_unchanged_files_alone_so_that_restic_skips_them(source):
    (source.root / "same").write_text("same")
    source.clock.offset_s = 60
    copy = await source.data.mirror(VOLUME, "b", nullcontext)
    before = (copy / "same").stat()
    (source.root / "new").write_text("new")
    assert await source.data.mirror(VOLUME, "b", nullcontext) == copy
    after = (copy / "same").stat()
    assert (copy / "new").read_text() == "new"
    assert after.st_ino == before.st_ino
    assert (after.st_ctime_ns == before.st_ctime_ns) == has_reliable_times(source.root)


async def test_a_copy_recovers_from_a_pause_that_ran_out(source):
    @asynccontextmanager
    async def too_short():
        yield
        raise TimedOut("the limit has passed")

    (source.root / "old").write_text("old")
    with pytest.raises(TimedOut):
        await source.data.mirror(VOLUME, "b", too_short)
    (source.root / "old").rename(source.root / "new")
    assert describe(await source.data.mirror(VOLUME, "b", nullcontext)) == describe(source.root)


async def test_data_that_is_replaced_during_the_copy_is_not_returned(source):
    @asynccontextmanager
    async def restored():
        source.root.rename(source.root.with_name("replaced"))
        source.create()
        yield

    with pytest.raises(Unavailable, match="was replaced"):
        await source.data.mirror(VOLUME, "b", restored)


@pytest.mark.system
async def test_without_room_nothing_is_copied_or_paused(small_target):
    (small_target.create() / "file").write_bytes(bytes(1000))
    with pytest.raises(StorageFull, match="no room for a local copy"):
        await small_target.data.mirror(VOLUME, "b", pytest.fail)
    assert list(small_target.staging.rglob("file")) == []


async def test_each_update_needs_room_only_for_what_has_grown(source, monkeypatch):
    (source.root / "old").write_bytes(b"x" * (2 << 20))
    copy = await source.data.mirror(VOLUME, "b", nullcontext)
    total_bytes = 100 << 30
    free_bytes = STORAGE_RESERVE.bytes_of(total_bytes) + (1 << 20)
    space = FileSystemUsage(total_bytes=total_bytes, free_bytes=free_bytes)
    monkeypatch.setattr(mirror, "disk_space", lambda _: space)
    await source.data.mirror(VOLUME, "b", nullcontext)
    (source.root / "new").write_bytes(b"x" * (2 << 20))
    with pytest.raises(StorageFull, match="needs 2 MiB"):
        await source.data.mirror(VOLUME, "b", pytest.fail)
    assert not (copy / "new").exists()


async def test_a_copy_ends_if_something_else_fills_the_disk(source, monkeypatch):
    (source.root / "file").write_text("rows")
    free = iter([50 << 30])
    monkeypatch.setattr(mirror, "SPACE_CHECK_S", 0)
    monkeypatch.setattr(mirror, "disk_space", lambda _: FileSystemUsage(free_bytes=next(free, 0)))
    with pytest.raises(StorageFull, match="MiB are free"):
        await source.data.mirror(VOLUME, "b", pytest.fail)


def has_reliable_times(directory):
    with opened(directory) as descriptor:
        return timestamps_track_mapped_writes(descriptor)
