"""`swarmpy volume files`."""

import io
import json
import tarfile

import pytest

from swarmpy.core.storage.backups.snapshots import Snapshot
from swarmpy.pb.backup_files_pb2 import VOLUME_FILE_TYPE_FILE, VolumeFile
from swarmpy.pb.backups_pb2 import BackupOutputChunk

OLD = {"docs/deleted.txt": b"old text", "docs/sub/b": b"b", "-x": b"dash", "a\x1b\n\udcff": b"odd"}


@pytest.fixture
def add_snapshot(run, swarm, tmp_path):
    """Volume "data" has the snapshots a with OLD and b with one file, on successive days."""
    (tmp_path / "password").write_text("hush now")
    run("repository", "add", "offsite", "/backups", "--password-file", str(tmp_path / "password"))
    (tmp_path / "password").unlink()
    run("volume", "create", "data")
    run("service", "create", "-d", "--name", "db", "--mount", "data:/data", "demo")
    run("volume", "backup", "data")
    stored = swarm.simulation.world.repositories["/backups"]
    [made] = [item for item in stored.snapshots.values() if "volume" in item.tags]
    del stored.snapshots[made.id]
    own_tags = {key: value for key, value in made.tags.items() if key != "empty"}

    def add(letter, files, **tags):
        key, day = letter * 64, "abcdef".index(letter) + 1
        stored.snapshots[key] = Snapshot(key, day * 86_400_000, {**own_tags, **tags})
        stored.files[key] = files

    add("a", OLD)
    add("b", {"new": b"new"})
    return add


@pytest.fixture
def files(run, add_snapshot):
    del add_snapshot
    return lambda *words: run("volume", "files", "data", *map(str, words))


def test_the_newest_or_the_selected_backup_is_listed_and_named(files):
    newest = files("-q")
    assert (newest.stdout, "snapshot bbbbbbbb of 1970-01-03" in newest.stderr) == ("new\n", True)
    assert files("-q", "--at", "1970-01-02T12:00Z").stdout == "-x\na\\x1b\\n\\xff\ndocs\n"
    listed = json.loads(files("/docs/", "--snapshot", "aa", "--format", "json").stdout)
    assert [(one["path"], one["type"], one["size_bytes"]) for one in listed] == [
        ("docs/deleted.txt", "file", 8),
        ("docs/sub", "directory", 0),
    ]
    assert files("./-x", "--snapshot", "aa").stdout.split()[-1] == "-x"


def test_a_listing_can_span_several_messages(files, add_snapshot):
    add_snapshot("c", {f"{number:04}": b"" for number in range(1001)})
    assert files("-q").stdout.split() == [f"{number:04}" for number in range(1001)]


def test_a_file_and_a_directory_are_downloaded(files, tmp_path):
    (folder := tmp_path / "folder").mkdir()
    result = files("docs/deleted.txt", "--snapshot", "aa", "--output", folder)
    assert f"wrote {folder}/deleted.txt from snapshot aaaaaaaa" in result.stderr
    assert (folder / "deleted.txt").read_text() == "old text"
    assert files("docs", "--snapshot", "aa", "--output", folder / "copy").exit_code == 0
    assert (folder / "copy/sub/b").read_text() == "b"
    assert files("a\x1b\n\udcff", "--snapshot", "aa", "--output", "-").stdout == "odd"
    data = files("docs", "--snapshot", "aa", "--output", "-").stdout_bytes
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        assert archive.getnames() == ["docs/deleted.txt", "docs/sub", "docs/sub/b"]


def test_an_existing_file_is_not_replaced(files, tmp_path):
    (file := tmp_path / "new").write_text("mine")
    for destination in (file, tmp_path):
        assert "already exists" in files("new", "--output", destination).stderr
    assert file.read_text() == "mine"


def test_an_interrupted_download_leaves_nothing(files, endpoint, tmp_path):
    async def break_off(_handler, _request, context):
        entry = VolumeFile(path=b"new", type=VOLUME_FILE_TYPE_FILE)
        await context.write(BackupOutputChunk(files=[entry], data=b"ne").SerializeToString())

    (folder := tmp_path / "folder").mkdir()
    endpoint.wrappers["DownloadBackupOutput"] = break_off
    assert "ended early" in files("new", "--output", folder).stderr
    assert list(folder.iterdir()) == []


def test_every_kind_of_backup_can_be_read(run, files, add_snapshot, tmp_path):
    add_snapshot("c", {".swarmpy-empty": b"placeholder"}, empty="true")
    assert (files("-q").exit_code, files("-q").stdout) == (0, "")
    assert files("--output", tmp_path / "empty").exit_code == 0
    assert list((tmp_path / "empty").iterdir()) == []
    add_snapshot("d", {"output": b"rows"}, content="output")
    assert (files("-q").stdout, files("--output", "-").stdout) == ("output\n", "rows")
    add_snapshot("e", {"swarmpy-file.1": b"mounted"}, volume="/srv/app.db")
    assert run("volume", "files", "/srv/app.db", "--output", "-").stdout == "mounted"
    run("service", "rm", "db")
    assert run("volume", "rm", "data").exit_code == 0
    assert files("new", "--snapshot", "bb", "--output", "-").stdout == "new"


def test_bad_input_gets_one_error(files, tmp_path):
    for words, text in (
        (["absent"], "has no file 'absent'"),
        (["absent", "--output", "-"], "has no file 'absent'"),
        (["../other"], "invalid path"),
        (["--output", tmp_path], "choose a name that is not in use"),
        (["--output", ""], "--output is empty"),
        (["--output", "-", "-q"], "cannot be combined"),
        (["new", "--output", tmp_path / "absent/new"], "cannot write"),
        (["--at", "1h", "--snapshot", "aa"], "not both"),
    ):
        result = files(*words)
        assert text in result.stderr
        assert result.exit_code > 0
        assert result.stdout == ""
