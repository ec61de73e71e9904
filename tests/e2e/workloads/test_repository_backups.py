"""Backups of Docker volumes to a real S3 server, judged by plain restic."""

import json
import subprocess
from datetime import UTC, datetime

import pytest

from tests.e2e.cluster import EXAMPLES, until
from tests.e2e.local_swarm import local_swarm
from tests.e2e.s3_server import SECRET_KEY, s3_server

pytestmark = [pytest.mark.engine, pytest.mark.timeout(600)]

TIMEOUT_S, PASSWORD = 120, "correct horse"
STACK = """
services:
  app:
    image: swarmpy/hello:1
    entrypoint: [sh, -c]
    command:
      - |
        trap exit TERM; mkdir -p /data/m; head -c 20000000 /dev/urandom >/data/m/big; n=0
        while :; do n=$$((n+1)); echo $$n >>/data/a; echo $$n >>/data/z; sleep 0.01; done
    volumes: ["data:/data", "dump:/dump", "broken:/broken"]
volumes:
  data: {}
  dump:
    x-swarmpy:
      backup: {schedule: "@every 5s", keep: {last: 1}, command: [cat, /data/m/big]}
  broken:
    x-swarmpy:
      backup: {schedule: "@yearly", command: [sh, -c, "echo partial; echo no database >&2; exit 3"]}
"""


class Site:
    def __init__(self, swarm, s3, directory):
        self.swarm, self.s3, self.directory = swarm, s3, directory

    def add(self, name="offsite", password=PASSWORD, location=None, flags=()):
        (self.directory / "password").write_text(f"{password}\n")
        files = ("--password-file", self.directory / "password", "--env-file", self.s3.env_file)
        argv = ("repository", "add", name, location or self.s3.location(), *files, *flags)
        return self.swarm.run(*map(str, argv))

    def restic(self, *argv):
        return self.s3.restic(self.s3.location(), PASSWORD, "--no-lock", *argv)

    def snapshots(self, volume):
        return self.swarm.rows("volume", "snapshots", volume)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory = tmp_path_factory.mktemp("backups")
    with s3_server(directory) as s3, local_swarm(workers=1) as swarm:
        site = Site(swarm, s3, directory)
        added = site.add()
        assert "created repository offsite" in added.stdout, added.stderr
        (directory / "stack.yaml").write_text(STACK)
        swarm.must("stack", "deploy", "-c", str(directory / "stack.yaml"), "t")
        yield site


def test_plain_restic_restores_the_example_with_its_owners(site, tmp_path):
    swarm = site.swarm
    swarm.must("stack", "deploy", "-c", str(EXAMPLES / "restic/stack.yaml"), "shop")
    swarm.must("volume", "backup", "shop_data")
    swarm.must("task", "exec", "shop_store.1", "sh", "-c", "echo paid >/data/1; chown 1234 /data/1")
    swarm.must("volume", "backup", "shop_data", "--repository", "offsite")

    first, second = site.snapshots("shop_data")
    assert (first["is_empty"], second["is_empty"]) == (True, False)
    site.restic("restore", "latest", "--tag", "volume=shop_data", "--target", str(tmp_path))
    assert ((tmp_path / "1").read_text(), (tmp_path / "1").stat().st_uid) == ("paid\n", 1234)
    assert "has no errors" in swarm.must("repository", "check")


def test_an_earlier_snapshot_is_restored_by_its_time_or_its_id(site):
    swarm = site.swarm

    def shell(script):
        return swarm.run("task", "exec", "shop_store.1", "sh", "-c", script).stdout

    swarm.must("stack", "deploy", "-c", str(EXAMPLES / "restic/stack.yaml"), "shop")
    shell("echo first >/data/version")
    swarm.must("volume", "backup", "shop_data")
    between = datetime.now(UTC).isoformat()
    shell("echo second >/data/version")
    swarm.must("volume", "backup", "shop_data")
    newest = site.snapshots("shop_data")[-1]["id"]
    for flags, text in ((("--at", between), "first\n"), (("--snapshot", newest), "second\n")):
        swarm.must("volume", "restore", "shop_data", "--force", *flags)
        until(lambda text=text: shell("cat /data/version") == text, TIMEOUT_S, "the task has it")


def test_a_backup_under_writes_shows_one_instant_and_restarts_nothing(site):
    tasks = site.swarm.must("task", "ls", "-q")
    for _ in range(2):
        assert "paused for" in site.swarm.must("volume", "backup", "t_data")
        a, z = (site.restic("dump", "latest", "--tag", "volume=t_data", f"/{n}") for n in "az")
        assert a.startswith(z)
        assert a.count(b"\n") - z.count(b"\n") <= 1
    assert site.swarm.must("task", "ls", "-q") == tasks

    def copies():
        names = subprocess.check_output(["docker", "volume", "ls", "-q"], text=True).split()
        return [name for name in names if volume_id in name and "staging" in name]

    volume_id = json.loads(site.swarm.must("volume", "inspect", "t_data", "-o", "json"))["volume"][
        "id"
    ]
    until(lambda: not copies(), TIMEOUT_S, "the copy of a volume without a schedule is removed")


def test_the_output_of_a_command_is_saved_on_schedule_and_old_snapshots_expire(site):
    until(lambda: site.snapshots("t_dump"), TIMEOUT_S, "the first backup")
    first = site.snapshots("t_dump")[0]["id"]
    until(lambda: site.snapshots("t_dump")[0]["id"] != first, TIMEOUT_S, "it expires")
    site.swarm.must("volume", "backup", "t_dump")
    output = site.restic("dump", "latest", "--tag", "volume=t_dump,trigger=manual", "/output")
    assert len(output) == 20_000_000
    site.swarm.must("volume", "restore", "t_dump", "--output", str(site.directory / "dump"))
    assert (site.directory / "dump").read_bytes() == output


def test_a_restore_from_a_damaged_repository_leaves_no_volume_and_no_file(site, tmp_path):
    site.add("damaged", location=tmp_path / "repository", flags=["--state-schedule", "off"])
    for volume in ("t_data", "t_dump"):
        site.swarm.must("volume", "backup", volume, "--repository", "damaged")
    for pack in tmp_path.glob("repository/data/*/*"):
        if (size := pack.stat().st_size) > 1 << 20:
            pack.write_bytes(bytes(size))
    for arguments in (("t_data", "--into", "t_copy"), ("t_dump", "--output", f"{tmp_path}/dump")):
        result = site.swarm.run("volume", "restore", *arguments, "--repository", "damaged")
        assert (result.returncode, "it is damaged" in result.stderr) == (1, True), result.stderr
    assert "t_copy" not in site.swarm.must("volume", "ls") + site.swarm.run("status").stdout
    assert "t_copy" not in subprocess.check_output(["docker", "volume", "ls"], text=True)
    assert [path.name for path in tmp_path.iterdir()] == ["repository"]
    site.swarm.must("repository", "rm", "damaged")


def test_a_failed_command_leaves_no_snapshot_and_is_a_problem(site):
    result = site.swarm.run("volume", "backup", "t_broken")
    assert (result.returncode, "exited with 3: no database" in result.stderr) == (1, True)
    assert site.snapshots("t_broken") == []
    assert "no database" in site.swarm.run("status").stdout


def test_a_repository_that_does_not_open_is_not_stored(site):
    attempts = {
        "the password is wrong": ("other", "wrong"),
        "127.0.0.1:9/backups": ("other", PASSWORD, "s3:http://127.0.0.1:9/backups"),
        "denies access": ("other", PASSWORD, None, ["--env", "AWS_SECRET_ACCESS_KEY=not-the-key"]),
    }
    for message, arguments in attempts.items():
        result = site.add(*arguments)
        print(result.stderr)
        assert (result.returncode != 0, message in result.stderr) == (True, True), result.stderr
    assert [row["name"] for row in site.swarm.rows("repository", "ls")] == ["offsite"]
    commands = (("repository", "ls", "-o", "json"), ("events",), ("audit",))
    shown = "".join(site.swarm.must(*command) for command in commands)
    assert [text for text in (PASSWORD, SECRET_KEY) if text in shown] == []
