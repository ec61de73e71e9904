"""The write-ahead log recovers what was synced, after a crash at any byte."""

import errno
import random
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swarmpy.errors import StorageCorrupt
from swarmpy.raft.storage.commands import Voter, membership
from swarmpy.raft.storage.encryption import TAG_BYTES, FileCipher
from swarmpy.raft.storage.log import RaftLog
from swarmpy.raft.storage.records import (
    HEAD_BYTES,
    RecordKind,
    encode_record,
    intact_records,
    is_torn,
    padding_bytes,
    was_durable,
)
from swarmpy.raft.storage.segments import Segments
from tests.raft.cluster import make_encryption
from tests.support.examples import examples
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.faulty_disk import FaultyDisk
from tests.support.fakes.virtual_loop import VirtualLoop

DIRECTORY = Path("/log")
SEALING = make_encryption(random.Random(1))
SEAL = FileCipher(bytes(32), bytes(16))


def make_disk(seed: int = 1) -> FaultyDisk:
    loop = VirtualLoop()
    loop.close()
    return FaultyDisk(random.Random(seed), VirtualClock(loop))


def opened(disk: FaultyDisk, segment_bytes: int = 1 << 20, ahead_bytes: int = 0) -> RaftLog:
    log = RaftLog(Segments(disk, DIRECTORY, segment_bytes, SEALING, ahead_bytes))
    log.recover()
    return log


def append(log: RaftLog, *words: str, term: int = 1) -> None:
    for word in words:
        log.append(b"\x00" + word.encode(), log.last_index + 1, term)


def words(log: RaftLog) -> list[str]:
    return [command[1:].decode() for command, _, _ in log.entries[1:]]


def test_a_new_log_contains_only_the_initial_entry() -> None:
    log = opened(make_disk())
    assert (log.first_index, log.last_index, log.last_term, log.term) == (1, 1, 0, 0)


def test_synced_entries_hard_state_and_members_are_recovered() -> None:
    disk = make_disk()
    log = opened(disk)
    log.append(membership({"a": Voter("x:1", 7), "b": Voter("y:2", 7)}), 2, 1)
    append(log, "one", "two")
    log.set_hard_state(7, "b")
    again = opened(disk)
    assert words(again)[1:] == ["one", "two"]
    assert (again.term, again.voted_for) == (7, "b")
    assert again.members == {"a": Voter("x:1", 7), "b": Voter("y:2", 7)}
    assert again.durable_index == again.last_index == 4


def test_truncation_reverts_entries_members_and_the_durable_index() -> None:
    disk = make_disk()
    log = opened(disk)
    append(log, "one", "two")
    log.append(membership({"a": Voter("x:1", 7)}), 4, 1)
    log.sync_now()
    log.truncate_from(3)
    assert (log.last_index, log.durable_index, log.members) == (2, 2, {})
    append(log, "other", term=2)
    log.sync_now()
    assert words(opened(disk)) == ["one", "other"]


@settings(deadline=None, max_examples=examples(60))
@given(
    cut=st.integers(0, 2000),
    synced=st.integers(0, 20),
    seed=st.integers(0, 99),
    ahead_bytes=st.sampled_from([0, 100, 700, 5000]),
    garbles=st.booleans(),
)
def test_a_crash_at_any_byte_leaves_a_prefix_with_all_synced_entries(
    cut: int, synced: int, seed: int, ahead_bytes: int, garbles: bool
) -> None:
    disk = make_disk(seed)
    disk.garbles = garbles
    log = opened(disk, ahead_bytes=ahead_bytes)
    path = DIRECTORY / disk.list_dir(DIRECTORY)[-1]
    appears_with = len(disk.read(path))
    everything = [f"word {number}" for number in range(20)]
    append(log, *everything[:synced])
    log.sync_now()
    append(log, *everything[synced:])
    log.write_out()
    disk.crash()
    left = words(opened(disk))
    assert left == everything[: len(left)]
    assert len(left) >= synced
    data = disk.read(path)
    disk.replace(path, data[: appears_with + cut % (len(data) - appears_with + 1)])
    left = words(opened(disk))
    assert left == everything[: len(left)]


def test_segments_are_rotated_and_pruned() -> None:
    disk = make_disk()
    log = opened(disk, segment_bytes=500)
    log.set_hard_state(3, "me")
    for number in range(100):
        append(log, f"word {number}", term=3)
        log.sync_now()
        log.rotate_and_prune()
    assert len(disk.list_dir(DIRECTORY)) > 5
    assert words(opened(disk, 500)) == [f"word {number}" for number in range(100)]
    log.set_snapshot_base(95, {"a": Voter("x:1", 7)})
    log.compact(90)
    log.rotate_and_prune()
    assert len(disk.list_dir(DIRECTORY)) <= 3
    again = opened(disk, 500)
    assert again.last_index == 101
    assert 2 < again.first_index <= 90
    assert (again.term, again.voted_for) == (3, "me")


def test_restarting_the_log_discards_earlier_entries() -> None:
    disk = make_disk()
    log = opened(disk)
    append(log, "one", "two")
    log.restart_at(50, 4, {"a": Voter("x:1", 7)})
    append(log, "after", term=4)
    log.sync_now()
    again = opened(disk)
    assert (again.first_index, again.last_index, again.last_term) == (50, 51, 4)
    assert words(again) == ["after"]


def test_a_write_to_a_full_disk_can_be_rolled_back() -> None:
    disk = make_disk()
    log = opened(disk)
    append(log, "kept")
    log.sync_now()
    append(log, "refused", "too")
    disk.fill(10)
    with pytest.raises(OSError, match="space") as full:
        log.write_out()
    assert full.value.errno == errno.ENOSPC
    log.discard_unwritten_from(3)
    disk.free()
    append(log, "instead")
    log.sync_now()
    assert words(log) == words(opened(disk)) == ["kept", "instead"]


@pytest.mark.parametrize("fraction", [0.1, 0.5, 0.9])
def test_corruption_before_a_later_sync_is_fatal(fraction: float) -> None:
    disk = make_disk()
    log = opened(disk)
    for number in range(30):
        append(log, str(number))
        log.sync_now()
    path = DIRECTORY / disk.list_dir(DIRECTORY)[-1]
    disk.rot(path, int(len(disk.read(path)) * fraction))
    with pytest.raises(StorageCorrupt, match=str(path)):
        opened(disk)


def record(payload: bytes, offset: int, durable_bytes: int) -> bytes:
    return encode_record(SEAL, RecordKind.BATCH, offset, payload, offset, durable_bytes)


def ends(data: bytes) -> list[int]:
    return [whole.end for whole in intact_records(data, 0)]


def test_a_torn_batch_is_not_corruption_even_if_a_later_record_is_intact() -> None:
    first = record(b"synced", 0, 0)
    second = record(b"torn" * 400, len(first), len(first))
    third = record(b"whole", len(first) + len(second), len(first))
    data = first + bytes(len(second)) + third
    assert ends(data) == [len(first)]
    assert not was_durable(data, len(first))
    assert is_torn(data, len(first))
    fourth = record(b"later", len(data), len(data))
    assert was_durable(data + fourth, len(first))
    assert not is_torn(data + fourth, len(first))


def test_a_record_is_invalid_at_another_offset() -> None:
    once = record(b"payload", 0, 0)
    assert ends(once + once) == [len(once)]


def test_a_log_whose_oldest_file_starts_with_truncated_entries_is_recovered() -> None:
    disk = make_disk()
    log = opened(disk, segment_bytes=60)
    append(log, "kept", "kept too")
    log.sync_now()
    log.rotate_and_prune()
    append(log, "cut")
    log.sync_now()
    log.truncate_from(4)
    append(log, "other", "last", term=2)
    log.sync_now()
    log.set_snapshot_base(4, {})
    log.compact(4)
    log.rotate_and_prune()
    again = opened(disk)
    assert again.first_index == 4
    assert words(again) == ["last"]


def test_the_file_with_the_restart_record_is_kept_while_needed() -> None:
    disk = make_disk()
    log = opened(disk, segment_bytes=60)
    append(log, "one", "two", "three", "four", "five")
    log.restart_at(90, 3, {})
    log.sync_now()
    log.rotate_and_prune()
    append(log, "new", term=3)
    log.sync_now()
    log.rotate_and_prune()
    again = opened(disk)
    assert (again.first_index, again.term_at(90)) == (90, 3)
    assert words(again) == ["new"]


@pytest.mark.parametrize("ahead_bytes", [0, 50, 3000])
@given(
    before=st.integers(0, 600),
    size=st.integers(0, 2000),
    unwritten=st.sets(st.integers(0, 6), min_size=1),
    bit=st.integers(0, 1 << 16),
)
def test_unwritten_sectors_are_a_torn_tail_and_a_flipped_bit_is_corruption(
    ahead_bytes: int, before: int, size: int, unwritten: set[int], bit: int
) -> None:
    start = before + padding_bytes(before)
    body = size + padding_bytes(start + HEAD_BYTES + size + TAG_BYTES)
    record = encode_record(SEAL, RecordKind.BATCH, 7, bytes(body), start, start)
    data = bytes(b"d" * start) + record + bytes(ahead_bytes)
    at = bit % (len(record) * 8)
    flipped = bytearray(data)
    flipped[start + at // 8] ^= 1 << at % 8
    assert not is_torn(bytes(flipped), start)
    torn = bytearray(data)
    for sector in unwritten:
        begin = max(start, start - start % 512 + sector * 512)
        end = min(start - start % 512 + sector * 512 + 512, len(data))
        if begin < start + len(record):
            torn[begin:end] = bytes(end - begin)
    assert is_torn(bytes(torn), start) == (bytes(torn) != data)


@pytest.mark.parametrize("size", range(1, 520, 5))
@pytest.mark.parametrize("which", ["first", "last"])
def test_one_unwritten_sector_after_a_crash_is_not_corruption(which: str, size: int) -> None:
    disk = make_disk()
    log = opened(disk)
    path = DIRECTORY / disk.list_dir(DIRECTORY)[-1]
    append(log, "x" * size)
    log.sync_now()
    durable_bytes = len(disk.read(path))
    append(log, "y" * 600)
    log.write_out()
    data = bytearray(disk.read(path))
    start, end = durable_bytes, durable_bytes + 512 - durable_bytes % 512
    if which == "last":
        start, end = len(data) - len(data) % 512, len(data)
    data[start:end] = bytes(end - start)
    disk.replace(path, bytes(data))
    assert words(opened(disk)) == ["x" * size]
