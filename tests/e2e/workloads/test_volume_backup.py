"""`volume backup` and `volume restore` on two hosts, with a real PostgreSQL.

The commands run on the follower, so each archive passes through the leader and back.
"""

import io
import os
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.postgres_image import UID, write_root_filesystem
from tests.e2e.workloads.test_one_writer import Database
from tests.support.conformance.volume_data import plain_tar

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600)]

TIMEOUT_S = 120
STACK = f"""
services:
  db:
    image: swarmpy/postgres:test
    pull_policy: never
    user: "{UID}"
    entrypoint: [/entrypoint]
    stop_signal: SIGINT
    volumes: ["data:/data"]
    deploy: {{placement: {{constraints: [node.labels.role == follower]}}}}
volumes: {{data: {{}}}}
"""


class Site:
    def __init__(self, hosts, directory):
        self.leader, self.follower = hosts
        self.cluster, self.database = Cluster(hosts), Database(self.follower, directory)
        self.ids = {}

    def swarmpy(self, *argv, check=True):
        return self.cluster.swarmpy(self.follower, *map(str, argv), check=check)

    def start(self, *argv, **options):
        """Start the CLI as a process whose pipes carry bytes."""
        socket = self.cluster.state_dir(self.follower) / "swarmpy.sock"
        program = Path(sys.executable).with_name("swarmpy")
        environment = {**os.environ, "SWARMPY_HOST": f"unix://{socket}"}
        return subprocess.Popen(
            self.follower.inside(str(program), *argv), env=environment, **options
        )

    def rows(self):
        until(lambda: self.database.query("select 1"), TIMEOUT_S, "the database responds")
        return set(self.database.query("select id from rows"))

    def staging_volumes(self, host):
        return host.docker("volume", "ls", "-q", "--filter", "label=swarmpy.staging").split()


@pytest.fixture(scope="module")
def site(make_hosts, tmp_path_factory):
    directory = tmp_path_factory.mktemp("site")
    site = Site(make_hosts(2), directory)
    small_disk = ("-t", "tmpfs", "-o", "size=24m", "tmpfs", f"{site.leader.root}/data/volumes")
    site.leader.exec("mount", *small_disk)
    write_root_filesystem(directory / "postgres.tar")
    site.follower.docker("import", str(directory / "postgres.tar"), "swarmpy/postgres:test")
    site.cluster.init(site.leader)
    site.cluster.join(site.follower, "manager")
    until(lambda: site.cluster.all_ready(site.follower), TIMEOUT_S, "both nodes are ready")
    for node in site.cluster.json(site.follower, "node", "ls"):
        site.ids["leader" if node["leader"] else "follower"] = node["id"]
    site.swarmpy("node", "update", "--label-add", "role=follower", site.ids["follower"])
    (directory / "stack.yml").write_text(STACK)
    site.swarmpy("stack", "deploy", "-c", directory / "stack.yml", "pg")
    create = "create table if not exists rows (id uuid primary key default gen_random_uuid())"
    until(lambda: site.database.query(create) is not None, TIMEOUT_S, "the database responds")
    return site


@pytest.fixture(scope="module")
def archive(site, tmp_path_factory):
    path = tmp_path_factory.mktemp("archive") / "pg.tar"
    site.swarmpy("volume", "backup", "pg_data", path)
    site.rows()
    return path.read_bytes()


def test_postgres_is_backed_up_under_writes_and_restored_with_every_committed_row(site, tmp_path):
    database, file = site.database, tmp_path / "pg.tar"
    with database.writing():
        until(lambda: len(database.committed()) > 30, TIMEOUT_S, "rows are committed")
        [container] = database.containers()
        result = site.swarmpy("volume", "backup", "pg_data", file)
        count = len(database.committed())
        until(lambda: len(database.committed()) > count + 10, TIMEOUT_S, "writes resume")
    assert result.stderr == "stopping pg_db.1\nstarting pg_db.1 again\n"
    assert file.stat().st_mode & 0o777 == 0o600
    assert database.committed() <= site.rows(), "the backup itself loses nothing"
    before_backup = database.committed(container)
    assert len(before_backup) > 30

    assert database.query("drop table rows") is not None
    refused = site.swarmpy("volume", "restore", "pg_data", file, check=False)
    assert refused.returncode == 6
    assert "is not empty" in refused.stderr
    site.swarmpy("volume", "restore", "pg_data", file, "--force")
    restored = site.rows()
    print(f"{len(before_backup)} rows committed, {len(before_backup - restored)} lost")
    assert before_backup <= restored
    assert restored.isdisjoint(database.committed() - before_backup)
    until(lambda: not site.staging_volumes(site.follower), TIMEOUT_S, "the old data is removed")
    entries = site.cluster.json(site.follower, "audit", "--object", "volume/pg_data")
    assert {"backup", "restore"} <= {entry["verb"] for entry in entries}


def flipped(data, position):
    return data[:position] + bytes([data[position] ^ 1]) + data[position + 1 :]


@pytest.mark.parametrize(
    ("damage", "exit_code", "message"),
    [
        (lambda data: data[: len(data) // 2], 1, "the archive is truncated"),
        (lambda data: flipped(data, len(data) - 3_000_000), 1, "the archive is damaged"),
        (lambda data: flipped(data, 1024), 1, "the entry at byte 0 has an invalid header"),
        (lambda data: plain_tar({"../escaped": b""}) + data, 2, "'../escaped' contains '..'"),
    ],
    ids=["truncated", "changed data", "changed header", "outside"],
)
def test_a_bad_archive_neither_stops_nor_changes_the_database(
    site, archive, tmp_path, damage, exit_code, message
):
    rows, containers = site.rows(), site.database.containers()
    (tmp_path / "bad.tar").write_bytes(damage(archive))
    result = site.swarmpy("volume", "restore", "-f", "pg_data", tmp_path / "bad.tar", check=False)
    assert (result.returncode, message in result.stderr) == (exit_code, True), result.stderr
    assert (site.rows(), site.database.containers()) == (rows, containers)
    assert site.staging_volumes(site.follower) == []


def test_a_full_disk_on_the_client_keeps_the_older_backup_and_restarts_the_task(site, tmp_path):
    rows = site.rows()
    site.follower.exec("mount", "-t", "tmpfs", "-o", "size=2m", "tmpfs", str(tmp_path))
    try:
        site.follower.exec("sh", "-c", 'echo older >"$0"/pg.tar', str(tmp_path))
        result = site.swarmpy("volume", "backup", "pg_data", tmp_path / "pg.tar", check=False)
        assert result.returncode == 1
        assert f"cannot write {tmp_path}/pg.tar: No space left on device" in result.stderr
        assert site.follower.exec("ls", "-A", str(tmp_path)) == "pg.tar\n"
        assert site.follower.exec("cat", f"{tmp_path}/pg.tar") == "older\n"
    finally:
        site.follower.exec("umount", str(tmp_path))
    assert site.rows() == rows


def test_a_full_disk_on_the_node_keeps_the_data_of_a_volume(site, archive, tmp_path):
    (tmp_path / "small.tar").write_bytes(plain_tar({"file": b"kept"}))
    (tmp_path / "large.tar").write_bytes(archive)
    site.swarmpy("volume", "create", "--scope", "pinned", "new")
    node = ("--node", site.ids["leader"])
    first = site.swarmpy("volume", "restore", "new", tmp_path / "small.tar", *node)
    assert "has no checksum" in first.stderr

    result = site.swarmpy("volume", "restore", "-f", "new", tmp_path / "large.tar", check=False)
    assert result.returncode == 1
    assert "in volume 'new': No space left on device" in result.stderr
    assert site.staging_volumes(site.leader) == []
    site.swarmpy("volume", "backup", "new", tmp_path / "small.tar")
    with tarfile.open(tmp_path / "small.tar") as kept:
        assert kept.extractfile("./file").read() == b"kept"


def test_a_live_backup_can_be_piped_into_a_restore(site):
    site.rows()
    containers = site.database.containers()
    site.swarmpy("volume", "create", "copy")
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    target = ("copy", "-", "--node", site.ids["follower"])
    with (
        site.start("volume", "backup", "--live", "pg_data", "-", **pipes) as backup,
        site.start("volume", "restore", *target, stdin=backup.stdout, **pipes) as restore,
    ):
        assert (restore.communicate()[1], restore.returncode) == (b"", 0)
        assert b"the archive is not a snapshot" in backup.stderr.read()
    assert site.database.containers() == containers
    with site.start("volume", "backup", "copy", "-", **pipes) as second:
        copied = second.communicate()[0]
    with tarfile.open(fileobj=io.BytesIO(copied)) as files:
        assert files.getmember("./pg/PG_VERSION").uid == UID


def test_the_task_starts_again_when_the_client_is_killed(site):
    rows = site.rows()
    with site.start("volume", "backup", "pg_data", "-", stdout=subprocess.PIPE) as backup:
        assert backup.stdout.read(512)
        assert site.database.containers() == {}
        backup.kill()
    assert site.rows() == rows


STATEFUL_SET = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: web}
spec:
  serviceName: web
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeSelector: {role: follower}
      terminationGracePeriodSeconds: 1
      securityContext: {fsGroup: 2000}
      containers:
      - name: web
        image: swarmpy/hello:1
        volumeMounts: [{name: data, mountPath: /data, subPath: site}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
"""


def test_the_claim_of_a_kubernetes_pod_is_backed_up_and_restored(site, tmp_path):
    def in_pod(line):
        argv = ("kubectl", "exec", "web-0", "--", "sh", "-c")
        until(lambda: not site.swarmpy(*argv, "true", check=False).returncode, TIMEOUT_S, "it runs")
        return site.swarmpy(*argv, line).stdout

    (tmp_path / "web.yaml").write_text(STATEFUL_SET)
    site.swarmpy("apply", "-f", tmp_path / "web.yaml")
    in_pod("echo saved >/data/file")
    site.swarmpy("volume", "backup", "default_data-web-0", tmp_path / "web.tar")
    in_pod("echo later >/data/file")
    site.swarmpy("volume", "restore", "--force", "default_data-web-0", tmp_path / "web.tar")
    assert in_pod("cat /data/file") == "saved\n"


def test_an_engine_volume_that_is_not_a_plain_directory_is_refused(site, tmp_path):
    options = ("-o", "type=none", "-o", "o=bind", "-o", f"device={tmp_path}")
    site.follower.docker("volume", "create", *options, "bound")
    site.swarmpy("volume", "create", "bound")
    (tmp_path / "file.tar").write_bytes(plain_tar({"file": b""}))
    for command in ("backup", "restore"):
        argv = ("volume", command, "bound", tmp_path / "file.tar", "--node", site.ids["follower"])
        assert "it has driver options (device, o, type)" in site.swarmpy(*argv, check=False).stderr
