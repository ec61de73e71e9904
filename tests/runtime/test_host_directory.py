"""Backups and restores of host paths touch only the directory itself."""

from __future__ import annotations

import pytest

from swarmpy.core.model import binds
from swarmpy.core.storage.host_paths import path_row
from swarmpy.errors import WrongState
from swarmpy.pb.objects_pb2 import HostPath
from swarmpy.runtime.pause.docker import mount_keys
from swarmpy.runtime.pause.pauses import volume_keys
from swarmpy.runtime.storage.volume_data import host_directory
from swarmpy.runtime.storage.volume_data.staging import StagingCopy, opened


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
