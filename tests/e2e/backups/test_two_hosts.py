"""The only manager is lost, and its worker, which has the standby copies, restores the swarm."""

import json
import os
import re
import sys
import time
from pathlib import Path

import pytest

from tests.e2e.backups.test_lost_hosts import PASSWORD, WAIT_S
from tests.e2e.cluster import Cluster, until

pytestmark = [pytest.mark.engine, pytest.mark.timeout(600)]

STACK = """
services:
  db:
    image: swarmpy/hello:1
    volumes: ["data:/data", "unsaved:/unsaved"]
  scratch:
    image: swarmpy/hello:1
    volumes: ["/anonymous"]
volumes:
  data: {x-swarmpy: {backup: {schedule: "@daily"}, standby: {every: 2s}}}
  unsaved: {x-swarmpy: {standby: {every: 2s}}}
"""


@pytest.mark.parametrize("how", ["repository", "at", "file"])
def test_a_restore_uses_or_offers_the_standby_copies(make_hosts, tmp_path, how):  # noqa: C901
    manager, worker = hosts = make_hosts(2)
    cluster, repository = Cluster(hosts), str(tmp_path / "repository")
    for name, text in {"stack.yaml": STACK, "password": PASSWORD}.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "repository").mkdir()

    def shell(host, task, script):
        argv = ("task", "exec", f"shop_{task}.1", "--", "/bin/busybox", "sh", "-c", script)
        return cluster.swarmpy(host, *argv, check=False).stdout.strip()

    def standby_at_ms(name):
        volume = cluster.json(manager, "volume", "inspect", name)["volume"]
        return int(((volume.get("standby") or {}).get("snapshot") or {}).get("taken_at_ms", 0))

    def has_state():
        [row] = cluster.json(manager, "repository", "ls")
        return (row.get("state_backup") or {}).get("snapshot_id")

    cluster.init(manager)
    cluster.swarmpy(manager, "stack", "deploy", "-c", str(tmp_path / "stack.yaml"), "shop")
    assert shell(manager, "scratch", "echo x >/anonymous/file && echo done") == "done"
    shell(manager, "db", "echo old >/data/file")
    until(lambda: "anonymous" in cluster.swarmpy(manager, "volume", "ls").stdout, WAIT_S, "a row")
    add = ("add", "main", repository, "--password-file", str(tmp_path / "password"))
    printed = cluster.swarmpy(manager, "repository", *add).stdout
    cluster.swarmpy(manager, "volume", "backup", "shop_data")
    until(has_state, WAIT_S, "the state is backed up")
    cluster.join(worker, "worker")
    shell(manager, "db", "echo new >/data/file; echo new >/unsaved/file")
    written_ms = time.time() * 1000
    until(lambda: standby_at_ms("shop_data") > written_ms, WAIT_S, "the standby has the write")
    source = ["--repository", repository, *(["--at", "1s"] if how == "at" else [])]
    if how == "file":
        source = [str(tmp_path / "swarm.bak")]
        printed = cluster.swarmpy(manager, "backup", *source).stdout
    key = re.search(r"SWMBAK-\S+", printed).group()
    if how == "repository":
        drill = cluster.swarmpy(manager, "restore", "--drill", *source, "-o", "json", stdin=key)
        results = [row["result"] for row in json.loads(drill.stdout)]
        assert results == ["verified", "verified", "not_saved", "not_saved"]
    manager.power_off()

    cluster.swarmpy(worker, "leave", "--force", "--state-dir", str(cluster.state_dir(worker)))
    restore = ("restore", *source, *cluster._flags(worker))
    result = cluster.swarmpy(worker, *restore, stdin=key, check=False)
    assert result.returncode == (how == "at"), cluster.log_tail(worker)
    offers = re.findall(r"\(cd .*\)$", result.stderr, re.MULTILINE)
    assert len(offers) == (0 if how == "repository" else 2)
    assert result.stdout.count("from this host's standby copy") == 2 - len(offers)
    host = f"SWARMPY_HOST=unix://{cluster.state_dir(worker)}/swarmpy.sock"
    path = f"PATH={Path(sys.executable).parent}:{os.environ['PATH']}"
    for command in offers:
        worker.exec("env", host, path, "sh", "-c", command)
    for node in cluster.json(worker, "node", "ls"):
        if node["role"] == "worker":  # a backup file keeps this host's former node
            cluster.swarmpy(worker, "node", "rm", "--force", node["id"])
    read = "cat /data/file /unsaved/file"
    until(lambda: shell(worker, "db", read) == "new\nnew", WAIT_S, "the newest data is back")
    if how == "file":  # the manager's host may return, so its anonymous volume is awaited
        assert "VolumeUnreachable" in cluster.swarmpy(worker, "status", check=False).stdout
        volumes = (row["volume"] for row in cluster.json(worker, "volume", "ls"))
        [name] = (row["spec"]["name"] for row in volumes if row.get("anonymous"))
        cluster.swarmpy(worker, "volume", "rm", "--force", name)
    until(lambda: shell(worker, "scratch", "ls -a /anonymous") == ".\n..", WAIT_S, "a start")
    if how == "repository":
        assert cluster.json(worker, "volume", "inspect", "shop_data")["volume"]["backup"][
            "snapshot_id"
        ]
        cluster.swarmpy(worker, "volume", "backup", "shop_data")
