"""`swarmpy repository`, and the volume commands that use one."""

import asyncio
import contextlib
import re

import grpc
import pytest

from swarmpy.core.storage.backups.snapshots import Snapshot
from swarmpy.pb.backups_pb2 import BackupOutputChunk


@pytest.fixture
def volume_and_repository(run, tmp_path):
    (tmp_path / "password").write_text("hush now")
    run("repository", "add", "offsite", "/backups", "--password-file", str(tmp_path / "password"))
    run("volume", "create", "data")
    run("service", "create", "-d", "--name", "db", "--mount", "data:/data", "demo")


def test_a_password_is_read_as_restic_reads_it(run, swarm, tmp_path):
    (tmp_path / "password").write_bytes(b"\xef\xbb\xbf hush now\r\n")
    argv = ("repository", "add", "offsite", "/backups", "--password-file", tmp_path / "password")
    assert "created repository offsite at /backups (default)" in run(*map(str, argv)).stdout
    assert swarm.only("repositories").access.password == "hush now"
    (tmp_path / "password").write_bytes(b"\xff")
    assert run(*map(str, argv)).exit_code == 2


def test_append_only_stays_until_it_is_turned_off(run, tmp_path):
    (tmp_path / "password").write_text("hush now")
    add = ("repository", "add", "offsite", "/backups", "--password-file", f"{tmp_path}/password")
    for flags, expected in ((["--append-only"], True), ([], True), (["--no-append-only"], False)):
        assert ("(append-only)" in run(*add, *flags).stdout) == expected
        assert run("repository", "ls").stdout.split()[-1] == ("yes" if expected else "never")


@pytest.mark.usefixtures("volume_and_repository")
def test_a_backup_without_a_file_goes_to_a_repository(run, swarm):
    result = run("volume", "backup", "data")
    assert result.exit_code == 0, result.output
    stored = swarm.simulation.world.repositories["/backups"].files
    [snapshot_id] = [key for key, files in stored.items() if not files]  # the volume is empty
    assert f"to offsite as snapshot {snapshot_id[:8]} " in result.stdout
    run("service", "rm", "db")
    assert run("volume", "rm", "data").exit_code == 0
    run("volume", "create", "data")
    assert "manual, empty, earlier volume" in run("volume", "snapshots", "data").stdout
    listed = run("repository", "ls").stdout.splitlines()[-1]
    assert re.fullmatch(r"offsite +yes +/backups +\w+ ago +never", listed)


@pytest.mark.parametrize("flags", [("--live",), ("--node", "one"), ("file", "--repository", "r")])
def test_the_flags_of_archives_and_repositories_do_not_mix(run, flags):
    assert run("volume", "backup", "data", *flags).exit_code == 2


@pytest.mark.usefixtures("volume_and_repository")
def test_a_lost_leader_is_named_as_the_cause(run, swarm, endpoint):
    async def lose_the_connection(handler, request, context):
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(5):
                await handler(request, context)
        await context.abort(grpc.StatusCode.UNAVAILABLE, "Socket closed")

    swarm.simulation.world.repositories["/backups"].transfer_s = 3600
    endpoint.wrappers["SnapshotVolume"] = lose_the_connection
    result = run("volume", "backup", "data")
    assert (result.exit_code, "lost the leader during the backup" in result.stderr) == (1, True)


@pytest.fixture
def dumps(run, swarm, volume_and_repository):
    """The volume's snapshots are: a with files, and b and c with the output of a command."""
    del volume_and_repository
    run("volume", "backup", "data")
    stored = swarm.simulation.world.repositories["/backups"]
    [made] = [item for item in stored.snapshots.values() if "volume" in item.tags]
    del stored.snapshots[made.id]
    for day, (key, content) in enumerate({"a": "files", "b": "output", "c": "output"}.items()):
        tags = {**made.tags, "content": content}
        stored.snapshots[key * 64] = Snapshot(key * 64, (day + 1) * 86_400_000, tags)
        stored.files[key * 64] = {"output": f"rows of {key}".encode()}
    return stored


@pytest.mark.usefixtures("dumps")
def test_the_output_of_a_backup_command_is_downloaded_by_the_printed_command(run, tmp_path):
    restore, file = ("volume", "restore", "data"), tmp_path / "dump.sql"
    refused = " ".join(run(*restore, "--into", "copy").stderr.split())
    printed = re.search(r"swarmpy (volume restore .* --output) FILE", refused)[1]
    assert run(*printed.split(), str(file)).exit_code == 0
    assert (file.read_text(), file.stat().st_mode & 0o777) == ("rows of c", 0o600)
    assert "copy" not in run("volume", "ls").stdout

    assert run(*restore, "--output", "-", "--snapshot", "bb").stdout == "rows of b"
    assert run(*restore, "--output", "-", "--at", "1970-01-03T12:00Z").stdout == "rows of b"
    assert "has files" in run(*restore, "--output", "-", "--snapshot", "aa").stderr
    run("service", "rm", "db")
    assert run("volume", "rm", "data").exit_code == 0
    assert run(*restore, "--output", "-").stdout == "rows of c"


@pytest.mark.usefixtures("dumps")
def test_an_interrupted_download_keeps_the_previous_file(run, endpoint, tmp_path):
    async def break_off(_handler, _request, context):
        await context.write(BackupOutputChunk(data=b"ro").SerializeToString())

    (file := tmp_path / "dump.sql").write_text("previous")
    endpoint.wrappers["DownloadBackupOutput"] = break_off
    result = run("volume", "restore", "data", "--output", str(file))
    assert (result.exit_code > 0, "ended early" in result.stderr) == (True, True)
    assert (file.read_text(), list(tmp_path.glob("*.partial"))) == ("previous", [])


@pytest.mark.parametrize("flags", [("",), ("f", "--force"), ("f", "--into", "x"), ("f", "a.tar")])
def test_a_download_does_not_mix_with_a_restore(run, flags):
    assert run("volume", "restore", "data", "--output", *flags).exit_code == 2


@pytest.mark.usefixtures("volume_and_repository")
def test_a_restore_point_is_made_and_listed_also_after_its_stack_is_removed(run, tmp_path):
    (tmp_path / "compose.yaml").write_text("""
x-swarmpy: {backup: {schedule: "@yearly"}}
services: {db: {image: demo, volumes: ["rows:/rows", "logs:/logs"]}}
volumes: {rows: , logs: {x-swarmpy: {backup: false}}}
""")
    run("stack", "deploy", "-c", str(tmp_path / "compose.yaml"), "shop")
    assert run("stack", "backup", "shop", "--filter", "trigger=manual").exit_code == 2
    result = run("stack", "backup", "shop")
    [point_id] = run("stack", "backup", "shop", "--list", "-q").stdout.split()
    assert f"{point_id} of shop in offsite: revision 1 with rows (paused" in result.stdout
    assert "does not include logs: it is not backed up" in result.stderr
    assert run("stack", "backup", "shop", "--list").stdout.split()[-3:] == ["manual", "1", "rows"]
    run("stack", "rm", "shop")
    assert "1 (not in the history)" in run("stack", "backup", "shop", "--list").stdout
    assert "no stack is named 'other'" in run("stack", "backup", "other", "--list").stderr
