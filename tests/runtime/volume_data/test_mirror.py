"""The local copy that a backup uploads."""

import os
import shutil
import subprocess
from contextlib import asynccontextmanager, nullcontext

import pytest

from swarmpy.core.cluster.free_disk import STORAGE_RESERVE
from swarmpy.errors import StorageFull, TimedOut, Unavailable
from swarmpy.pb.storage_pb2 import FileSystemUsage
from swarmpy.runtime.storage.volume_data import mirror
from swarmpy.runtime.storage.volume_data.staging import opened
from swarmpy.runtime.storage.volume_data.syscalls import timestamps_track_mapped_writes
from tests.runtime.volume_data.trees import MEBIBYTE, VOLUME, Node, describe, write_sparse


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


async def test_a_damaged_block_in_the_copy_of_a_changed_file_is_repaired(source):
    (source.root / "table").write_bytes(b"rows")
    copy = await source.data.mirror(VOLUME, "b", nullcontext)
    (copy / "table").write_bytes(b"junk")
    (source.root / "table").touch()
    await source.data.mirror(VOLUME, "b", nullcontext)
    assert (copy / "table").read_bytes() == b"rows"


@pytest.fixture
def disk(mkfs, tmp_path, _root):
    """A node on a file system of its own."""
    if not shutil.which(mkfs[0]):
        pytest.skip(f"needs {mkfs[0]}: run scripts/test --ci as root")
    image, directory = tmp_path / "disk.img", tmp_path / "disk"
    write_sparse(image, 4 << 30, [])
    directory.mkdir()
    subprocess.run([*mkfs, "-q", image], check=True)
    subprocess.run(["mount", "-oloop", image, directory], check=True)
    yield Node(directory)
    subprocess.run(["umount", directory], check=True)
    image.unlink()


@pytest.mark.system
@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("mkfs", "attribute", "is_shared"),
    [
        pytest.param(["mkfs.xfs"], "", True, id="xfs"),
        pytest.param(["mkfs.xfs", "-mreflink=0"], "", False, id="xfs without reflinks"),
        pytest.param(["mkfs.btrfs"], "", True, id="btrfs"),
        pytest.param(["mkfs.btrfs"], "+C", False, id="btrfs with nodatacow"),
    ],
)
async def test_large_files_are_cloned_where_possible(disk, attribute, is_shared, monkeypatch):
    monkeypatch.setattr(mirror, "CLONE_RANGE_BYTES", MEBIBYTE)
    root = disk.create()
    if attribute:
        subprocess.run(["chattr", attribute, root], check=True)
    sizes = {"same": 3_000_001, "grows": 5_000_001, "shrinks": 2_000_001, "becomes small": 9}
    for name in (*sizes, "becomes sparse"):
        (root / name).write_bytes(os.urandom(sizes["same"]))

    def overwrite():
        for name, size in sizes.items():
            with (root / name).open("r+b") as file:
                file.truncate(size)
                file.seek(size // 2)
                file.write(os.urandom(4))

    @asynccontextmanager
    async def paused():
        overwrite()
        write_sparse(root / "becomes sparse", 4 * MEBIBYTE, [MEBIBYTE])
        yield
        expected.update(describe(root))
        overwrite()

    expected = {}
    for _ in range(2):
        copy = await disk.data.mirror(VOLUME, "b", paused)
        assert describe(copy) == expected
    for name in ("same", "grows", "shrinks"):
        extents = subprocess.check_output(["filefrag", "-v", name], cwd=copy, text=True)
        assert ("shared" in extents) == is_shared


def has_reliable_times(directory):
    with opened(directory) as descriptor:
        return timestamps_track_mapped_writes(descriptor)
