"""What a node reports about a host path."""

import os

import pytest

from swarmpy.pb.binds_pb2 import PATH_STATE_EMPTY, PATH_STATE_MISSING, PATH_STATE_PRESENT
from swarmpy.pb.storage_pb2 import DataFacts
from swarmpy.runtime.storage import survey

MOUNTS = """\
22 1 8:1 / / rw - ext4 /dev/sda1 rw
30 22 0:40 / /mnt/my\\040share rw shared:1 - autofs systemd-1 rw
31 30 0:41 / /mnt/my\\040share rw shared:2 - nfs4 nas:/export rw
32 31 8:2 / /mnt/my\\040share/disk rw - xfs /dev/sdb1 rw
33 22 0:42 / /gluster rw - fuse.glusterfs a:/v rw
"""


@pytest.mark.parametrize(
    ("path", "kind"),
    [
        ("/srv/db", "ext4"),
        ("/mnt/my share", "nfs4"),
        ("/mnt/my share/a/b", "nfs4"),
        ("/mnt/my share/disk/a", "xfs"),
        ("/mnt/my shares", "ext4"),
        ("/gluster/a", "glusterfs"),
    ],
)
def test_the_innermost_and_latest_mount_gives_the_type(path, kind):
    assert survey.file_system_type(path, MOUNTS) == kind


async def test_the_facts_of_a_path_follow_links(tmp_path, monkeypatch):
    share, link, pipe = tmp_path / "share", tmp_path / "link", tmp_path / "pipe"
    share.mkdir()
    link.symlink_to(share)
    os.mkfifo(pipe)
    mounts = tmp_path / "mountinfo"
    mounts.write_text(f"1 0 8:1 / / rw - ext4 a rw\n2 1 0:4 / {share} rw - cifs //a/b rw\n")
    monkeypatch.setattr(survey, "MOUNTS", mounts)
    paths = list(map(str, (share, link, link / "new", pipe, tmp_path)))
    found = list((await survey.PathSurveyor(survey.path_facts, DataFacts).survey(paths)).values())
    assert [(one.state, one.shared, one.special) for one in found] == [
        (PATH_STATE_EMPTY, True, False),
        (PATH_STATE_EMPTY, True, False),
        (PATH_STATE_MISSING, True, False),
        (PATH_STATE_PRESENT, False, True),
        (PATH_STATE_PRESENT, False, False),
    ]
    assert found[0].fingerprint == found[1].fingerprint != found[4].fingerprint
