"""Real daemons recover from expired certificates, and `start` reports when they cannot."""

import json
import re
import time
from pathlib import Path

import pytest

from swarmpy.client.transport.identity import read_identity
from swarmpy.client.transport.local import LocalClient
from tests.e2e.cluster import until
from tests.e2e.loopback import LoopbackSwarm

pytestmark = pytest.mark.timeout(400)

WAIT = ("--timeout", "90s")


def days_ago(days):
    """Return the environment of a daemon whose clock is that many days behind."""
    libraries = sorted(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    if not libraries:
        pytest.skip("faketime is not installed: run scripts/test --ci as root")
    return {
        "LD_PRELOAD": str(libraries[0]),
        "FAKETIME": f"-{days}d",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
    }


def on(swarm: LoopbackSwarm, number, *args, **options):
    """Run a command that works on a node's state directory."""
    state_dir = str(swarm.dir(number))
    return swarm.swarmpy(number, *args, "--state-dir", state_dir, timeout_s=150, **options)


def node_ids(swarm: LoopbackSwarm):
    return {row["description"]["hostname"]: row["id"] for row in swarm.json(1, "node", "ls")}


def is_valid(swarm: LoopbackSwarm, number):
    return read_identity(swarm.dir(number)).expires_at_s > time.time()


def test_three_managers_and_a_worker_recover_after_100_days(swarm: LoopbackSwarm) -> None:
    swarm.environment = days_ago(100)
    swarm.init(1)
    for number, role in ((2, "manager"), (3, "manager"), (4, "worker")):
        swarm.join(number, role)
    until(lambda: len(swarm.json(1, "node", "ls")) == 4, 90, "all have joined")
    swarm.until_ready(1, managers=3, nodes=4)
    before = node_ids(swarm)
    swarm.kill(1, 2, 3, 4)
    swarm.environment = {}
    assert not any(is_valid(swarm, number) for number in (1, 2, 3, 4))

    worker = on(swarm, 4, "start", "--timeout", "1s", code=5)
    assert "the node certificate expired" in worker.stderr
    first = on(swarm, 1, "start", "--timeout", "1s", code=5)
    assert "1 of 3 managers are reachable" in first.stderr
    for number in (2, 3, 1, 4):
        assert "the node is ready" in on(swarm, number, "start", *WAIT).stdout

    swarm.until_ready(1, managers=3, nodes=4)
    assert node_ids(swarm) == before
    assert all(is_valid(swarm, number) for number in (1, 2, 3, 4))
    swarm.deploy(1, "canary")


def test_a_locked_manager_renews_and_a_worker_past_the_grace_period_rejoins(
    swarm: LoopbackSwarm,
) -> None:
    swarm.environment = days_ago(100)
    swarm.init(1, "--autolock", "--cert-grace", "5d")
    swarm.join(2, "worker")
    until(lambda: len(swarm.json(1, "node", "ls")) == 2, 90, "the worker has joined")
    swarm.until_ready(1, managers=1, nodes=2)
    key, before = swarm.swarmpy(1, "unlock-key", "-q").stdout, node_ids(swarm)
    swarm.kill(1, 2)
    swarm.environment = {}

    locked = on(swarm, 1, "start").stdout
    assert "swarmpy unlock" in locked
    assert "✔" not in locked
    on(swarm, 1, "unlock", stdin=key)
    on(swarm, 1, "start", *WAIT)

    refused = on(swarm, 2, "start", *WAIT, code=1).stderr
    assert f"swarmpy token create --node {before['n2']}" in refused
    findings = json.loads(on(swarm, 2, "doctor", "--format", "json", code=1).stdout)
    assert any("grace period" in one["what"] and not one["ok"] for one in findings)
    log = swarm.dir(2) / "daemon.log"
    warning = re.compile(r'grace period.*"node_not_ready", "level": "warning"')
    until(lambda: warning.search(log.read_text()), 60, "the condition is logged")

    printed = swarm.swarmpy(1, "token", "create", "--node", "n2").stdout
    [command] = re.findall(r"swarmpy (rejoin .*)", printed)
    assert "the node is ready" in on(swarm, 2, *command.split(), *WAIT).stdout
    assert node_ids(swarm) == before
    assert "used up" in on(swarm, 2, *command.split(), code=1).stderr


def test_a_forced_new_cluster_renews_and_refuses_the_removed_manager(swarm: LoopbackSwarm) -> None:
    swarm.environment = days_ago(100)
    swarm.init(1)
    swarm.join(2, "manager")
    until(lambda: len(swarm.json(1, "node", "ls")) == 2, 90, "the manager has joined")
    swarm.until_ready(1, managers=2, nodes=2)
    swarm.kill(1, 2)
    swarm.environment = {}

    on(swarm, 1, "init", "--force-new-cluster")
    on(swarm, 1, "start", *WAIT)
    (swarm.dir(2) / "recoveries.pb").unlink(missing_ok=True)  # or it stops before it is refused
    removed = on(swarm, 2, "start", *WAIT, code=1)
    assert "is no longer a member of this swarm" in removed.stderr
    assert is_valid(swarm, 2), "it has signed its own certificate, to no effect"
    assert not LocalClient(swarm.dir(2) / "swarmpy.sock").status().ready
    assert list(node_ids(swarm)) == ["n1"]
