"""`swarmpy repository`, and the volume commands that use one."""

import asyncio
import contextlib
import re

import grpc
import pytest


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
