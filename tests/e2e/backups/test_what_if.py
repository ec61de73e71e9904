"""A host with PostgreSQL is lost, and the printed commands cost no more than what-if said.

The backups are on an S3 server. The last test runs drills on such a bucket.
"""

import json
import os
import re
import shlex
import subprocess
import threading
import time
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import zip_longest
from pathlib import Path

import pytest

from tests.e2e import hosts as test_hosts
from tests.e2e.backups.test_lost_hosts import PASSWORD, WAIT_S
from tests.e2e.cluster import Cluster, until
from tests.e2e.postgres_image import import_postgres, postgres_bin
from tests.e2e.s3_server import READER_KEY, s3_server

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600)]

PORTS = {"db": 5432, "archive": 5433, "cache": 5434}
"""Each of these services is a database with a volume of the same name."""
LOCAL_COMMANDS = {"init", "restore"}
HOURLY = {"backup": {"schedule": "MINUTE * * * *"}}
STANDBY = {"every": "5m", "pool_size": "512m"}
"""The first round is the only one before the loss."""


@dataclass(frozen=True)
class Case:
    roles: tuple[str, ...]
    """The first host has the data, and is lost."""
    volumes: dict[str, dict]
    copies: dict[str, str]
    """Volume -> the recovery and the kind of copy that what-if must name."""
    commands: tuple[str, ...]
    """How the printed commands begin."""


CASES = {
    "three-managers": Case(
        ("manager",) * 3,
        {
            "db": {"standby": {**STANDBY, "failover": "auto", "failover_after": "20s"}},
            "archive": HOURLY,
            "cache": {},
        },
        {"db": "automatic-failover standby", "archive": "restore backup", "cache": "none"},
        ("node demote", "node rm", "volume restore", "volume rm"),
    ),
    "two-managers": Case(
        ("manager",) * 2,
        {"db": {"standby": STANDBY, **HOURLY}, "archive": HOURLY},
        {"db": "failover standby", "archive": "restore backup"},
        ("init --force-new-cluster", "volume restore", "volume failover"),
    ),
    "manager-and-worker": Case(
        ("manager", "worker"),
        {"db": {"standby": STANDBY, **HOURLY}},
        {"db": "restore standby"},
        ("restore --repository",),
    ),
}


def compose_file(volumes, release):
    """Return a stack whose migration records each of its runs in the database."""
    check = {"test": ["CMD", "pg_isready", "-h", "127.0.0.1"], "interval": "1s", "retries": 60}
    services = {
        name: {
            "image": "postgres:test",
            "restart": "always",
            "ports": [f"{PORTS[name]}:5432"],
            "volumes": [f"{name}:/data"],
            "healthcheck": check,
        }
        for name in volumes
    }
    migration = f"create table if not exists runs (release int); insert into runs select {release}"
    services["migrate"] = {
        "image": "postgres:test",
        "restart": "no",
        "command": ["psql", "-h", "db", "-c", migration],
        "depends_on": {"db": {"condition": "service_healthy"}},
    }
    services["app"] = {
        "image": "postgres:test",
        "restart": "always",
        "command": ["busybox", "sleep", "9999"],
        "environment": {"RELEASE": str(release)},
        "stop_grace_period": "1s",
        "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
    }
    declared = {name: {"x-swarmpy": keys} if keys else {} for name, keys in volumes.items()}
    return json.dumps({"services": services, "volumes": declared})


class Site:
    """A swarm with a repository, whose first host runs all databases."""

    def __init__(self, hosts, roles, volumes, s3, directory):
        self.cluster = cluster = Cluster(hosts)
        self.volumes, self.s3, self._file = volumes, s3, directory / "shop.yaml"
        self._minute = str((time.gmtime().tm_min - 1) % 60)
        """No scheduled backup falls into the test."""
        self.via = first = hosts[0]
        """The host on which commands run."""
        import_postgres([first], directory)
        cluster.init(first, "--hostname", first.name)
        for host, role in zip(hosts[1:], roles[1:], strict=False):
            cluster.join(host, role, "--hostname", host.name)
        until(lambda: cluster.all_ready(first), WAIT_S, "all nodes are ready")
        (password := directory / "password").write_text(PASSWORD)
        options = ("--password-file", str(password), "--env-file", str(s3.env_file))
        added = cluster.swarmpy(first, "repository", "add", "main", s3.location(), *options)
        self.key = re.search(r"SWMBAK-\S+", added.stdout).group()
        self.run("image push --namespace shop postgres:test")
        self._set_others("pause")
        self.deploy(1)
        for name in volumes:
            assert self.sql(name, "create table log (id int); select 1") == ["1"]

    def _set_others(self, availability):
        for host in self.cluster.members[1:]:
            self.run(f"node update --availability {availability} {host.name}")

    def run(self, command, **options):
        argv = shlex.split(command)
        if argv[0] in LOCAL_COMMANDS and "--drill" not in argv:
            argv += ["--state-dir", str(self.cluster.state_dir(self.via))]
        result = self.cluster.swarmpy(self.via, *argv, timeout_s=2 * WAIT_S, **options)
        print(f"{time.strftime('%X')} {self.via.name}$ {command}\n{result.stdout}{result.stderr}")
        return result

    def deploy(self, release):
        self._file.write_text(compose_file(self.volumes, release).replace("MINUTE", self._minute))
        self.run(f"stack deploy -c {self._file} shop")

    def sql(self, name, statement):
        """Return the rows, or none if the statement fails."""
        target = f"host={self.via.address} port={PORTS[name]} user=postgres connect_timeout=2"
        psql = (str(postgres_bin() / "psql"), "-XqAt", f"{target} tcp_user_timeout=2000")
        return self.via.exec(*psql, "-c", statement, check=False).split()

    def status(self):
        return self.cluster.swarmpy(self.via, "status", check=False).stdout

    def back_up(self):
        for name in (name for name, keys in self.volumes.items() if "backup" in keys):
            self.run(f"volume backup shop_{name}")

    def back_up_state(self):
        """Only a changed spec starts a backup, and the last change may already have been saved."""
        since_ms = time.time() * 1000
        self.run("config create backup-trigger -", stdin="x")

        def is_saved():
            [row] = self.cluster.json(self.via, "repository", "ls")
            return int((row.get("state_backup") or {}).get("snapshot_at_ms", 0)) > since_ms

        until(is_saved, WAIT_S, "the state is backed up")

    def make_standby_copy(self):
        since_ms = time.time() * 1000
        self._set_others("active")

        def is_copied():
            volume = self.cluster.json(self.via, "volume", "inspect", "shop_db")["volume"]
            snapshot = (volume.get("standby") or {}).get("snapshot") or {}
            return int(snapshot.get("taken_at_ms", 0)) > since_ms

        until(is_copied, WAIT_S, "the standby has a new copy")

    @contextmanager
    def writing(self):
        """Yield, for each database, row id -> the time in ms at which it was acknowledged."""
        committed, done = {name: {} for name in self.volumes}, threading.Event()

        def write():
            number = 0
            while not done.wait(0.25):
                number += 1
                for name, rows in committed.items():
                    for row in self.sql(name, f"insert into log values ({number}) returning id"):
                        rows[row] = time.time() * 1000

        client = threading.Thread(target=write)
        client.start()
        try:
            until(lambda: all(len(rows) > 5 for rows in committed.values()), 30, "rows are written")
            yield committed
        finally:
            done.set()
            client.join()


@pytest.fixture
def make_site(make_hosts, tmp_path, monkeypatch):
    if not (restic := os.environ.get("SWARMPY_TEST_RESTIC")):
        pytest.skip("the current restic is not installed: run scripts/test --ci as root")
    monkeypatch.setenv("PATH", f"{Path(restic).parent}:{os.environ['PATH']}")

    def make(roles, volumes, spare_hosts=0):
        hosts = make_hosts(len(roles) + spare_hosts)
        s3 = stack.enter_context(s3_server(tmp_path, for_hosts=True))
        return Site(hosts, roles, volumes, s3, tmp_path)

    with ExitStack() as stack:
        stack.callback(test_hosts.down)
        yield make


def used_copy(data):
    return next((copy for copy in data.get("copies", ()) if copy.get("is_usable")), {})


def follow(site, answer):
    """Do what the answer says. Each command must succeed, or a restore ask for the next one."""
    hosts = site.cluster.hosts[1:]
    site.via = next((one for one in hosts if one.name == answer.get("commands_host")), hosts[0])
    if answer.get("wait_s"):
        until(lambda: site.sql("db", "select 1"), answer["wait_s"] + WAIT_S, "the failover")
    for printed, following in zip_longest(answer["commands"], answer["commands"][1:], fillvalue=""):
        command = printed.removeprefix("swarmpy ")
        command = command.replace("CREDENTIALS_FILE", str(site.s3.env_file))
        if command.startswith("restore") and following.startswith("swarmpy node rm"):
            assert following in site.run(command, stdin=site.key, check=False).stderr
        else:
            site.run(command, stdin=site.key)


def compare_rows(site, name, committed, copy):
    until(lambda: site.sql(name, "select 1"), WAIT_S, f"{name} accepts connections")
    found = set(site.sql(name, "select id from log"))
    promised = {row for row, at_ms in committed.items() if at_ms < int(copy.get("taken_at_ms", 0))}
    print(
        f"{name}: {len(committed)} rows committed, {len(committed) - len(promised)} of them after "
        f"the copy, {len(committed.keys() - found)} lost"
    )
    assert promised <= found
    assert bool(promised) == bool(found) == bool(copy)


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_the_printed_commands_lose_no_more_than_the_answer(make_site, case):
    site = make_site(case.roles, case.volumes)
    lost = site.via
    with site.writing() as committed:
        site.back_up()
        site.make_standby_copy()
        site.deploy(2)
        assert site.sql("db", "select release from runs") == ["1", "2"]
        if "manager" not in case.roles[1:]:
            site.back_up_state()  # or the restore undoes the whole deployment
        text = site.run(f"node what-if {lost.name}").stdout
        answer = site.cluster.json(lost, "node", "what-if", lost.name)
        lost.power_off()

    data = {one["name"].removeprefix("shop_"): one for one in answer["data"]}
    named = {
        name: f"{one['recovery']} {used_copy(one).get('kind', '')}".strip()
        for name, one in data.items()
    }
    assert named == case.copies
    for name, keys in case.volumes.items():
        assert {copy["kind"] for copy in data[name].get("copies", ())} == keys.keys()
    for printed, start in zip(answer["commands"], case.commands, strict=True):
        assert printed.startswith(f"swarmpy {start}")
        assert f"  {printed}\n" in text

    follow(site, answer)
    for name, rows in committed.items():
        compare_rows(site, name, rows, used_copy(data[name]))

    until(lambda: "MigrationUndone" in site.status(), 30, f"a migration in:\n{site.status()}")
    assert "shop_migrate" in site.run("status", check=False).stdout
    time.sleep(10)
    assert site.sql("db", "select release from runs") == ["1"]
    site.deploy(2)
    assert site.sql("db", "select release from runs") == ["1", "2"]
    assert "MigrationUndone" not in site.run("status", check=False).stdout


def test_a_drill_only_reads_the_bucket_and_fails_on_a_damaged_pack(make_site, tmp_path):
    site = make_site(("manager",), {"db": HOURLY, "cache": {}}, spare_hosts=1)
    s3 = site.s3
    site.back_up()
    site.back_up_state()
    site.via.power_off()  # so that only the drill could change the bucket
    site.via = site.cluster.hosts[1]
    (scratch := tmp_path / "scratch").mkdir()

    def objects():
        hashes = s3.rclone("hashsum", "sha256", "--download", ":s3:backups")
        listing = s3.rclone("lsl", "--use-server-modtime", ":s3:backups")
        return sorted(hashes.splitlines()), sorted(listing.splitlines())

    def drill(env_file):
        before = objects()
        source = f"--repository {s3.location()} --env-file {env_file}"
        command = f"restore --drill {source} --scratch {scratch} --format json"
        result = site.run(command, stdin=site.key, check=False)
        assert (objects(), list(scratch.iterdir())) == (before, [])
        return result.returncode, sorted(row["result"] for row in json.loads(result.stdout))

    with pytest.raises(subprocess.CalledProcessError):
        s3.rclone("rcat", ":s3:backups/new", stdin=b"x", access_key=READER_KEY)
    for env_file in (s3.env_file, s3.read_only_env_file):
        assert drill(env_file) == (0, ["not_saved", "verified", "verified", "verified"])

    packs = json.loads(s3.rclone("lsjson", "-R", "--files-only", ":s3:backups/data"))
    path = f":s3:backups/data/{max(packs, key=lambda pack: pack['Size'])['Path']}"
    pack = bytearray(s3.rclone("cat", path))
    pack[len(pack) // 2] ^= 1
    s3.rclone("rcat", path, stdin=bytes(pack))
    assert drill(s3.read_only_env_file) == (1, ["failed", "not_saved", "verified", "verified"])
