"""A manager either repairs corrupt files at startup or fails with an error that explains the
damage.

A manager that starts has a prefix of the log that includes every durable entry. The one exception
is truncation of the durable end of the last file, which is indistinguishable from a crash.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from swarmpy.errors import StorageCorrupt
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.storage.file_header import read_header
from swarmpy.raft.storage.records import HEAD_BYTES, RecordKind, encode_record
from swarmpy.security.data_keys import DataKeys
from tests.raft.make_golden import version_1
from tests.raft.storage.manager_files import (
    DURABLE,
    KEYS,
    LOG,
    SNAPSHOT_INDEX,
    SNAPSHOTS,
    ManagerFiles,
    Start,
    ahead,
    encryption_of,
    old,
    start,
    trimmed,
    upgraded,
    whole,
    words_up_to,
)
from tests.support.examples import examples

ALL = DURABLE + 1
OTHER_KEYS = DataKeys({1: bytes(32)})
NEWER_KEYS = DataKeys({**KEYS.keys, 2: bytes(32)})
GARBAGE = bytes(range(1, 200))


@dataclass(frozen=True, slots=True)
class Case:
    """`error` is the expected error text. Without it, the entries up to `up_to` must be
    recovered.
    """

    id: str
    damage: Callable[[ManagerFiles], object]
    error: str = ""
    names: Callable[[ManagerFiles], Path] = lambda files: files.last
    """The file that the error must name."""
    up_to: int = ALL
    make_files: Callable[[], ManagerFiles] = trimmed
    encryption: Encryption = field(default_factory=encryption_of)


def first(files: ManagerFiles) -> Path:
    return files.logs[0]


def middle(files: ManagerFiles) -> Path:
    return files.middle


def snapshot(files: ManagerFiles) -> Path:
    return files.snapshot


def directory(path: Path) -> Callable[[ManagerFiles], Path]:
    return lambda _files: path


def flipped(select: Callable[[ManagerFiles], Path], record: int, at: int) -> Callable[..., object]:
    """Return a function that flips a bit `at` bytes from the start (or end) of a record."""

    def damage(files: ManagerFiles) -> None:
        path = select(files)
        target = files.records(path)[record]
        files.flip(path, (target.end if at < 0 else target.offset) + at)

    return damage


def last(files: ManagerFiles) -> Path:
    return files.last


def cut_at(
    select: Callable[[ManagerFiles], Path], record: int, at: int = 0
) -> Callable[[ManagerFiles], object]:
    """Return a function that truncates a file `at` bytes from the start (or end) of a record."""

    def damage(files: ManagerFiles) -> None:
        path = select(files)
        target = files.records(path)[record]
        files.truncate(path, (target.end if at < 0 else target.offset) + at)

    return damage


def flip(at: int) -> Callable[[bytearray], None]:
    def change(data: bytearray) -> None:
        data[at] ^= 1

    return change


def durable_behind(files: ManagerFiles, offset: int) -> bytes:
    """Return a valid record for `offset` that marks all earlier bytes as durable."""
    header = read_header(files.files[files.last], files.last, encryption_of())
    assert header is not None
    return encode_record(header.cipher, RecordKind.BATCH, 99, b"", offset, offset)


def mark_chunk_as_end(files: ManagerFiles) -> None:
    def change(data: bytearray) -> None:
        data[792] = RecordKind.END

    files.forge(files.snapshot, 789, change)
    files.truncate(files.snapshot, 1015)


DAMAGED = "the Raft log is damaged: {name} at byte "
TAMPERED = "{name} was altered at byte "
NO_SNAPSHOT = (
    "no complete snapshot in /raft/snapshots covers the earlier entries: {name} is damaged"
)
_LAST = trimmed().records(trimmed().last)
SECOND, THIRD, FOURTH, FIFTH = (record.offset for record in _LAST[2:])
END = _LAST[-1].end

HEADERS = [
    Case("bit of a header's magic", lambda f: f.flip(f.last, 0), DAMAGED + "0"),
    Case("bit of a header's version", lambda f: f.flip(f.last, 8), DAMAGED + "0"),
    Case("bit of a header's length", lambda f: f.flip(f.last, 10), DAMAGED + "0"),
    Case("bit of a header's checksum", lambda f: f.flip(f.last, 12), DAMAGED + "0"),
    Case("bit of a header's cluster", lambda f: f.flip(f.last, 20), DAMAGED + "0"),
    Case("bit of a header's salt", lambda f: f.flip(f.last, 55), DAMAGED + "0"),
    Case("bit of a header's tag", lambda f: f.flip(f.last, 78), DAMAGED + "0"),
    Case("future version", lambda f: f.forge_version(f.last, 4), "{name} has format version 4"),
    Case("future version first", lambda f: f.forge_version(f.logs[0], 9), "version 9", first),
    Case(
        "foreign cluster",
        lambda f: f.files.update(whole(encryption_of("swarm2")).files),
        "belongs to swarm swarm2, but this manager belongs to swarm1",
        directory(SNAPSHOTS),
    ),
    Case(
        "one file of a foreign cluster",
        lambda f: f.files.update({f.last: whole(encryption_of("swarm2")).files[f.last]}),
        "{name} belongs to swarm swarm2, but this manager belongs to swarm1",
    ),
    Case(
        "wrong key",
        lambda _f: None,
        "{name} was encrypted with a data key 1 that differs",
        snapshot,
        encryption=encryption_of(keys=OTHER_KEYS),
    ),
    Case(
        "one file of another manager",
        lambda f: f.files.update({f.last: whole(encryption_of(keys=OTHER_KEYS)).files[f.last]}),
        "{name} was encrypted with a data key 1 that differs",
    ),
    Case(
        "missing key",
        lambda f: f.files.update({f.last: whole(encryption_of(keys=NEWER_KEYS)).files[f.last]}),
        "{name} was encrypted with data key 2, which this manager does not have",
    ),
    Case("older key still available", lambda _f: None, encryption=encryption_of(keys=NEWER_KEYS)),
]

RECORDS = [
    Case("bit of a record's magic", flipped(last, 2, 0), f"{DAMAGED}{SECOND}"),
    Case("bit of a record's kind", flipped(last, 2, 3), f"{DAMAGED}{SECOND}"),
    Case("bit of a record's length", flipped(last, 2, 4), f"{DAMAGED}{SECOND}"),
    Case("high bit of a record's length", flipped(last, 2, 7), f"{DAMAGED}{SECOND}"),
    Case("bit of a record's durable bytes", flipped(last, 2, 8), f"{DAMAGED}{SECOND}"),
    Case("bit of a record's number", flipped(last, 2, 16), f"{DAMAGED}{SECOND}"),
    Case("bit of a record's head checksum", flipped(last, 2, 24), f"{DAMAGED}{SECOND}"),
    Case("bit of a record's body checksum", flipped(last, 2, 28), f"{DAMAGED}{SECOND}"),
    Case("bit of a ciphertext", flipped(last, 2, 40), f"{DAMAGED}{SECOND}"),
    Case("bit of a tag", flipped(last, 2, -1), f"{DAMAGED}{SECOND}"),
    Case("bit in an earlier file", flipped(middle, 2, 40), f"{DAMAGED}{SECOND}", middle),
    Case("bit in the last durable head", flipped(last, -2, 5), f"{DAMAGED}{FOURTH}"),
    Case("bit in the last durable ciphertext", flipped(last, -2, 50), f"{DAMAGED}{FOURTH}"),
    Case("bit in the last head", flipped(last, -1, 5), f"{DAMAGED}{FIFTH}"),
    Case("high bit of the last length", flipped(last, -1, 7), f"{DAMAGED}{FIFTH}"),
    Case("bit in the last ciphertext", flipped(last, -1, 50), f"{DAMAGED}{FIFTH}"),
    Case("bit in the last tag", flipped(last, -1, -1), f"{DAMAGED}{FIFTH}"),
    Case(
        "record forged",
        lambda f: f.forge(
            f.last, SECOND, lambda data: data.__setitem__(SECOND + 40, data[SECOND + 40] ^ 1)
        ),
        f"{TAMPERED}{SECOND}",
    ),
    Case(
        "record forged to be of another kind",
        lambda f: f.forge(
            f.last, SECOND, lambda data: data.__setitem__(SECOND + 3, RecordKind.END)
        ),
        f"{TAMPERED}{SECOND}",
    ),
    Case(
        "record copied after the end",
        lambda f: f.append(f.last, f.bytes_of(f.last, f.records(f.last)[2])),
        f"{DAMAGED}{END}",
    ),
    Case(
        "record copied to another place and made to fit",
        lambda f: f.forge(
            f.last,
            THIRD,
            lambda data: data.__setitem__(slice(THIRD, FOURTH), data[SECOND:THIRD]),
        ),
        f"{TAMPERED}{THIRD}",
    ),
    Case(
        "record of another file in the same place",
        lambda f: f.put(f.last, SECOND, f.bytes_of(f.middle, f.records(f.middle)[2])),
        f"{TAMPERED}{SECOND}",
    ),
    Case(
        "two records swapped",
        lambda f: f.put(
            f.last,
            SECOND,
            f.bytes_of(f.last, f.records(f.last)[3]) + f.bytes_of(f.last, f.records(f.last)[2]),
        ),
        f"{DAMAGED}{SECOND}",
    ),
    Case("zeroed record between", lambda f: f.zero(f.last, SECOND, THIRD), f"{DAMAGED}{SECOND}"),
    Case("zeroed page", lambda f: f.zero(f.middle, 0, 512), DAMAGED + "0", middle),
    Case("zeroed sector", lambda f: f.zero(f.middle, 512, END), f"{DAMAGED}{FOURTH}", middle),
    Case("zeros all over", lambda f: f.zero(f.last, 0, END), DAMAGED + "0"),
]

ENDS = [
    Case("empty file", lambda f: f.truncate(f.last, 0), DAMAGED + "0"),
    Case("cut in a header's beginning", lambda f: f.truncate(f.last, 9), DAMAGED + "0"),
    Case("cut in a header", lambda f: f.truncate(f.last, 50), DAMAGED + "0"),
    Case("cut before the first record", cut_at(last, 0), DAMAGED + "79"),
    Case("cut in the first record", cut_at(last, 0, 40), DAMAGED + "79"),
    Case("cut after the first record", cut_at(last, 1), up_to=36),
    Case("cut between records", cut_at(last, 3), up_to=38),
    Case("cut in a head", cut_at(last, 3, 10), up_to=38),
    Case("cut after a head", cut_at(last, 3, HEAD_BYTES), up_to=38),
    Case("cut in a body", cut_at(last, 3, 60), up_to=38),
    Case("cut in unsynced data", cut_at(last, -1, 60), up_to=DURABLE),
    Case("cut by its last byte", cut_at(last, -1, -1), up_to=DURABLE),
    Case("cut by unsynced data", cut_at(last, -1), up_to=DURABLE),
    Case("unsynced data never written", lambda f: f.zero(f.last, FIFTH, END), up_to=DURABLE),
    Case(
        "its last sector never written",
        lambda f: f.zero(f.last, FIFTH + 6, END),
        f"{DAMAGED}{FIFTH}",
    ),
    Case("zeros after the end", lambda f: f.append(f.last, bytes(4096)), up_to=ALL),
    Case("a few bytes after the end", lambda f: f.append(f.last, GARBAGE[:20]), up_to=ALL),
    Case("garbage after the end", lambda f: f.append(f.last, GARBAGE), f"{DAMAGED}{END}"),
    Case("earlier file cut in a record", cut_at(middle, 3, 60), f"{DAMAGED}{THIRD}", middle),
    Case(
        "earlier file cut between records",
        cut_at(middle, 3),
        f"{{name}} has {THIRD} bytes but had {END}",
        middle,
    ),
    Case("empty earlier file", lambda f: f.truncate(f.middle, 0), DAMAGED + "0", middle),
    Case("zeros behind an earlier file", lambda f: f.append(f.middle, bytes(99)), f"{END}", middle),
    Case("garbage behind an earlier file", lambda f: f.append(f.middle, GARBAGE), f"{END}", middle),
]

AHEAD = [
    Case("preallocated: nothing", lambda _f: None, make_files=ahead),
    Case(
        "preallocated: cut in the zeros", lambda f: f.truncate(f.last, END + 700), make_files=ahead
    ),
    Case("preallocated: cut in a body", cut_at(last, -1, 60), up_to=DURABLE, make_files=ahead),
    Case(
        "preallocated: unsynced data never written",
        lambda f: f.zero(f.last, FIFTH, END),
        up_to=DURABLE,
        make_files=ahead,
    ),
    Case(
        "preallocated: half a sector never written",
        lambda f: f.zero(f.last, FIFTH + 6, END),
        f"{DAMAGED}{FIFTH}",
        make_files=ahead,
    ),
    Case(
        "preallocated: zeros in a durable head",
        lambda f: f.zero(f.last, FOURTH, FOURTH + HEAD_BYTES),
        f"{DAMAGED}{FOURTH}",
        make_files=ahead,
    ),
    Case(
        "preallocated: zeros from a durable record on",
        lambda f: f.zero(f.last, FOURTH, END),
        up_to=DURABLE - 1,
        make_files=ahead,
    ),
    Case(
        "preallocated: zeroed record between",
        lambda f: f.zero(f.last, SECOND, THIRD),
        f"{DAMAGED}{SECOND}",
        make_files=ahead,
    ),
    Case(
        "preallocated: record after zeros that marks them as durable",
        lambda f: f.put(f.last, END + 900, durable_behind(f, END + 900)),
        f"{DAMAGED}{END}",
        make_files=ahead,
    ),
    Case(
        "preallocated: garbage at the end",
        lambda f: f.put(f.last, END, GARBAGE[:20]),
        f"{DAMAGED}{END}",
        make_files=ahead,
    ),
    Case(
        "preallocated: bit in the last head",
        flipped(last, -1, 5),
        f"{DAMAGED}{FIFTH}",
        make_files=ahead,
    ),
    Case(
        "preallocated: bit of the last length",
        flipped(last, -1, 7),
        f"{DAMAGED}{FIFTH}",
        make_files=ahead,
    ),
    Case(
        "preallocated: bit in the last body",
        flipped(last, -1, 50),
        f"{DAMAGED}{FIFTH}",
        make_files=ahead,
    ),
    Case(
        "preallocated: bit in the last tag",
        flipped(last, -1, -1),
        f"{DAMAGED}{FIFTH}",
        make_files=ahead,
    ),
    Case(
        "preallocated: zeros behind an earlier file",
        lambda f: f.append(f.middle, bytes(5000)),
        f"{END}",
        middle,
        make_files=ahead,
    ),
]

FILES = [
    Case("nothing", lambda _f: None),
    Case("nothing, with the whole log", lambda _f: None, make_files=whole),
    Case("two files swapped", lambda f: f.swap(f.logs[1], f.logs[2]), "was written as", middle),
    Case(
        "file duplicated",
        lambda f: f.copy(f.last, LOG / "log-0000000009"),
        "{name} was written as log-0000000008",
    ),
    Case(
        "file in the place of another",
        lambda f: f.copy(f.logs[0], f.logs[1]),
        "{name} was written as log-0000000003",
        middle,
    ),
    Case(
        "file between missing",
        lambda f: f.remove(f.logs[2]),
        "missing before {name}",
        lambda f: f.logs[2],
    ),
    Case(
        "files missing that the snapshot does not hold",
        lambda f: f.remove(*f.logs[:3]),
        "the Raft log begins at entry 27, and no complete snapshot in {name}",
        directory(SNAPSHOTS),
    ),
    Case("files missing that the snapshot holds", lambda f: f.remove(f.logs[0])),
    Case("newest files missing", lambda f: f.remove(*f.logs[1:]), "had file 4", directory(LOG)),
    Case("no log", lambda f: f.remove(*f.logs), "{name} had file 4", directory(LOG)),
    Case(
        "older format after a newer one",
        lambda f: f.files.update(
            {LOG / "log-0000000009": version_1()["log/log-0000000002"]},
        ),
        "{name} has format version 1 but follows a newer format",
    ),
    Case("unrelated files", lambda f: f.copy(f.last, LOG / "log-0000000009.new")),
]

SNAPSHOT = [
    Case(
        "no snapshot",
        lambda f: f.remove(f.snapshot),
        "the Raft log begins at entry 12, and no complete snapshot in {name}",
        directory(SNAPSHOTS),
    ),
    Case("no snapshot, with the whole log", lambda f: f.remove(f.snapshot), make_files=whole),
    Case("empty snapshot", lambda f: f.truncate(f.snapshot, 0), NO_SNAPSHOT, snapshot),
    Case("empty one, with the whole log", lambda f: f.truncate(f.snapshot, 0), make_files=whole),
    Case("snapshot cut in its header", lambda f: f.truncate(f.snapshot, 30), NO_SNAPSHOT, snapshot),
    Case("snapshot cut in a chunk", cut_at(snapshot, 1, 99), NO_SNAPSHOT, snapshot),
    Case("snapshot cut between chunks", cut_at(snapshot, 2), NO_SNAPSHOT, snapshot),
    Case("snapshot cut before its end record", cut_at(snapshot, -1), NO_SNAPSHOT, snapshot),
    Case("snapshot cut by its last byte", cut_at(snapshot, -1, -1), NO_SNAPSHOT, snapshot),
    Case("bit of its header", lambda f: f.flip(f.snapshot, 40), NO_SNAPSHOT, snapshot),
    Case("bit of a chunk's head", flipped(snapshot, 1, 5), NO_SNAPSHOT, snapshot),
    Case("bit of a chunk", flipped(snapshot, 1, 99), NO_SNAPSHOT, snapshot),
    Case("bit of a chunk's tag", flipped(snapshot, 1, -1), NO_SNAPSHOT, snapshot),
    Case("bit of its end record", flipped(snapshot, -1, 40), NO_SNAPSHOT, snapshot),
    Case("bit of a chunk, with the whole log", flipped(snapshot, 1, 99), make_files=whole),
    Case("garbage behind it", lambda f: f.append(f.snapshot, GARBAGE), NO_SNAPSHOT, snapshot),
    Case("zeroed page of it", lambda f: f.zero(f.snapshot, 512, 1024), NO_SNAPSHOT, snapshot),
    Case(
        "two chunks swapped",
        lambda f: f.put(f.snapshot, 93, f.files[f.snapshot][441:789] + f.files[f.snapshot][93:441]),
        NO_SNAPSHOT,
        snapshot,
    ),
    Case(
        "chunk dropped",
        lambda f: f.files.update(
            {f.snapshot: f.files[f.snapshot][:441] + f.files[f.snapshot][789:]}
        ),
        NO_SNAPSHOT,
        snapshot,
    ),
    Case(
        "chunk in the place of another, made to fit",
        lambda f: f.forge(
            f.snapshot, 441, lambda data: data.__setitem__(slice(441, 789), data[93:441])
        ),
        TAMPERED + "441",
        snapshot,
    ),
    Case(
        "chunk forged",
        lambda f: f.forge(f.snapshot, 441, lambda data: data.__setitem__(500, data[500] ^ 1)),
        TAMPERED + "441",
        snapshot,
    ),
    Case(
        "chunk marked as the end",
        mark_chunk_as_end,
        TAMPERED + "789",
        snapshot,
    ),
    Case(
        "snapshot with a future version",
        lambda f: f.forge_version(f.snapshot, 4),
        "{name} has format version 4",
        snapshot,
    ),
    Case(
        "snapshot of a foreign cluster",
        lambda f: f.files.update({f.snapshot: whole(encryption_of("swarm2")).files[f.snapshot]}),
        "{name} belongs to swarm swarm2",
        snapshot,
    ),
    Case(
        "snapshot of another manager",
        lambda f: f.files.update(
            {f.snapshot: whole(encryption_of(keys=OTHER_KEYS)).files[f.snapshot]}
        ),
        "{name} was encrypted with a data key 1 that differs",
        snapshot,
    ),
    Case(
        "snapshot given a higher index",
        lambda f: f.copy(f.snapshot, SNAPSHOTS / f"snapshot-{30:020d}"),
        f"{{name}} was written as snapshot-{SNAPSHOT_INDEX:020d}",
        snapshot,
    ),
    Case(
        "newer snapshot never finished",
        lambda f: f.files.update({SNAPSHOTS / f"snapshot-{30:020d}": f.files[f.snapshot][:70]}),
    ),
]

VERSION_1 = [
    Case("version 1: nothing", lambda _f: None, make_files=old, up_to=DURABLE),
    Case("version 1: cut", lambda f: f.truncate(f.last, 700), make_files=old, up_to=DURABLE - 1),
    Case("version 1: garbage", lambda f: f.append(f.last, GARBAGE), make_files=old, up_to=DURABLE),
    Case("version 1: zeros", lambda f: f.append(f.last, bytes(99)), make_files=old, up_to=DURABLE),
    Case(
        "version 1: empty last file", lambda f: f.truncate(f.last, 0), DAMAGED + "0", make_files=old
    ),
    Case("version 1: torn last file", lambda f: f.truncate(f.last, 20), make_files=old, up_to=30),
    Case("version 3 after 1: nothing", lambda _f: None, make_files=upgraded),
    Case(
        "version 3 after 1: cut",
        lambda f: f.truncate(f.last, 0),
        DAMAGED + "0",
        make_files=upgraded,
    ),
    Case(
        "version 3 after 1: header", lambda f: f.flip(f.last, 9), DAMAGED + "0", make_files=upgraded
    ),
    Case(
        "version 3 after 1: magic", lambda f: f.flip(f.last, 0), DAMAGED + "0", make_files=upgraded
    ),
    Case(
        "version 3 after 1: zeros",
        lambda f: f.zero(f.last, 0, len(f.files[f.last])),
        DAMAGED + "0",
        make_files=upgraded,
    ),
    Case(
        "version 3 after 1: file before cut",
        lambda f: f.truncate(f.logs[1], 645),
        "{name} has 645 bytes but had 714",
        lambda f: f.logs[1],
        make_files=upgraded,
    ),
    Case("version 1: bit", lambda f: f.flip(f.last, 100), DAMAGED, make_files=old),
    Case("version 1: first bit", lambda f: f.flip(f.last, 0), DAMAGED, make_files=old),
    Case("version 1: bit before", lambda f: f.flip(f.logs[0], 999), DAMAGED, first, make_files=old),
    Case(
        "version 1: cut before",
        lambda f: f.truncate(f.logs[0], 999),
        DAMAGED,
        first,
        make_files=old,
    ),
    Case("version 1: no snapshot", lambda f: f.remove(f.snapshot), make_files=old, up_to=DURABLE),
    Case(
        "version 1: snapshot cut",
        lambda f: f.truncate(f.snapshot, 99),
        make_files=old,
        up_to=DURABLE,
    ),
    Case(
        "version 1: snapshot bit", lambda f: f.flip(f.snapshot, 99), make_files=old, up_to=DURABLE
    ),
]

CASES = [*HEADERS, *RECORDS, *ENDS, *AHEAD, *FILES, *SNAPSHOT, *VERSION_1]


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.id)
def test_bad_files_are_repaired_or_refused_with_the_reason(case: Case) -> None:
    files = case.make_files()
    case.damage(files)
    if case.error:
        error = case.error.replace("{name}", str(case.names(files)))
        with pytest.raises(StorageCorrupt, match=re.escape(error)) as refusal:
            start(files.files, case.encryption)
        assert str(case.names(files)) in refusal.value.message
        assert refusal.value.remedy
        return
    came_up = start(files.files, case.encryption)
    assert came_up.words == words_up_to(case.up_to)
    assert start(came_up.files, case.encryption).words == came_up.words


def test_the_case_table_has_enough_entries() -> None:
    assert len({case.id for case in CASES}) == len(CASES) >= 40


def outcome(files: ManagerFiles) -> Start | StorageCorrupt:
    try:
        return start(files.files)
    except StorageCorrupt as refusal:
        return refusal


@settings(deadline=None, max_examples=examples(400))
@given(
    make_files=st.sampled_from([trimmed, whole, ahead, old, upgraded]),
    file=st.integers(0, 20),
    at=st.integers(0, 1 << 16),
    bit=st.integers(0, 7) | st.none(),
)
@example(make_files=trimmed, file=6, at=0, bit=0)
def test_no_single_bit_flip_or_truncation_yields_a_wrong_entry(
    make_files: Callable[[], ManagerFiles], file: int, at: int, bit: int | None
) -> None:
    files = make_files()
    path = sorted(files.files)[file % len(files.files)]
    offset = at % len(files.files[path])
    if bit is None:
        files.truncate(path, offset)
    else:
        files.flip(path, offset, bit)
    came_up = outcome(files)
    if isinstance(came_up, StorageCorrupt):
        named = path.parents[1] if make_files in {old, upgraded} else path
        assert str(named) in came_up.message
        return
    assert came_up.words == words_up_to(len(came_up.words) + 1)
    is_end_of_log = path == files.last and (bit is None or make_files is old)
    assert is_end_of_log or len(came_up.words) + 1 >= DURABLE
