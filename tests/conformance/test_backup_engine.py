"""What restic and the fake backup engine both do. Each restic command costs half a second."""

import shutil
from dataclasses import dataclass
from pathlib import Path

import pytest

from swarmpy.core.storage.backups.snapshots import EMPTY_TAG
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import NotFound, PermissionDenied, StorageCorrupt, TaskRefused, WrongState
from swarmpy.interfaces.backups import BackupEngine
from swarmpy.pb.backups_pb2 import RepositoryAccess
from swarmpy.runtime.storage.restic.engine import Restic
from tests.runtime.restic.versions import use_restic
from tests.support.fakes.runtime.backups import FakeBackupEngine

pytestmark = pytest.mark.system

AT_MS = 1_700_000_000_123


@dataclass
class Subject:
    engine: BackupEngine
    access: RepositoryAccess
    root: Path
    in_memory: dict | None

    def directory(self, name, files):
        path = self.root / name
        if self.in_memory is not None:
            self.in_memory[path] = dict(files)
            return path
        path.mkdir()
        for file, data in files.items():
            (path / file).write_bytes(data)
        return path

    def truncate(self, snapshot, kept_bytes):
        if self.in_memory is not None:
            self.engine.repositories[self.access.location].unreadable_ids.add(snapshot.id)
            return
        file = Path(self.access.location, "snapshots", snapshot.id)
        file.chmod(0o600)
        file.write_bytes(file.read_bytes()[:kept_bytes])
        shutil.rmtree(self.root / "cache")

    async def restored(self, snapshot):
        path = self.directory(snapshot.id, {})
        await self.engine.restore(self.access, snapshot, path)
        if self.in_memory is not None:
            return self.in_memory[path]
        return {file.name: file.read_bytes() for file in path.iterdir()}


@pytest.fixture(
    params=["fake", *(pytest.param(one, marks=pytest.mark.long) for one in ("system", "current"))]
)
async def subject(request, monkeypatch, tmp_path):
    if request.param != "fake":
        use_restic(request.param, monkeypatch)
    in_memory = {} if request.param == "fake" else None
    engine = (
        Restic(tmp_path / "cache", SystemClock())
        if in_memory is None
        else FakeBackupEngine({}, in_memory, SystemClock())
    )
    access = RepositoryAccess(location=str(tmp_path / "repository"), password="correct horse")
    access.restic_id = await engine.init(access)
    return Subject(engine, access, tmp_path, in_memory)


def stream(*chunks, error=None):
    async def content():
        for chunk in chunks:
            yield chunk
        if error is not None:
            raise error

    return content


async def test_snapshots_are_listed_by_tag_restored_and_forgotten(subject):
    engine, access = subject.engine, subject.access
    files = {"a": b"one", "-b": b"two"}
    saved = await engine.backup(access, subject.directory("d", files), {"n": "1", "x": "y"}, AT_MS)
    await engine.backup(access, subject.directory("e", {}), {"n": "2", "x": "y"}, AT_MS - 1)

    empty, full = await engine.snapshots(access, {"x": "y"})
    assert full.id.startswith(saved.snapshot_id)
    assert (full.at_ms, saved.data_bytes) == (AT_MS, 6)
    assert (EMPTY_TAG in empty.tags, EMPTY_TAG in full.tags) == (True, False)
    assert await engine.snapshots(access, {"x": "y", "n": "1"}) == [full]
    assert (await subject.restored(empty), await subject.restored(full)) == ({}, files)

    await engine.forget(access, [empty.id, "0" * 64], prune=True)
    assert await engine.snapshots(access, {}) == [full]
    await engine.check(access, read_data=True)


@pytest.mark.parametrize("kept_bytes", [-1, 0])
async def test_an_unreadable_snapshot_is_reported_and_the_others_stay_usable(subject, kept_bytes):
    engine, access = subject.engine, subject.access
    directory = subject.directory("data", {"file": b"content"})
    for number in range(2):
        await engine.backup(access, directory, {"number": str(number)}, AT_MS + 1000 * number)
    intact, damaged = await engine.snapshots(access, {})
    subject.truncate(damaged, kept_bytes)

    with pytest.raises(StorageCorrupt, match=damaged.id[:8]):
        await engine.snapshots(access, {})
    unreadable = []
    assert await engine.snapshots(access, {"number": "0"}, unreadable.append) == [intact]
    assert unreadable == [damaged.id[:8]]
    assert await subject.restored(intact) == {"file": b"content"}
    await engine.backup(access, directory, {}, AT_MS + 2000)
    assert len(await engine.snapshots(access, {}, unreadable.append)) == 2


async def test_only_a_complete_stream_becomes_a_snapshot(subject):
    engine, access, block = subject.engine, subject.access, bytes(range(256)) * 8192
    with pytest.raises(TaskRefused):
        await engine.backup_stream(access, "f", stream(block, error=TaskRefused("")), {}, AT_MS)
    with pytest.raises(WrongState, match="no data"):
        await engine.backup_stream(access, "f", stream(), {}, AT_MS)
    await engine.backup_stream(access, "f", stream(block, b"end"), {}, AT_MS)

    [snapshot] = await engine.snapshots(access, {})
    assert (
        b"".join([data async for data in engine.dump(access, snapshot.id, "f")]) == block + b"end"
    )
    with pytest.raises(WrongState):
        await anext(engine.dump(access, snapshot.id, "other"))


async def test_only_the_right_repository_opens(subject):
    engine, access = subject.engine, subject.access
    assert await engine.open(access) == access.restic_id
    with pytest.raises(PermissionDenied, match="password is wrong"):
        await engine.open(RepositoryAccess(location=access.location, password="other"))
    with pytest.raises(WrongState):
        await engine.init(access)

    access.location += "-on-another-node"
    with pytest.raises(NotFound):
        await engine.backup_stream(access, "f", stream(b"x"), {}, AT_MS)
    await engine.init(RepositoryAccess(location=access.location, password=access.password))
    with pytest.raises(WrongState, match="added"):
        await engine.backup_stream(access, "f", stream(b"x"), {}, AT_MS)
