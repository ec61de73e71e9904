"""Restore points of a stack that writes on two hosts, judged by plain restic."""

import json
import re
import subprocess

import pytest

from tests.e2e.backups.test_lost_hosts import PASSWORD, WAIT_S
from tests.e2e.cluster import Cluster, until

pytestmark = [pytest.mark.engine, pytest.mark.long, pytest.mark.timeout(900)]

STACK = """
x-swarmpy: {backup: {schedule: "@yearly", pause_limit: 60s}}
services:
  db:
    image: swarmpy/hello:1
    volumes: ["rows:/data"]
    entrypoint: [/bin/busybox, sh, -c]
    command:
      - |
        head -c 50000000 /dev/zero >/data/table
        while sleep 0.2; do echo >>/data/table; done &
        exec nc -ll -p 5432 -e sh -c 'read n; echo $$n >>/data/log; echo ok'
    deploy: {placement: {constraints: [node.role == worker]}}
  app:
    image: swarmpy/hello:1
    volumes: ["./media:/media", /thumbnails]
    entrypoint: [/bin/busybox, sh, -c]
    command:
      - |
        while sleep 0.01; do
          n=$$((n+1)); echo $$n >>/media/log; echo $$n >>/thumbnails/log
          until [ "$$(echo $$n | nc db 5432)" = ok ]; do sleep 0.1; done
        done
    deploy: {placement: {constraints: [node.role == manager]}}
volumes: {rows: }
"""


def test_a_point_is_of_one_instant_and_outlasts_all_hosts(make_hosts, tmp_path):
    manager, worker, spare = hosts = make_hosts(3)
    cluster = Cluster(hosts)
    repository = tmp_path / "repository"
    repository.mkdir()
    (tmp_path / "stack.yaml").write_text(STACK)
    (tmp_path / "password").write_text(PASSWORD)
    password = ("--password-file", str(tmp_path / "password"))

    def has_rows():
        argv = ("task", "exec", "shop_db.1", "--", "/bin/busybox", "cat", "/data/log")
        return len(cluster.swarmpy(manager, *argv, check=False).stdout.split()) > 5

    def last_number(member):
        restic = ("restic", "--no-cache", "--no-lock", "-q", "-r", repository, *password)
        output = subprocess.check_output([*restic, "dump", member["snapshot"]["id"], "/log"])
        return int(output.split()[-1])

    def state_at_ms():
        [row] = cluster.json(manager, "repository", "ls")
        return int((row.get("state_backup") or {}).get("snapshot_at_ms", 0))

    cluster.init(manager)
    cluster.join(worker, "worker")
    added = cluster.swarmpy(manager, "repository", "add", "main", str(repository), *password)
    cluster.swarmpy(manager, "stack", "deploy", "-c", str(tmp_path / "stack.yaml"), "shop")
    until(has_rows, WAIT_S, "the application writes")
    made = [cluster.json(manager, "stack", "backup", "shop")["id"] for _ in range(2)]
    points = cluster.json(manager, "stack", "backup", "shop", "--list")
    assert [point["id"] for point in points] == made
    first, second = ({x["key"]: last_number(x) for x in point["members"]} for point in points)
    for last in (first, second):
        assert last["rows"] <= last["app.1:/thumbnails"] <= last["./media"] <= last["rows"] + 1
    assert first["rows"] < second["rows"], "the application has continued"

    until(lambda: state_at_ms() > int(points[0]["at_ms"]), WAIT_S, "the state is backed up")
    manager.power_off()
    worker.power_off()
    key = re.search(r"SWMBAK-\S+", added.stdout).group()
    restore = ("restore", "--repository", str(repository))
    drill = cluster.swarmpy(spare, *restore, "--drill", "-o", "json", stdin=key)
    [found] = (row for row in json.loads(drill.stdout) if row["snapshot_id"] == made[-1])
    assert (found["result"], found["note"]) == ("verified", "")
    # The database's volume waits for a worker.
    cluster.swarmpy(spare, *restore, *cluster._flags(spare), stdin=key, check=False)
    assert cluster.json(spare, "stack", "backup", "shop", "--list") == points
    [revision] = cluster.json(spare, "stack", "history", "shop")
    assert revision["id"] == points[-1]["revision_id"]
