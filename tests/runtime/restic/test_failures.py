"""The real restic under locks, kills, full disks and damage."""

import asyncio
import os
import shutil
import subprocess

import pytest

from swarmpy.errors import (
    InUse,
    NotFound,
    PermissionDenied,
    StorageCorrupt,
    StorageFull,
    Unavailable,
    WrongState,
)
from swarmpy.pb.backups_pb2 import RepositoryAccess
from swarmpy.runtime.storage.restic.engine import CACHED_SNAPSHOT_S, Restic
from swarmpy.runtime.storage.restic.errors import failure, retried_open_error, unreadable_ids
from tests.conformance.test_backup_engine import AT_MS, SystemClock


@pytest.fixture
def data(tmp_path):
    (tmp_path / "data").mkdir(mode=0o750)
    (tmp_path / "data" / "file").write_bytes(os.urandom(1000))
    return tmp_path / "data"


async def until_locked(tmp_path):
    async with asyncio.timeout(60):
        while not any(len(name) == 64 for name in os.listdir(tmp_path / "repository/locks")):  # noqa: PTH208
            await asyncio.sleep(0.01)


@pytest.mark.long
async def test_the_lock_of_a_killed_restic_is_removed(engine, access, tmp_path):
    environment = {**os.environ, "RESTIC_PASSWORD": access.password}
    argv = ("restic", "--no-cache", "-r", access.location, "backup", "--stdin")
    other = await asyncio.create_subprocess_exec(*argv, stdin=subprocess.PIPE, env=environment)
    await until_locked(tmp_path)
    other.kill()
    await other.communicate()
    await engine.check(access)


@pytest.mark.long
async def test_the_cache_drops_what_another_node_has_removed(engine, access, data, tmp_path):
    removed = await engine.backup(access, data, {}, AT_MS)
    (data / "file").write_bytes(os.urandom(1000))
    kept = await engine.backup(access, data, {}, AT_MS + 1000)
    leader = Restic(tmp_path / "other-cache", SystemClock())
    await leader.forget(access, [removed.snapshot_id], prune=True)
    for file in (tmp_path / "cache").rglob("*/*/*/*"):
        os.utime(file, (0, file.stat().st_mtime - CACHED_SNAPSHOT_S - 1))
    latest = await engine.backup(access, data, {}, AT_MS + 2000)
    cached = {file.name for file in (tmp_path / "cache").glob("*/*/*/*")}
    assert {kept.snapshot_id[:8], latest.snapshot_id[:8]} <= {name[:8] for name in cached}
    assert cached <= {file.name for file in (tmp_path / "repository").rglob("*")}


@pytest.mark.long
async def test_a_cancelled_backup_leaves_no_snapshot(engine, access, data, tmp_path):
    with (data / "large").open("wb") as file:
        file.truncate(100 << 30)
    backup = asyncio.create_task(engine.backup(access, data, {}, AT_MS))
    await until_locked(tmp_path)
    backup.cancel()
    await asyncio.wait([backup])
    await engine.check(access)
    assert await engine.snapshots(access, {}) == []


@pytest.mark.long
async def test_a_directory_that_loses_files_meanwhile_leaves_no_snapshot(engine, access, data):
    (data / "other").write_text("other")
    backup = asyncio.create_task(engine.backup(access, data, {}, AT_MS))
    await until_locked(data.parent)
    (data / "file").unlink()
    with pytest.raises(WrongState):
        await backup
    assert await engine.snapshots(access, {}) == []


@pytest.mark.long
async def test_an_unreadable_file_leaves_no_snapshot(engine, access, data):
    if os.geteuid() != 0:
        pytest.skip("needs root: run scripts/test --ci as root")
    write_only = "/proc/sys/vm/drop_caches"  # not even root can open it for reading
    await asyncio.to_thread(
        subprocess.run, ["mount", "--bind", write_only, data / "file"], check=True
    )
    try:
        (data / "other").write_text("readable")
        with pytest.raises(WrongState, match=r"cannot read all data.*file"):
            await engine.backup(access, data, {}, AT_MS)
    finally:
        await asyncio.to_thread(subprocess.run, ["umount", data / "file"], check=True)
    assert await engine.snapshots(access, {}) == []


@pytest.mark.slow
async def test_a_restore_sets_the_mode_of_the_root_and_damage_is_found(engine, access, data):
    await engine.backup(access, data, {}, AT_MS)
    [snapshot] = await engine.snapshots(access, {})
    shutil.rmtree(data)
    data.mkdir()
    await engine.restore(access, snapshot, data)
    assert data.stat().st_mode & 0o777 == 0o750

    for pack in data.parent.glob("repository/data/*/*"):
        pack.chmod(0o600)
        pack.write_bytes(bytes(40) + pack.read_bytes()[40:])
    with pytest.raises(StorageCorrupt):
        await engine.check(access, read_data=True)


@pytest.mark.long
async def test_an_index_that_is_being_uploaded_is_no_damage(engine, access, data, tmp_path):
    partial = tmp_path / "repository" / "index" / ("a" * 64)

    class UploadEndsMeanwhile(SystemClock):
        async def sleep(self, _seconds):
            partial.unlink()

    partial.write_bytes(os.urandom(100))
    with pytest.raises(StorageCorrupt, match="it is damaged"):
        await engine.backup(access, data, {}, AT_MS)
    saved = await Restic(tmp_path / "cache", UploadEndsMeanwhile()).backup(access, data, {}, AT_MS)
    [listed] = await engine.snapshots(access, {})
    assert listed.id.startswith(saved.snapshot_id)


@pytest.mark.long
async def test_the_lock_of_a_running_restic_is_named(engine, access, tmp_path, monkeypatch):
    monkeypatch.setattr("swarmpy.runtime.storage.restic.engine.LOCK_WAITS_S", ())
    environment = {**os.environ, "RESTIC_PASSWORD": access.password}
    argv = ("restic", "--no-cache", "-r", access.location, "backup", "--stdin")
    other = await asyncio.create_subprocess_exec(*argv, stdin=subprocess.PIPE, env=environment)
    try:
        await until_locked(tmp_path)
        with pytest.raises(InUse):
            await engine.check(access)
    finally:
        other.kill()
        await other.communicate()


@pytest.mark.long
async def test_a_full_storage_is_named(engine, access, data, tmp_path):
    if os.geteuid() != 0:
        pytest.skip("needs root: run scripts/test --ci as root")
    (data / "large").write_bytes(os.urandom(4 << 20))
    packs = tmp_path / "repository/data"
    mount = ["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", packs]
    await asyncio.to_thread(subprocess.run, mount, check=True)
    try:
        with pytest.raises(StorageFull):
            await engine.backup(access, data, {}, AT_MS)
    finally:
        await asyncio.to_thread(subprocess.run, ["umount", packs], check=True)


@pytest.mark.parametrize(
    "start", ["could not load snapshot 1b20b68e: ", f'Ignoring "{"1b20b68e" * 8}": failed: ']
)
def test_only_the_snapshot_itself_makes_it_unreadable(start):
    access = RepositoryAccess(location="/backups")
    assert unreadable_ids(access, [f"{start}invalid data returned", "other"]) == ["1b20b68e"]
    assert unreadable_ids(access, [f"{start}open: no such file or directory"]) == []
    with pytest.raises(Unavailable):
        unreadable_ids(access, [f"{start}dial tcp: connection refused"])


async def test_a_missing_restic_is_named(tmp_path, monkeypatch):
    engine = Restic(tmp_path, SystemClock())
    monkeypatch.setenv("PATH", "")
    with pytest.raises(WrongState, match="restic is not installed"):
        await engine.open(RepositoryAccess(location="/backups"))


def test_the_cause_is_not_taken_from_the_location():
    lines = ["Fatal: unable to save snapshot: write /forbidden/data: no space left on device"]
    assert isinstance(failure("use", RepositoryAccess(location="/forbidden"), lines), StorageFull)
    unknown = failure("use", RepositoryAccess(location="/quota"), ["Fatal: /quota is strange"])
    assert type(unknown) is WrongState


@pytest.mark.parametrize(
    ("cause", "kind"),
    [
        ("The specified bucket does not exist", NotFound),
        ("The Access Key Id you provided does not exist in our records.", PermissionDenied),
        ("something else", WrongState),
    ],
)
def test_a_retried_open_has_the_cause_that_older_versions_end_with(cause, kind):
    line = f"Stat(<config/>) returned error, retrying after 1.404s: Stat: {cause}"
    error = failure("open", RepositoryAccess(location="s3:host/b"), [retried_open_error(line)])
    assert (type(error), cause in error.message) == (kind, True)


@pytest.mark.slow
async def test_a_check_names_a_damaged_snapshot_that_the_cache_still_has(
    engine, access, data, tmp_path
):
    await engine.backup(access, data, {}, AT_MS)
    [snapshot] = await engine.snapshots(access, {})
    file = tmp_path / "repository/snapshots" / snapshot.id
    file.chmod(0o600)
    file.write_bytes(file.read_bytes()[:-1])
    with pytest.raises(StorageCorrupt, match=f"snapshot {snapshot.id[:8]} .* cannot be read"):
        await engine.check(access)


@pytest.mark.parametrize(
    "said",
    [
        "create repository failed: client.BucketExists: 400 Bad Request",
        "unable to open config file: Stat: 400 Bad Request",
        "The il-central-1 location constraint is incompatible for the region specific endpoint",
        "The authorization header is malformed; the region 'ca-west-1' is wrong",
    ],
)
@pytest.mark.parametrize(
    ("location", "is_aws"),
    [
        ("s3:https://s3.il-central-1.amazonaws.com/backups", True),
        ("s3:s3.amazonaws.com/backups", True),
        ("s3:https://s3.example.com/backups", False),
    ],
)
def test_a_region_that_restic_does_not_know_needs_a_newer_one(said, location, is_aws):
    error = failure("open", RepositoryAccess(location=location), [f"Fatal: {said}"])
    assert ("newer restic" in error.remedy) == is_aws
    assert ("try again" in error.remedy) != is_aws
