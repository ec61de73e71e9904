"""Detected addresses and cloned disks, on test hosts."""

import json
import shutil
import time

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import NET

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(400)]

STACK = """
services:
  web:
    image: "swarmpy/hello:1"
    ports: ["8080:80"]
    stop_grace_period: 1s
    deploy: {placement: {constraints: [node.hostname == h2]}}
"""


@pytest.fixture
def cluster(make_hosts):
    return Cluster(make_hosts(3))


def on(cluster, host, *argv, check=True):
    return cluster.swarmpy(host, *argv, "--state-dir", str(cluster.state_dir(host)), check=check)


def form(cluster, *join_flags):
    """Initialize h1, join h2 with the printed command, and deploy a service there."""
    manager, worker = cluster.hosts[:2]
    printed = on(cluster, manager, "init", "--hostname", "h1").stdout
    command = next(line.split() for line in printed.splitlines() if "swarmpy join" in line)
    joined = on(cluster, worker, *command[1:], "--hostname", "h2", *join_flags)
    assert "warning" not in joined.stderr
    cluster.members += [manager, worker]
    until(lambda: cluster.all_ready(manager), 60, "both nodes are ready")
    cluster.swarmpy(manager, "stack", "deploy", "-c", "-", "site", stdin=STACK)
    return manager, worker


def status(cluster):
    return cluster.swarmpy(cluster.hosts[0], "status", check=False).stdout


def clone(cluster, original, copy, *, has_moved=False):
    source, target = cluster.state_dir(original), cluster.state_dir(copy)
    shutil.copytree(source, target, ignore=shutil.ignore_patterns("*.sock", "*.pid", "*.log"))
    text = (source / "node.json").read_text()
    text = text.replace(original.address, copy.address) if has_moved else text
    (target / "node.json").write_text(text.replace(str(original.root), str(copy.root)))
    cluster.start_node(copy)


def renumber(host, last_byte):
    host.exec("ip", "addr", "del", f"{host.address}/24", "dev", "eth0")
    host.exec("ip", "addr", "add", f"{NET}.{last_byte}/24", "dev", "eth0")
    host.exec("ip", "route", "replace", "default", "via", f"{NET}.1")
    return f"{NET}.{last_byte}"


def test_a_cloned_worker_is_refused(cluster):
    manager, worker = form(cluster)
    copy, containers = cluster.hosts[2], worker.docker("ps", "-q")
    clone(cluster, worker, copy)
    until(lambda: copy.address in status(cluster), 60, "status names the clone")
    assert worker.address in status(cluster)
    # The clone now advertises its own address, and competes for a new leader.
    on(cluster, copy, "start", "--advertise-addr", copy.address, check=False)
    on(cluster, manager, "restart")
    on(cluster, worker, "restart")
    for _ in range(10):
        assert cluster.get(manager, 8080)
        time.sleep(1)
    assert cluster.node_states(manager) == {manager.address: "ready", worker.address: "ready"}
    assert (worker.docker("ps", "-q"), copy.docker("ps", "-q")) == (containers, "")
    assert "gossip_started" not in cluster.log_tail(copy, 10_000)
    assert copy.address in status(cluster)
    assert f"at {copy.address}, run swarmpy leave --force" in status(cluster)
    on(cluster, copy, "leave", "--force")
    until(lambda: copy.address not in status(cluster), 60, "status is quiet")
    assert cluster.node_states(manager) == {manager.address: "ready", worker.address: "ready"}
    assert cluster.running_on(manager, "site_web") == [worker.address]
    assert worker.docker("ps", "-q") == containers
    assert cluster.get(manager, 8080)
    cluster.swarmpy(manager, "status")


def test_detected_addresses_are_detected_again(cluster):
    manager, worker = form(cluster)

    def works(*addresses):
        url = f"http://{addresses[0]}:8080/"
        is_ready = cluster.node_states(manager) == dict.fromkeys(addresses, "ready")
        return is_ready and manager.exec("curl", "-sf", "-m", "2", url, check=False)

    moved = renumber(worker, 22)
    until(lambda: works(manager.address, moved), 90, "the running worker has moved")
    on(cluster, manager, "stop")
    first = renumber(manager, 21)
    cluster.start_node(manager)
    until(lambda: works(first, moved), 120, "the only manager has moved at its start")
    clone(cluster, manager, copy := cluster.hosts[2])
    until(lambda: copy.address in status(cluster), 60, "status names the manager's clone")
    time.sleep(15)
    settings = json.loads((cluster.state_dir(copy) / "node.json").read_text())
    assert settings["advertise_address"] == first
    assert works(first, moved)


def test_hosts_with_only_ipv6_form_a_swarm_and_a_blocked_port_is_a_warning(cluster):
    for host in cluster.hosts:
        host.exec("ip", "-4", "addr", "flush", "dev", "eth0")
        host.exec("ip", "addr", "add", f"fd00:99::1{host.number}/64", "dev", "eth0", "nodad")
        host.exec("ip", "-6", "route", "add", "default", "via", "fd00:99::1")
    manager, _ = form(cluster)
    assert set(cluster.node_states(manager)) == {"fd00:99::11", "fd00:99::12"}
    url = "http://[fd00:99::11]:8080/"
    until(lambda: manager.exec("curl", "-sfg", "-m", "2", url, check=False), 30, "a response")
    third = cluster.hosts[2]
    third.exec("ip", "-6", "route", "del", "default")
    third.exec("ip6tables", "-A", "INPUT", "-p", "tcp", "--dport", "7947", "-j", "DROP")
    token = cluster.swarmpy(manager, "token", "create", "--role", "worker", "--quiet").stdout
    joined = on(cluster, third, "join", "fd00:99::11", "--token", token.strip())
    assert "cannot connect to this node at [fd00:99::13]:7947" in joined.stderr


def test_a_clone_that_was_admitted_once_does_not_take_the_traffic_later(cluster):
    manager, worker = form(cluster)
    copy = cluster.hosts[2]

    def is_at(host):
        return cluster.node_states(manager).get(host.address) == "ready"

    on(cluster, worker, "stop")
    clone(cluster, worker, copy)
    until(lambda: is_at(copy), 90, "the clone has replaced the original")
    on(cluster, copy, "stop")
    cluster.start_node(worker)
    until(lambda: is_at(worker) and "healthy (" in status(cluster), 90, "the original is back")
    until(lambda: cluster.get(manager, 8080), 60, "it serves")
    starts = cluster.log_tail(copy, 10_000).count("gossip_started")
    cluster.start_node(copy)
    until(lambda: "DuplicateNode" in status(cluster), 60, "status names the clone")
    assert cluster.log_tail(copy, 10_000).count("gossip_started") == starts
    assert cluster.get(manager, 8080)
    assert "PathBroken" not in status(cluster)


def test_the_original_gets_its_traffic_back_from_a_clone_that_reaches_no_leader(cluster):
    manager, worker = form(cluster)
    copy = cluster.hosts[2]
    copy.exec("iptables", "-A", "OUTPUT", "-p", "tcp", "--dport", "2378", "-j", "DROP")
    clone(cluster, worker, copy, has_moved=True)
    until(lambda: "gossip_started" in cluster.log_tail(copy, 10_000), 60, "the clone gossips")
    time.sleep(15)
    cluster.kill_node(copy)
    until(lambda: cluster.get(manager, 8080) and "healthy (" in status(cluster), 60, "it recovers")
    for _ in range(20):
        assert cluster.get(manager, 8080)
        time.sleep(1)
