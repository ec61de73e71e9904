"""A real PostgreSQL is moved between hosts under writes, and keeps every committed row."""

import contextlib
import os
from itertools import pairwise

import pytest

from swarmpy import SyncClient
from swarmpy.errors import SwarmPyError
from swarmpy.pb.volume_move_pb2 import MOVE_PHASE_COMPLETED, MovePhase
from tests.e2e.cluster import Cluster, until
from tests.e2e.postgres_image import UID, write_root_filesystem
from tests.e2e.workloads.test_one_writer import Database

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]

TIMEOUT_S = 120
STACK = """
services:
  db:
    image: swarmpy/postgres:test
    pull_policy: never
    user: "{uid}"
    entrypoint: [/entrypoint]
    stop_grace_period: 1s  # sessions stay open, so it is killed and has to recover from its log
    volumes: ["data:/data"]
    deploy: {{placement: {{constraints: [node.role == worker]}}}}
volumes: {{data: {{x-swarmpy: {{scope: pinned}}}}}}
"""
STATEFUL_SET = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: log}
spec:
  serviceName: log
  selector: {matchLabels: {app: log}}
  template:
    metadata: {labels: {app: log}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: log
        image: swarmpy/hello:1
        imagePullPolicy: Never
        command: [sh, -c, "echo x >> /data/starts; exec sleep 9999"]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""


class Site:
    """A manager and two workers, one of which runs the database."""

    def __init__(self, hosts, directory):
        self.manager, *self.workers = hosts
        self.cluster, self.directory = Cluster(hosts), directory
        self.databases = {host: Database(host, directory) for host in self.workers}

    def swarmpy(self, *argv, check=True):
        return self.cluster.swarmpy(self.manager, *argv, check=check)

    def connect(self):
        return SyncClient.connect(f"unix://{self.cluster.state_dir(self.manager)}/swarmpy.sock")

    def node_id(self, host):
        with self.connect() as client:
            return next(n.id for n in client.nodes().nodes if n.status.address == host.address)

    def volume(self):
        with self.connect() as client:
            return client.volume("pg_data").volume

    def source_and_target(self):
        [owner] = self.volume().node_ids
        return sorted(self.workers, key=lambda host: self.node_id(host) != owner)

    def data_on(self, host):
        """Return the directories that hold a database, whether in a volume or a staging copy."""
        return host.exec("find", f"{host.root}/data/volumes", "-name", "pg_hba.conf").split()

    def until_more_rows(self):
        committed = self.databases[self.workers[0]].committed
        count = len(committed())
        until(lambda: len(committed()) > count + 10, TIMEOUT_S, "rows are committed")

    @contextlib.contextmanager
    def writing(self):
        """Insert rows during the block. Then check the rows, the copies and the writers."""
        first, second = self.databases.values()
        with first.writing(), second.writing():
            self.until_more_rows()
            yield
            self.until_more_rows()
        until(lambda: not self.volume().copies, TIMEOUT_S, "the other copy is removed")
        owner, other = self.source_and_target()
        stored = self.databases[owner].query("select id from rows")
        assert stored is not None, "the database responds"
        lost = first.committed() - set(stored)
        print(f"{len(first.committed())} rows committed, {len(lost)} lost")
        assert len(lost) == 0
        assert (len(self.data_on(owner)), self.data_on(other)) == (1, [])
        for database in self.databases.values():
            database.containers()
        runs = sorted((first.runs | second.runs).values())
        # A container that was removed while it was last seen running has no recorded end.
        assert [(a, b) for a, b in pairwise(runs) if b[0] < a[1] != "9999"] == []


@pytest.fixture(scope="module")
def site(make_hosts, tmp_path_factory):
    directory = tmp_path_factory.mktemp("move")
    site = Site(make_hosts(3), directory)
    write_root_filesystem(directory / "postgres.tar")
    site.cluster.init(site.manager)
    for worker in site.workers:
        worker.docker("import", str(directory / "postgres.tar"), "swarmpy/postgres:test")
        site.cluster.join(worker, "worker")
    (directory / "stack.yml").write_text(STACK.format(uid=UID))
    site.swarmpy("stack", "deploy", "-c", str(directory / "stack.yml"), "pg")
    database = site.databases[site.source_and_target()[0]]
    create = "create table if not exists rows (id uuid primary key)"
    until(lambda: database.query(create) is not None, TIMEOUT_S, "the database responds")
    return site


def test_postgres_moves_and_is_drained_back_without_losing_a_row(site):
    source, target = site.source_and_target()
    refused = site.swarmpy("volume", "move", "pg_data", site.node_id(site.manager), check=False)
    assert (refused.returncode, "cannot run pg_db" in refused.stderr) == (3, True)
    with site.writing():
        moved = site.swarmpy("volume", "move", "pg_data", site.node_id(target))
        print(moved.stderr + moved.stdout)
        assert "stopping its tasks" in moved.stderr
        assert "pg_data: moved to" in moved.stdout
        assert site.cluster.running_on(site.manager, "pg_db") == [target.address]
        site.until_more_rows()
        drained = site.swarmpy("node", "drain", "--move-volumes", site.node_id(target))
        site.swarmpy("node", "update", site.node_id(target), "--availability", "active")
        assert "is draining" in drained.stdout
        assert site.cluster.running_on(site.manager, "pg_db") == [source.address]


def test_a_full_target_disk_is_reported_and_stops_nothing(site):
    source, target = site.source_and_target()
    volumes = f"{target.root}/data/volumes"
    before = site.databases[source].containers()
    target.exec("mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", volumes)
    try:
        with site.writing():
            argv = ("node", "drain", "--move-volumes", site.node_id(source))
            failed = site.swarmpy(*argv, check=False)
    finally:
        target.exec("umount", volumes)
    print(failed.stderr)
    assert failed.returncode == 1
    for text in ("disk is full", "was not changed", "no node was drained", "free space"):
        assert text in failed.stderr
    assert site.databases[source].containers() == before


def test_the_claim_of_a_stateful_set_moves(site):
    (site.directory / "set.yml").write_text(STATEFUL_SET)
    site.swarmpy("apply", "-f", str(site.directory / "set.yml"))

    def starts():
        argv = ("exec", "log-0", "--", "cat", "/data/starts")
        return len(site.swarmpy(*argv, check=False).stdout.split())

    until(lambda: starts() == 1, TIMEOUT_S, "the pod starts")
    with site.connect() as client:
        [owner] = client.volume("default_data-log-0").volume.node_ids
        target = next(node.id for node in client.nodes().nodes if node.id != owner)
        site.swarmpy("volume", "move", "default_data-log-0", target)
        assert client.volume("default_data-log-0").volume.node_ids == [target]
    assert starts() == 2
    site.swarmpy("delete", "statefulset", "log")
    site.swarmpy("delete", "pvc", "data-log-0")


@pytest.mark.parametrize("victim", ["source", "target", "leader"])
@pytest.mark.parametrize("phase", ["COPYING", "STOPPING", "SYNCING", "STARTING"])
def test_postgres_survives_a_killed_daemon(site, phase, victim):
    source, target = site.source_and_target()
    host = {"source": source, "target": target, "leader": site.manager}[victim]
    pids = site.cluster.node_pids(host)
    with site.writing():
        with site.connect() as client:
            started = client.move_volume("pg_data", site.node_id(target), wait=False)
            for state in client.follow_volume_move(started):
                if state.phase >= MovePhase.Value(f"MOVE_PHASE_{phase}"):
                    break
            for pid in pids:
                os.kill(pid, 9)
        until(lambda: not site.cluster.node_pids(host), TIMEOUT_S, "the daemon has exited")
        site.cluster.start_node(host)

        def has_ended():
            with contextlib.suppress(SwarmPyError):
                return site.volume().move.phase >= MOVE_PHASE_COMPLETED

        until(has_ended, 2 * TIMEOUT_S, "the move ends")
        until(lambda: site.cluster.all_ready(site.manager), TIMEOUT_S, "all nodes are ready")
        move = site.volume().move
        print(MovePhase.Name(state.phase), MovePhase.Name(move.phase), move.error)
        if move.phase == MOVE_PHASE_COMPLETED:
            assert site.source_and_target()[0] is target
        else:
            assert (victim, site.source_and_target()[0]) == ("target", source), move.error
            assert "the target node is down" in move.error
