"""Files from earlier versions stay readable, and the formats do not change by accident."""

import shutil
from pathlib import Path

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.raft.storage.log import FIRST_ENTRY, RaftLog
from swarmpy.raft.storage.recovery import recover
from swarmpy.raft.storage.segments import Segments
from swarmpy.raft.storage.snapshot_file import Snapshot
from swarmpy.raft.storage.snapshots import SnapshotStore
from tests.raft.make_golden import ENTRIES, GOLDEN, MEMBERS, STATE, golden_encryption, make

VERSIONS = ["version-1", "version-2", "version-3"]


def contents(directory: Path) -> dict[str, bytes]:
    files = (path for path in directory.rglob("*") if path.is_file())
    return {str(path.relative_to(directory)): path.read_bytes() for path in files}


def opened(directory: Path) -> tuple[RaftLog, SnapshotStore]:
    encryption = golden_encryption()
    log = RaftLog(Segments(LocalDisk(), directory / "log", 1 << 20, encryption))
    return log, SnapshotStore(LocalDisk(), directory / "snapshots", SystemClock(), 8, encryption)


@pytest.fixture(params=VERSIONS)
def directory(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    return Path(shutil.copytree(GOLDEN / request.param, tmp_path / request.param))


def test_golden_files_match_the_generator(tmp_path: Path) -> None:
    make(tmp_path)
    for version in ("version-1", "version-3"):
        assert contents(tmp_path / version) == contents(GOLDEN / version)


def test_a_golden_log_is_read_exactly(directory: Path) -> None:
    log, _ = opened(directory)
    log.recover()
    assert log.entries == [FIRST_ENTRY, *ENTRIES]
    assert (log.term, log.voted_for, log.members) == (3, None, MEMBERS)
    assert log.durable_index == 7


def test_a_golden_snapshot_is_read_exactly(directory: Path) -> None:
    _, store = opened(directory)
    snapshot = store.recover()
    assert snapshot is not None
    assert (snapshot.index, snapshot.term, snapshot.members) == (5, 2, MEMBERS)
    assert b"".join(snapshot.state) == STATE


def test_reading_changes_no_file(directory: Path) -> None:
    before = contents(directory)
    recover(*opened(directory), keep=10)
    assert contents(directory) == before


async def test_new_writes_use_the_current_format_and_are_read_with_old_files(
    directory: Path,
) -> None:
    before = contents(directory)
    log, store = opened(directory)
    recover(log, store, keep=10)
    log.append(b"\x00word 8", 8, 3)
    log.sync_now()
    log.close()
    written = {name: data for name, data in contents(directory).items() if name not in before}
    assert list(written) == ["log/log-0000000003"]
    assert b"word 8" not in written["log/log-0000000003"]
    await store.save(Snapshot(8, 3, MEMBERS, [b"newer"]), log.file_number)
    again, store = opened(directory)
    snapshot = recover(again, store, keep=10)
    assert snapshot is not None
    assert (snapshot.index, *snapshot.state) == (8, b"newer")
    assert again.entries == [FIRST_ENTRY, *ENTRIES, (b"\x00word 8", 8, 3)]
