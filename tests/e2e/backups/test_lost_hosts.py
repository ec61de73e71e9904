"""PostgreSQL is backed up to an S3 server under writes, and survives the loss of all hosts."""

import re
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.postgres_image import import_postgres, postgres_bin
from tests.e2e.s3_server import s3_server

pytestmark = [pytest.mark.engine, pytest.mark.timeout(400)]

WAIT_S = 90
PASSWORD = "repository password"
STACK = """
services:
  db:
    image: postgres:test
    ports: ["5432:5432"]
    volumes: ["data:/data"]
    secrets: [token]
    healthcheck: {test: [CMD, /bin/pg_isready, -h, 127.0.0.1], interval: 1s, retries: 60}
  notes:
    image: swarmpy/hello:1
    volumes: ["unsaved:/data"]
secrets:
  token: {file: token}
volumes:
  data: {x-swarmpy: {backup: {schedule: "@daily"}}}
  unsaved: {}
"""


def sql(host, statement, *, check=True):
    psql = (str(postgres_bin() / "psql"), "-h", host.address, "-U", "postgres", "-Atc")
    return host.exec(*psql, statement, check=check).strip()


def test_the_swarm_its_image_and_its_database_are_restored_on_a_new_host(make_hosts, tmp_path):
    old, new = hosts = make_hosts(2)
    cluster = Cluster(hosts)
    for name, text in {"stack.yaml": STACK, "token": "s3cret", "password": PASSWORD}.items():
        (tmp_path / name).write_text(text)
    with s3_server(tmp_path, for_hosts=True) as s3:
        location, credentials = s3.location(), ("--env-file", str(s3.env_file))
        import_postgres([old], tmp_path)
        cluster.init(old)
        cluster.swarmpy(old, "image", "push", "--namespace", "shop", "postgres:test")
        cluster.swarmpy(old, "stack", "deploy", "-c", str(tmp_path / "stack.yaml"), "shop")
        add = ("add", "main", location, "--password-file", str(tmp_path / "password"))
        added = cluster.swarmpy(old, "repository", *add, *credentials)
        key = re.search(r"SWMBAK-\S+", added.stdout).group()
        sql(old, "create table orders (id serial)")
        sql(old, "insert into orders select from generate_series(1, 1000)")

        stop = threading.Event()

        def write():
            while not stop.wait(0.1):
                sql(old, "insert into orders select from generate_series(1, 100)")

        with ThreadPoolExecutor() as pool:
            writing = pool.submit(write)
            try:
                committed = int(sql(old, "select count(*) from orders"))
                cluster.swarmpy(old, "volume", "backup", "shop_data")
            finally:
                stop.set()
            writing.result()

        def has_state():
            [row] = cluster.json(old, "repository", "ls")
            assert not row.get("recovery_key")
            assert not row.get("state_backup", {}).get("error")
            return row.get("state_backup", {}).get("snapshot_id")

        until(has_state, WAIT_S, "the state is backed up")
        old.power_off()
        state = s3.restic(location, PASSWORD, "dump", "--tag=kind=state", "latest", "swarm.bak")
        assert state.startswith(b"SwarmPy backup\n")
        assert b"s3cret" not in state

        restore = ("restore", "--repository", location, *credentials, *cluster._flags(new))
        result = cluster.swarmpy(new, *restore, stdin=key, check=False)
        assert "restored volume shop_data" in result.stdout, result.stderr + cluster.log_tail(new)
        assert result.returncode == 1
        assert "volume shop_unsaved is missing" in result.stderr
        until(lambda: sql(new, "select 1", check=False), WAIT_S, "the database answers")
        count, newest = sql(new, "select count(*), max(id) from orders").split("|")
        assert int(count) == int(newest) >= committed
        cat = ("task", "exec", "shop_db.1", "/bin/busybox", "cat", "/run/secrets/token")
        assert cluster.swarmpy(new, *cat).stdout == "s3cret"
        assert cluster.running_on(new, "shop_notes") == []

        sql(new, "drop table orders")
        refused = cluster.swarmpy(new, "volume", "restore", "shop_data", check=False)
        assert (refused.returncode, "is not empty" in refused.stderr) == (6, True)
        cluster.swarmpy(new, "volume", "restore", "shop_data", "--force")
        until(lambda: sql(new, "select count(*) from orders", check=False) == count, WAIT_S, "rows")
