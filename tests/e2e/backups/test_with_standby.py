"""The README's settings together: a database with backups and a standby loses all three hosts."""

import re

import pytest

from tests.e2e.backups.test_lost_hosts import PASSWORD, WAIT_S, sql
from tests.e2e.cluster import Cluster, until
from tests.e2e.postgres_image import import_postgres
from tests.e2e.s3_server import s3_server

pytestmark = [pytest.mark.engine, pytest.mark.timeout(450)]

STACK = """
services:
  db:
    image: postgres:test
    ports: ["5432:5432"]
    volumes: ["pgdata:/data"]
    healthcheck: {test: [CMD, /bin/pg_isready, -h, 127.0.0.1], interval: 1s, retries: 60}
volumes:
  pgdata:
    x-swarmpy:
      backup: {schedule: "@hourly", keep: {hourly: 24, daily: 14}}
      standby: {every: 30s, failover: auto}
"""


def test_the_database_is_restored_into_a_pool_and_gets_a_standby_again(make_hosts, tmp_path):
    hosts = make_hosts(5)
    old, (new, second) = hosts[:3], hosts[3:]
    first, lost, restored = old[0], Cluster(old), Cluster([new, second])
    for name, text in {"stack.yaml": STACK, "password": PASSWORD}.items():
        (tmp_path / name).write_text(text)

    def volume(cluster, host):
        return cluster.json(host, "volume", "inspect", "shop_pgdata")["volume"]

    def has_standby(cluster, host):
        return (volume(cluster, host).get("standby") or {}).get("snapshot")

    def has_state():
        [row] = lost.json(first, "repository", "ls")
        return (row.get("state_backup") or {}).get("snapshot_id")

    with s3_server(tmp_path, for_hosts=True) as s3:
        location, credentials = s3.location(), ("--env-file", str(s3.env_file))
        import_postgres([first], tmp_path)
        lost.init(first)
        for host in old[1:]:
            lost.join(host, "manager")
        until(lambda: lost.all_ready(first), WAIT_S, "all nodes are ready")
        lost.swarmpy(first, "image", "push", "--namespace", "shop", "postgres:test")
        lost.swarmpy(first, "stack", "deploy", "-c", str(tmp_path / "stack.yaml"), "shop")
        add = ("add", "main", location, "--password-file", str(tmp_path / "password"))
        added = lost.swarmpy(first, "repository", *add, *credentials)
        key = re.search(r"SWMBAK-\S+", added.stdout).group()
        sql(first, "create table orders as select generate_series(1, 1000)")
        lost.swarmpy(first, "volume", "backup", "shop_pgdata")
        until(lambda: has_standby(lost, first) and has_state(), WAIT_S, "both copies exist")
        for host in old:
            host.power_off()

        restore = ("restore", "--repository", location, *credentials, *restored._flags(new))
        restored.swarmpy(new, *restore, stdin=key, timeout_s=2 * WAIT_S)
        count = "select count(*) from orders"
        until(lambda: sql(new, count, check=False) == "1000", WAIT_S, "the rows are back")
        assert "subvolume" in volume(restored, new)["storage"].lower()
        assert "StandbyMissing" in restored.swarmpy(new, "status", check=False).stdout

        restored.members.append(new)
        restored.join(second, "worker")
        until(lambda: has_standby(restored, new), WAIT_S, "the new node has a standby copy")
        restored.swarmpy(new, "volume", "backup", "shop_pgdata")
        assert len(restored.json(new, "volume", "snapshots", "shop_pgdata")) >= 2
