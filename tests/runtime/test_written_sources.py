"""A node notices that a written host path has lost its disk."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from swarmpy.core.storage.written_sources import SourceState, source_change
from swarmpy.runtime.storage.host_paths import REPLACED
from swarmpy.runtime.storage.volume_data import host_directory
from swarmpy.runtime.storage.volume_data.mount_point import replace_content
from swarmpy.runtime.storage.written_sources import SourceRecords, source_state

GOLDEN = Path(__file__).parent / "golden" / "sources.v1.json"
GOLDEN_WITH_FORMER = GOLDEN.with_name("sources-with-former.v1.json")
DISK = SourceState(True, True, "/srv/data", "ext4", 1799538000000000000)
ON_DISK = replace(DISK, is_mount_point=False, mount_point="/srv")
ON_ROOT = SourceState(False, False, "/", "ext4", 1)
IN_MEMORY = replace(DISK, file_system_type="tmpfs")


@pytest.mark.parametrize(
    ("recorded", "current", "waits"),
    [
        (DISK, DISK, False),
        (DISK, ON_ROOT, True),
        (DISK, replace(DISK, is_half_restored=True), True),
        (DISK, replace(ON_ROOT, has_files=True), True),
        (DISK, replace(DISK, has_files=False), False),
        (DISK, replace(DISK, has_files=False, born_ns=2), True),
        (DISK, replace(DISK, born_ns=2), False),
        (DISK, replace(DISK, has_files=False, file_system_type="autofs"), True),
        (ON_DISK, ON_ROOT, True),
        (ON_DISK, replace(ON_ROOT, has_files=True), False),
        (replace(ON_DISK, has_files=False), ON_ROOT, False),
        (replace(ON_ROOT, has_files=True), replace(DISK, has_files=False), True),
        (IN_MEMORY, replace(IN_MEMORY, has_files=False, born_ns=2), False),
    ],
)
def test_what_makes_a_task_wait(recorded, current, waits):
    assert bool(source_change(recorded, current)) == waits


def records_of(host, file):
    async def inspect(paths):
        return {path: host.get(path) for path in paths}

    return SourceRecords(inspect, file)


async def test_version_1_of_the_records_stays_readable(tmp_path):
    file, host = shutil.copy(GOLDEN, tmp_path / "sources.json"), {"/srv/data": ON_ROOT}
    assert await records_of(host, file).check(["/srv/data", "/unknown"]) == {
        "/srv/data": "is no longer a mount point"
    }
    assert await records_of(host, file).accept("/srv")
    assert await records_of(host, file).check(["/srv/data"]) == {}
    file = tmp_path / "new.json"
    await records_of({"/srv/data": DISK}, file).check(["/srv/data"])
    assert file.read_text() == GOLDEN.read_text().strip()


async def test_files_that_a_task_writes_after_its_start_are_recorded(tmp_path):
    host = {"/srv/db": replace(ON_DISK, has_files=False)}
    records = records_of(host, tmp_path / "sources.json")
    await records.check(["/srv/db"])
    host["/srv/db"] = ON_DISK
    await records.refresh()
    host["/srv/db"] = ON_ROOT
    assert list(await records.changes_within("/srv")) == ["/srv/db"]


async def test_a_disk_that_returns_does_not_hide_what_was_written_without_it(tmp_path):
    file, host = tmp_path / "sources.json", {"/srv/data": DISK}
    records = records_of(host, file)
    await records.check(["/srv/data"])
    host["/srv/data"] = replace(ON_ROOT, has_files=True)
    assert await records.accept("/srv/data")
    assert file.read_text() == GOLDEN_WITH_FORMER.read_text().strip()

    host["/srv/data"] = DISK
    rebooted = records_of(host, shutil.copy(GOLDEN_WITH_FORMER, file))
    assert "again" in (await rebooted.check(["/srv/data"]))["/srv/data"]
    assert await rebooted.accept("/srv/data")
    assert await rebooted.check(["/srv/data"]) == {}


async def test_the_copy_that_a_migration_has_left_is_not_used_without_the_new_disk(tmp_path):
    host = {"/srv/db": replace(ON_ROOT, has_files=True)}
    records = records_of(host, tmp_path / "sources.json")
    await records.check(["/srv/db"])
    host["/srv/db"] = ON_DISK
    assert await records.check(["/srv/db"]) == {}
    host["/srv/db"] = replace(ON_ROOT, has_files=True)
    assert list(await records.check(["/srv/db"])) == ["/srv/db"]


@pytest.mark.parametrize(
    ("recorded", "current", "is_refused"),
    [
        (DISK, ON_ROOT, True),
        (ON_DISK, ON_ROOT, True),
        (DISK, replace(DISK, has_files=False, file_system_type="autofs"), True),
        (DISK, replace(DISK, has_files=False, born_ns=2), False),
        (DISK, replace(DISK, is_half_restored=True), False),
        (replace(ON_ROOT, has_files=True), replace(DISK, has_files=False), False),
    ],
)
async def test_a_restore_needs_a_disk_at_the_mount_point(tmp_path, recorded, current, is_refused):
    host = {"/srv/data": recorded}
    records = records_of(host, None)
    await records.check(["/srv/data"])
    host["/srv/data"] = current
    assert bool(await records.missing_disks_within("/srv/data")) == is_refused


def test_a_link_stands_for_its_target(tmp_path):
    (tmp_path / "link").symlink_to(tmp_path / "data")
    assert not source_state(str(tmp_path / "link")).has_files
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "row").touch()
    assert source_state(str(tmp_path / "link")) == source_state(str(tmp_path / "data"))
    assert source_state(str(tmp_path / "link")).has_files
    assert host_directory.find(str(tmp_path / "link")) == tmp_path / "data"


def test_the_content_of_a_mount_point_is_replaced_without_leftovers(tmp_path):
    disk, tree = tmp_path / "disk", tmp_path / "tree"
    for path in (
        "disk/lost+found",
        "disk/old",
        f"disk/{REPLACED}/half",
        "tree/lost+found",
        "tree/new",
    ):
        (tmp_path / path).mkdir(parents=True)
    (tree / "new" / "row").write_text("1")
    tree.chmod(0o750)
    assert source_state(str(disk)).is_half_restored
    replace_content(disk, tree)
    found = sorted(str(path.relative_to(disk)) for path in disk.rglob("*"))
    assert (found, disk.stat().st_mode & 0o777) == (["lost+found", "new", "new/row"], 0o750)
