"""A symbolic link returns from a backup with its target, also if that is not UTF-8."""

import json
import os
from pathlib import Path

import pytest

from swarmpy.runtime.storage.restic.raw_links import link_tags, restore_links

GOLDEN = json.loads((Path(__file__).parents[1] / "golden" / "link.v1.json").read_text())
TARGET = os.fsdecode(b"caf\xe9")


def with_link(directory, target):
    (directory / "photos").mkdir(parents=True)
    (directory / "photos" / "café,1").symlink_to(target)
    (directory / "plain").symlink_to("café")
    return directory


def test_version_1_of_the_tags_stays_readable(tmp_path):
    restore_links(with_link(tmp_path, "altered"), GOLDEN)
    assert (tmp_path / "photos" / "café,1").readlink() == Path(TARGET)
    assert link_tags(tmp_path) == GOLDEN


def test_a_tag_changes_no_link_outside_the_snapshot(tmp_path):
    (tmp_path / "tree").mkdir()
    (tmp_path / "tree" / "photos").symlink_to(with_link(tmp_path / "other", "own") / "photos")
    with pytest.raises(ValueError, match="names no link"):
        restore_links(tmp_path / "tree", GOLDEN)


@pytest.mark.long
async def test_a_restore_returns_the_target(engine, access, tmp_path):
    await engine.backup(access, with_link(tmp_path / "source", TARGET), {}, 1000)
    [snapshot] = await engine.snapshots(access, {})
    (tmp_path / "target").mkdir()
    await engine.restore(access, snapshot, tmp_path / "target")
    assert link_tags(tmp_path / "target") == GOLDEN
