"""A measurement counts what is on the volume's own disk, and counts it once."""

import pytest

from swarmpy.errors import WrongState
from swarmpy.runtime.storage.volume_data import usage

MIB = 1 << 20


def mount(monkeypatch, tmp_path, point, kind):
    (table := tmp_path / "mountinfo").write_text(f"1 0 0:1 / {point} rw - {kind} source rw\n")
    monkeypatch.setattr(usage, "MOUNTS", table)


def test_links_holes_and_mounts_add_nothing(tmp_path, monkeypatch):
    (volume := tmp_path / "volume").mkdir()
    for folder in (tmp_path / "outside", volume / "own", volume / "own/mounted"):
        folder.mkdir()
        (folder / "file").write_bytes(b"x" * MIB)
    (volume / "hard").hardlink_to(volume / "own/file")
    (volume / "soft").symlink_to(tmp_path / "outside")
    with (volume / "sparse").open("wb") as file:
        file.truncate(100 * MIB)
    mount(monkeypatch, tmp_path, volume / "own/mounted", "ext4")

    assert usage.allocated_without_mounts(volume, lambda: False).size_bytes // MIB == 1
    assert usage.allocated(volume, lambda: False).size_bytes // MIB == 2


def test_a_path_on_a_share_is_refused(tmp_path, monkeypatch):
    mount(monkeypatch, tmp_path, "/mnt/share", "nfs4")
    usage.require_own_disk("/mnt/shared")
    with pytest.raises(WrongState, match="network file system"):
        usage.require_own_disk("/mnt/share/data")
