"""A one-replica PostgreSQL keeps every committed row while its node drops out and comes back.

By default there is one network outage and one daemon restart, each long enough for the managers to
replace the task. SWARMPY_ONE_WRITER_FULL=1 adds outages of 5 to 40 s and restarts after 0 to 20 s.
test_plain_volume.py has a shorter test of the outage.
"""

import contextlib
import json
import os
import subprocess
import threading
import time
from itertools import pairwise

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.postgres_image import UID, postgres_bin, write_root_filesystem

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1800)]

TIMEOUT_S = 120
FAULTS = [("outage", None), ("restart", None)]
"""(kind, seconds); None lasts until the task has been replaced."""
if os.environ.get("SWARMPY_ONE_WRITER_FULL"):
    FAULTS += [("outage", seconds) for seconds in (5, 9, 15, 25, 40)]
    FAULTS += [("restart", seconds) for seconds in (0, 10, 20)]

STACK = """
services:
  db:
    image: swarmpy/postgres:test
    pull_policy: never
    user: "{uid}"
    entrypoint: [/entrypoint]
    stop_grace_period: 8s
    volumes: ["data:/data"]
    deploy: {{placement: {{constraints: [node.role == worker]}}}}
volumes: {{data: {{x-swarmpy: {{scope: node}}}}}}  # with a bound volume, the task is not replaced
"""
INSERT = "insert into rows values (gen_random_uuid()) returning id \\watch 0.05\n"


class Database:
    """Inserts rows through every database container that runs on a host.

    An open session makes PostgreSQL use its whole grace period: on SIGTERM it waits for clients.
    """

    def __init__(self, host, directory, service="pg_db"):
        self._host = host
        self._label = f"label=swarmpy.service={service}"
        self._directory = directory
        self._sessions = {}
        self.runs = {}

    def containers(self):
        """Return id -> address of those that run, and record when each started and finished."""
        ids = self._host.docker("ps", "-aq", "--filter", self._label).split()
        found = json.loads(self._host.docker("inspect", *ids, check=False)) if ids else []
        for one in found:
            if one["State"]["Status"] == "exited":
                self.runs[one["Id"]] = (one["State"]["StartedAt"], one["State"]["FinishedAt"])
            elif one["State"]["Running"]:
                self.runs[one["Id"]] = (one["State"]["StartedAt"], "9999")
        return {
            one["Id"]: network["IPAddress"]
            for one in found
            for network in one["NetworkSettings"]["Networks"].values()
            if one["State"]["Running"] and network["IPAddress"]
        }

    def query(self, sql):
        """Return the output lines, or None unless exactly one container runs and responds."""
        addresses = list(self.containers().values())
        if len(addresses) != 1:
            return None
        argv = [*self._psql(addresses[0]), "-c", sql]
        done = subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)
        return None if done.returncode else done.stdout.split()

    def committed(self, container="*"):
        """Return the ids of the rows whose commit was acknowledged."""
        paths = self._directory.glob(f"{container}.rows")
        lines = (line for path in paths for line in path.read_text().split())
        return {line.strip() for line in lines if len(line.strip()) == 36}

    @contextlib.contextmanager
    def writing(self):
        done = threading.Event()

        def keep_sessions():
            while not done.wait(0.5):
                for container, address in self.containers().items():
                    session = self._sessions.get(container)
                    if session is None or session.poll() is not None:
                        self._sessions[container] = self._open_session(container, address)

        thread = threading.Thread(target=keep_sessions)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
            for session in self._sessions.values():
                session.kill()
                session.wait()

    def _open_session(self, container, address):
        script = self._directory / "insert.sql"
        script.write_text(INSERT)
        with (self._directory / f"{container}.rows").open("a") as out:
            argv = [*self._psql(address), "-f", str(script)]
            return subprocess.Popen(argv, stdout=out, stderr=subprocess.DEVNULL)

    def _psql(self, address):
        target = f"host={address} user=postgres connect_timeout=5"
        return self._host.inside(str(postgres_bin() / "psql"), "-XqAt", target)


def test_postgres_loses_no_committed_row(make_hosts, tmp_path):
    manager, worker = hosts = make_hosts(2)
    write_root_filesystem(tmp_path / "postgres.tar")
    worker.docker("import", str(tmp_path / "postgres.tar"), "swarmpy/postgres:test")
    cluster, database = Cluster(hosts), Database(worker, tmp_path)
    cluster.init(manager)
    cluster.join(worker, "worker")
    (tmp_path / "stack.yml").write_text(STACK.format(uid=UID))
    cluster.swarmpy(manager, "stack", "deploy", "-c", str(tmp_path / "stack.yml"), "pg")
    create = "create table if not exists rows (id uuid primary key)"
    until(lambda: database.query(create) is not None, TIMEOUT_S, "the database responds")

    def wanted():
        tasks = cluster.json(manager, "service", "ps", "pg_db")
        return {one["id"]: one["status"] for one in tasks if one["desired_state"] == "running"}

    def is_back():
        running = [status["state"] for status in wanted().values()] == ["running"]
        return running and cluster.all_ready(manager) and database.query("select 1")

    def until_more_rows():
        count = len(database.committed())
        until(lambda: len(database.committed()) > count + 20, TIMEOUT_S, "rows are committed")

    with database.writing():
        for kind, seconds in FAULTS:
            until_more_rows()
            [before] = wanted()
            worker.unplug() if kind == "outage" else cluster.kill_node(worker)
            if seconds is None:
                until(lambda old=before: old not in wanted(), TIMEOUT_S, "the task is replaced")
            else:
                time.sleep(seconds)
            worker.plug() if kind == "outage" else cluster.start_node(worker)
            until(is_back, TIMEOUT_S, f"the database is back after the {kind}")
            print(f"{kind} of {seconds} s: replaced={before not in wanted()}")
        until_more_rows()

    committed = database.committed()
    stored = database.query("select id from rows")
    assert stored is not None, "the database responds"
    lost = committed - set(stored)
    print(f"{len(committed)} rows committed by {len(database.runs)} containers, {len(lost)} lost")
    assert len(lost) == 0
    runs = sorted(database.runs.values())
    assert len(runs) >= 3, "both faults replaced the container"
    assert [(old, new) for old, new in pairwise(runs) if new[0] < old[1]] == []
