"""The incremental copy of a volume to another node."""

import mmap
import os
import random
import shutil
import stat
import tracemalloc
from contextlib import suppress

import psutil
import pytest

from swarmpy.errors import StorageCorrupt, StorageFull, Unavailable, WrongState
from swarmpy.runtime.storage.volume_data.manifest import CHUNK_BYTES
from swarmpy.runtime.storage.volume_data.staging import opened
from swarmpy.runtime.storage.volume_data.syscalls import timestamps_track_mapped_writes
from tests.runtime.volume_data.trees import MEBIBYTE, VOLUME, describe, write_sparse
from tests.support.conformance.volume_data import sync_pass

DATA = random.Random(1).randbytes(4 * MEBIBYTE)


async def copied_bytes(source, target):
    result = await sync_pass(source.side, target.side)
    assert describe(target.staged_tree) == describe(source.root)
    return result.sent_bytes


def overwrite(path, offset, data):
    """Change a file's content, and keep its size and mtime."""
    before = path.stat()
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(data)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


@pytest.mark.system
async def test_a_copy_keeps_everything(everything, target):
    os.mknod(everything.root / "whiteout", stat.S_IFCHR)
    assert await copied_bytes(everything, target) > 0
    assert await copied_bytes(everything, target) == 0
    await target.data.commit(VOLUME, "move")
    assert describe(target.root) == describe(everything.root)


async def test_only_changed_blocks_are_sent_even_within_the_timestamp_granularity(source, target):
    (source.root / "large").write_bytes(DATA)
    assert await copied_bytes(source, target) == len(DATA)
    overwrite(source.root / "large", MEBIBYTE + 5, b"changed")
    assert await copied_bytes(source, target) == CHUNK_BYTES
    with (source.root / "large").open("ab") as file:
        file.write(b"appended")
    assert await copied_bytes(source, target) == len(b"appended")


async def test_an_old_file_is_not_read_again_unless_it_is_written_through_mmap(source, target):
    (source.root / "large").write_bytes(DATA)
    with opened(source.root) as root:
        may_skip = timestamps_track_mapped_writes(root)
    source.clock.offset_s = 60
    with (source.root / "large").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        mapped[0:5] = b"first"
        await copied_bytes(source, target)
        before = psutil.Process().io_counters().read_chars
        await sync_pass(source.side, target.side)
        assert (psutil.Process().io_counters().read_chars - before < MEBIBYTE) == may_skip
        mapped[0:5] = b"again"
        assert await copied_bytes(source, target) == CHUNK_BYTES


async def test_new_holes_are_copied(source, target):
    (source.root / "file").write_bytes(DATA)
    await copied_bytes(source, target)
    write_sparse(source.root / "file", len(DATA), [2 * MEBIBYTE])
    assert await copied_bytes(source, target) <= 65536


def change_randomly(root, rng):
    """Names that sort differently with and without a following slash exercise the walk order."""

    def random_path():
        return root.joinpath(*rng.choices(["a", "a b", "a.", "a0", "b"], k=rng.randint(1, 3)))

    def remove(path):
        shutil.rmtree(path) if path.is_dir() else path.unlink(missing_ok=True)

    path = random_path()
    changes = [
        lambda: path.mkdir(parents=True),
        lambda: path.write_bytes(DATA[: rng.choice([0, 10, CHUNK_BYTES, 3 * CHUNK_BYTES + 1])]),
        lambda: overwrite(path, rng.randrange(2 * CHUNK_BYTES), rng.randbytes(4)),
        lambda: os.truncate(path, rng.randrange(4 * CHUNK_BYTES)),
        lambda: path.symlink_to("/proc/self/missing/target"),
        lambda: os.link(random_path(), path, follow_symlinks=False),
        lambda: random_path().rename(path),
        lambda: path.chmod(rng.choice([0o700, 0o755])),
        lambda: os.setxattr(path, "user.a", b"1"),
        lambda: os.removexattr(path, "user.a"),
        lambda: remove(path),
    ]
    with suppress(OSError):
        rng.choice(changes)()


@pytest.mark.parametrize("seed", range(3))
async def test_the_copy_follows_random_changes_and_interruptions(source, target, seed):
    rng = random.Random(seed)
    for _ in range(12):
        for _ in range(100):
            change_randomly(source.root, rng)
        if rng.random() < 0.3:
            with suppress(Unavailable):
                await sync_pass(source.side, target.side, rng.randrange(MEBIBYTE))
        source.clock.offset_s = rng.choice([0, 60])
        await sync_pass(source.side, target.side)
        expected = describe(source.root, with_blocks=False)
        assert describe(target.staged_tree, with_blocks=False) == expected


async def test_an_interrupted_pass_resumes(source, target):
    (source.root / "large").write_bytes(DATA * 2)
    with pytest.raises(Unavailable):
        await sync_pass(source.side, target.side, 6 * MEBIBYTE)
    assert await copied_bytes(source, target) < 6 * MEBIBYTE


async def test_a_manifest_can_span_frames(source, target):
    directory = source.root.joinpath(*["d" * 250] * 12)
    directory.mkdir(parents=True)
    for number in range(400):
        (directory / str(number)).write_text("x")
    await copied_bytes(source, target)
    assert target.staged_tree.with_name("manifest.1").stat().st_size > MEBIBYTE
    (directory / "399").write_text("y")
    assert await copied_bytes(source, target) == 1


async def test_a_damaged_copy_fails_the_pass_and_the_next_one_repairs_it(source, target):
    (source.root / "file").write_bytes(DATA)
    await copied_bytes(source, target)
    overwrite(target.staged_tree / "file", 0, b"damage")
    overwrite(source.root / "file", MEBIBYTE, b"changed")
    with pytest.raises(StorageCorrupt, match="the copy of 'file' does not match its source"):
        await sync_pass(source.side, target.side)
    with pytest.raises(WrongState, match="incomplete"):
        await target.data.commit(VOLUME, "move")
    assert await copied_bytes(source, target) == 2 * CHUNK_BYTES


@pytest.mark.system
async def test_a_full_disk_is_reported(source, small_target):
    (source.root / "file").write_bytes(DATA)
    with pytest.raises(StorageFull, match="cannot write 'file' in volume 'data'"):
        await sync_pass(source.side, small_target.side)


async def test_a_volume_is_not_copied_onto_itself(source):
    with pytest.raises(WrongState, match="both nodes keep volume 'data' in the same directory"):
        await sync_pass(source.side, source.side)


async def test_memory_does_not_grow_with_the_data(source, target):
    (source.root / "large").write_bytes(DATA * 16)
    tracemalloc.start()
    try:
        await sync_pass(source.side, target.side)
        assert tracemalloc.get_traced_memory()[1] < 12 * MEBIBYTE
    finally:
        tracemalloc.stop()
