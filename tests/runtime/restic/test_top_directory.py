"""A snapshot keeps what restic does not save of its top directory."""

import json
import os
from pathlib import Path

import pytest

from swarmpy.manager.health.backup_notes import backup_notes
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.runtime.storage.restic.top_directory import apply_tags, directory_tags

GOLDEN = json.loads((Path(__file__).parents[1] / "golden" / "root-xattr.v1.json").read_text())
ACL = "root-xattr.v1.system.posix_acl_access"
# In a user namespace, only the own ids exist. The golden ACL names the user 33.
TAGS = GOLDEN | {
    "root": f"{os.getuid()}:{os.getgid()}:770",
    ACL: GOLDEN[ACL].replace("21000000", os.getuid().to_bytes(4, "little").hex()),
}


def test_version_1_of_the_tags_stays_readable(tmp_path):
    apply_tags(tmp_path, TAGS)
    assert os.getxattr(tmp_path, "user.a,b=c") == b"\x00\xff"
    assert directory_tags(tmp_path) == TAGS


@pytest.mark.long
@pytest.mark.parametrize("has_files", [False, True])
async def test_a_restore_returns_the_acl_of_the_top_directory(engine, access, tmp_path, has_files):
    source, target = tmp_path / "source", tmp_path / "target"
    source.mkdir()
    target.mkdir()
    apply_tags(source, TAGS)
    if has_files:
        (source / "row").write_text("1")
    await engine.backup(access, source, {}, 1000)
    [snapshot] = await engine.snapshots(access, {})
    await engine.restore(access, snapshot, target)
    assert directory_tags(target) == TAGS


@pytest.mark.long
async def test_a_repository_on_the_same_host_gets_a_note(engine, access, tmp_path):
    (tmp_path / "data").mkdir()
    saved = await engine.backup(access, tmp_path / "data", {}, 1000)
    volume = Volume(spec={"name": "data"}, backup={"is_on_same_host": saved.is_on_same_host})
    assert [note.reason for note in backup_notes([volume])] == ["BackupOnSameHost"]
