"""Backups and restores of host paths touch only the directory itself."""

import json
import shutil
import tarfile
from contextlib import nullcontext
from pathlib import Path

import pytest

from swarmpy.core.model import binds
from swarmpy.core.storage.binds.delivery import COPIED_RECORD
from swarmpy.core.storage.host_paths import path_row
from swarmpy.core.storage.written_sources import SourceState
from swarmpy.errors import WrongState
from swarmpy.interfaces.volume_data import Staging
from swarmpy.pb.objects_pb2 import HostPath
from swarmpy.runtime.pause.docker import mount_keys
from swarmpy.runtime.pause.pauses import volume_keys
from swarmpy.runtime.process.volume_directories import PlainVolumeDirectories
from swarmpy.runtime.storage.volume_data import host_directory
from swarmpy.runtime.storage.volume_data.local import LocalVolumeData
from swarmpy.runtime.storage.volume_data.staging import StagingCopy, opened
from swarmpy.runtime.storage.written_sources import SourceRecords, source_state
from tests.runtime.make_golden import GOLDEN
from tests.runtime.test_delivery import deliver, read, seed
from tests.runtime.volume_data.make_golden import GOLDEN as ARCHIVES
from tests.runtime.volume_data.trees import LaterClock


@pytest.fixture
def stack(tmp_path, monkeypatch):
    for module in (binds, host_directory):
        monkeypatch.setattr(module, "PROJECTS_DIRECTORY", str(tmp_path / "projects"))
    (tmp_path / "projects/shop").mkdir(parents=True)
    return tmp_path / "projects/shop"


def staged(path):
    directory = host_directory.staging_parent(HostPath(path=str(path))) / "staging"
    directory.mkdir()
    copy = StagingCopy(directory)
    copy.reset()
    (copy.tree / "new").touch()
    copy.finish()
    return copy


@pytest.mark.parametrize(
    ("parent", "kept"), [("projects/shop", []), ("checkout", ["data.before-restore/old"])]
)
def test_replaced_files_are_kept_outside_the_stacks_directory(stack, tmp_path, parent, kept):
    root = tmp_path / parent
    (root / "data").mkdir(parents=True)
    (root / "data/old").touch()
    (root / "other").touch()
    copy = staged(root / "data")
    assert not copy.tree.is_relative_to(stack)
    copy.commit_to_host_path(root / "data", "restore")
    StagingCopy(copy.tree.parent).clear()  # as after a restart
    found = {str(one.relative_to(root)) for one in tmp_path.rglob("*") if one.is_file()}
    assert found == {"data/new", "other", *kept}


def test_a_link_that_appears_later_is_not_followed(stack, tmp_path):
    (tmp_path / "outside/data").mkdir(parents=True)
    path = stack / "app/data"
    copy = staged(path)
    path.parent.rmdir()
    path.parent.symlink_to(tmp_path / "outside")
    with pytest.raises(OSError, match="symbolic link"):
        copy.commit_to_host_path(path, "restore")
    with pytest.raises(OSError, match="symbolic link"), opened(path):
        pass
    with pytest.raises(WrongState, match="symbolic link"):
        host_directory.find(str(path.parent))
    assert not any((tmp_path / "outside/data").iterdir())


def test_a_checkout_or_a_directory_with_a_mount_point_is_not_replaced(tmp_path, monkeypatch):
    (tmp_path / "checkout/.git").mkdir(parents=True)
    (tmp_path / "mounts").write_text(f"1 0 8:1 / {tmp_path}/data/disk rw - ext4 /dev/sdb rw\n")
    monkeypatch.setattr(host_directory, "MOUNTS", tmp_path / "mounts")
    for name, reason in (("checkout", "Git checkout"), ("data", "mount point")):
        with pytest.raises(WrongState, match=reason):
            staged(tmp_path / name)


@pytest.mark.parametrize(
    ("source", "is_paused"),
    [("/srv/db", True), ("/srv/db/wal", True), ("/srv", True), ("/srv/db2", False), ("/", False)],
)
def test_a_backup_pauses_the_containers_that_use_the_directory(source, is_paused):
    row = path_row("/srv/db", ["/srv/db"])
    row.host_path.users.add(source="/srv")
    keys = mount_keys({"Mounts": [{"Type": "bind", "Source": source}]})
    assert bool(keys & volume_keys([row])) == is_paused


def test_the_golden_marker_keeps_the_replaced_files(tmp_path):
    (tmp_path / "staging/tree/old").mkdir(parents=True)
    (tmp_path / "staging/ready.1").write_text("0\n")
    (tmp_path / "staging/keep.1").symlink_to((GOLDEN / "keep.1.target").read_text())
    StagingCopy(tmp_path / "staging").clear()
    assert (tmp_path / "data.before-restore-1/old").is_dir()


class HostDirectories(PlainVolumeDirectories):
    async def find(self, volume):
        return host_directory.find(volume.host_path.path)

    async def create(self, volume, identity):
        return Path(volume.host_path.path)


@pytest.fixture
def data(stack, tmp_path):
    return LocalVolumeData(HostDirectories(stack, tmp_path, lambda _: False), LaterClock())


def row_of(path):
    row = path_row(str(path), ())
    row.id = "v1"
    return row


async def restore(data, path, saved):
    async def write(tree):
        shutil.copytree(saved, tree, dirs_exist_ok=True)

    await data.fill(row_of(path), "restore", write)
    for _ in range(2):
        await data.commit(row_of(path), "restore")
    await data.discard(Staging("v1", "restore"))


async def test_a_restore_writes_nothing_while_the_disk_is_not_mounted(stack, tmp_path):
    path = tmp_path / "disk"
    path.mkdir()
    state = SourceState(True, True, str(path), "ext4", 1)

    async def inspect(paths):
        return dict.fromkeys(paths, state)

    async def write(tree):
        (tree / "row").touch()

    sources, row = SourceRecords(inspect), row_of(path)
    await sources.check([str(path)])
    directories = HostDirectories(stack, tmp_path, lambda _: False)
    data = LocalVolumeData(directories, LaterClock(), sources, "n1")
    row.node_ids[:] = ["n1"]
    await data.fill(row, "early", write)
    state = source_state(str(path))
    with pytest.raises(WrongState, match="no longer a mount point"):
        await data.fill(row, "late", write)
    with pytest.raises(WrongState, match="no longer a mount point"):
        await data.commit(row, "early")
    assert list(path.iterdir()) == []
    await sources.accept(str(path))
    await data.commit(row, "early")
    assert (path / "row").exists()


@pytest.mark.parametrize("is_lost", [False, True])
async def test_a_single_file_is_saved_and_restored(data, tmp_path, is_lost):
    path = tmp_path / "app.db"
    path.touch(0o600)
    for text in ("", "rows"):
        path.write_text(text)
        assert await data.has_data(row_of(path)) == bool(text)
        saved = await data.mirror(row_of(path), "backup", nullcontext)
    path.unlink() if is_lost else path.write_text("later")
    await restore(data, path, saved)
    assert (path.read_text(), path.stat().st_mode & 0o777) == ("rows", 0o600)
    assert [x.read_text() for x in tmp_path.glob("app.db.*")] == ([] if is_lost else ["later"])


async def test_the_golden_archive_of_a_single_file_is_restored(data, stack, tmp_path):
    with tarfile.open(ARCHIVES / "swarmpy-file.1.tar.gz") as archive:
        [member] = (one for one in archive if one.isfile())
        (tmp_path / "saved").mkdir()
        (tmp_path / "saved" / member.name).write_bytes(archive.extractfile(member).read())
    await restore(data, stack / "app.db", tmp_path / "saved")
    assert (stack / "app.db").read_text() == "rows"


@pytest.mark.parametrize("is_lost", [False, True])
@pytest.mark.parametrize(("is_written", "has_cache"), [(False, False), (True, False), (True, True)])
async def test_a_restored_directory_follows_as_it_did(data, stack, is_lost, is_written, has_cache):
    site = stack / "site"
    seed(site, {"a": "1", "b": "1"})
    if is_written:
        (site / "b").write_text("task")
    saved = await data.mirror(row_of(site), "backup", nullcontext)
    deliver(site, {"a": "2", "b": "2"}, has_cache=has_cache)
    if is_lost:
        shutil.rmtree(stack.parent)
        stack.mkdir(parents=True)
    await restore(data, site, saved)
    deliver(site, {"a": "3", "b": "3"}, has_cache=has_cache)
    follows = has_cache or not is_written
    assert read(site) == {"a": "3" if follows else "1", "b": "task" if is_written else "3"}


@pytest.mark.parametrize("files", [{"../a": "x"}, {"/a": "x"}, {"a": 1}, []])
async def test_an_invalid_record_in_a_backup_is_an_ordinary_file(data, stack, files):
    seed(
        stack / "saved", {COPIED_RECORD: json.dumps({"version": 1, "files": files, "pending": {}})}
    )
    await restore(data, stack / "site", stack / "saved")
    assert not deliver(stack / "site", {"a": "1"}).has_record
    assert list(read(stack / "site")) == [COPIED_RECORD]


@pytest.mark.parametrize("parent", ["projects/shop", "checkout"])
def test_a_move_removes_a_copy_only_in_a_stacks_directory(stack, tmp_path, parent):
    (tmp_path / parent / "conf/old").mkdir(parents=True)
    host_directory.remove_copy(HostPath(path=str(tmp_path / parent / "conf"), movable=True))
    assert any(tmp_path.rglob("old")) == (parent == "checkout")


@pytest.mark.parametrize(("name", "limit_s", "mib"), [("", 600, 1), ("db", 600, 1), ("", -1, 0)])
async def test_data_is_measured_within_a_time_limit(data, stack, name, limit_s, mib):
    (stack / "db").write_bytes(b"x" * (1 << 20))
    usage = await data.usage(row_of(stack / name), limit_s)
    assert (usage.size_bytes >> 20, usage.is_complete) == (mib, limit_s > 0)
