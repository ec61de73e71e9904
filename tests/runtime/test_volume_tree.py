"""subPath and fsGroup stay inside their volume."""

import os
import stat
from pathlib import Path

import pytest

from swarmpy.runtime.storage.volume_tree import descriptor_path, open_sub_path, set_group

pytestmark = pytest.mark.system

GROUP = 4242 if os.geteuid() == 0 else os.getegid()


@pytest.fixture
def volume(tmp_path):
    (tmp_path / "outside").mkdir(mode=0o700)
    (tmp_path / "outside/file").touch(mode=0o600)
    (tmp_path / "volume/dir").mkdir(parents=True, mode=0o700)
    (tmp_path / "volume/dir/file").touch(mode=0o400)
    return tmp_path / "volume"


def opened(volume, sub_path):
    descriptor = open_sub_path(volume, sub_path)
    try:
        return descriptor_path(descriptor).readlink().relative_to(volume).as_posix()
    finally:
        os.close(descriptor)


def outside(volume):
    root = volume.parent / "outside"
    return [(path, path.stat().st_gid, path.stat().st_mode) for path in (root, *root.rglob("*"))]


def test_missing_directories_are_created_writable_and_existing_ones_are_kept(volume):
    assert opened(volume, "dir/new/deep") == "dir/new/deep"
    assert stat.S_IMODE((volume / "dir/new").stat().st_mode) == 0o777
    assert stat.S_IMODE((volume / "dir").stat().st_mode) == 0o700


def test_a_link_inside_the_volume_is_followed(volume):
    (volume / "link").symlink_to("dir")
    assert opened(volume, "link/file") == "dir/file"


@pytest.mark.parametrize("target", ["../outside", "{root}/outside", "../outside/missing", "link"])
@pytest.mark.parametrize("sub_path", ["link", "link/new"])
def test_a_link_that_does_not_resolve_inside_is_refused(volume, target, sub_path):
    (volume / "link").symlink_to(target.format(root=volume.parent))
    before = outside(volume)
    with pytest.raises(OSError, match="symbolic link"):
        opened(volume, sub_path)
    assert outside(volume) == before


def test_a_link_that_appears_after_the_path_is_resolved_is_refused(volume, monkeypatch):
    (volume / "link").symlink_to("../outside")
    monkeypatch.setattr(os.path, "realpath", os.fspath)
    with pytest.raises(OSError, match="symbolic link"):
        opened(volume, "link/file")


def test_the_group_gets_access_to_everything_except_the_targets_of_links(volume):
    (volume / "to-dir").symlink_to("../outside")
    (volume / "dir/to-file").symlink_to(volume.parent / "outside/file")
    before, descriptors = outside(volume), len(list(Path("/proc/self/fd").iterdir()))
    set_group(volume, GROUP)
    found = [(volume / name).stat() for name in ("dir", "dir/file")]
    assert [(one.st_gid, stat.S_IMODE(one.st_mode)) for one in found] == [
        (GROUP, 0o2770),
        (GROUP, 0o660),
    ]
    assert outside(volume) == before
    assert len(list(Path("/proc/self/fd").iterdir())) <= descriptors


def test_on_root_mismatch_skips_a_volume_that_is_already_owned(volume):
    set_group(volume, GROUP, on_root_mismatch=True)
    (volume / "dir/file").chmod(0o400)
    set_group(volume, GROUP, on_root_mismatch=True)
    assert stat.S_IMODE((volume / "dir/file").stat().st_mode) == 0o400
