"""A copy of the swarm runs beside the original, and changes nothing there."""

import json
import re
import shutil
import time

import pytest

from swarmpy.dataplane.wireguard.control import SOCKETS
from tests.e2e.backups.test_lost_hosts import WAIT_S
from tests.e2e.cluster import Cluster, until
from tests.release.checkout import LATEST, environment_for, release_tree

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600)]

STACK = """
services:
  web:
    image: swarmpy/hello:1
    entrypoint: [/bin/busybox, sh, -c]
    command: ["/bin/busybox mkdir /site; /bin/busybox hostname >/site/index.html;
      exec /bin/busybox httpd -f -p 8000 -h /site"]
    stop_grace_period: 1s
    deploy: {replicas: 3}
    # The default balancing avoids a task after one slow response, and the tests expect all tasks.
    x-swarmpy: {ingress: {port: 8000, balance: round-robin}}
"""


class Production:
    """A manager and workers that serve a site, and a backup of their swarm."""

    def __init__(self, hosts, directory):
        self.cluster = cluster = Cluster(hosts)
        self.manager, *workers = hosts
        cluster.init(self.manager)
        for worker in workers:
            cluster.join(worker, "worker")
        (directory / "stack.yaml").write_text(STACK)
        cluster.swarmpy(
            self.manager, "stack", "deploy", "-c", str(directory / "stack.yaml"), "shop"
        )
        self._file = str(directory / "swarm.bak")
        printed = cluster.swarmpy(self.manager, "backup", self._file).stdout
        self._key = re.search(r"SWMBAK-\S+", printed)[0]

    def restore(self, host, *flags, **options):
        self.cluster.swarmpy(host, "restore", self._file, *flags, stdin=self._key, **options)

    def clone(self, original, copy):
        """Copy a node's state directory, and give it the other host's address."""
        source, target = self.cluster.state_dir(original), self.cluster.state_dir(copy)
        copy.exec("mkdir", "-p", str(SOCKETS))
        copy.mount_own_directory(str(SOCKETS))  # the hosts share it, and it is used by node id
        shutil.rmtree(target, ignore_errors=True)
        shutil.copytree(source, target, ignore=shutil.ignore_patterns("*.sock", "*.pid", "*.log"))
        text = (source / "node.json").read_text().replace(original.address, copy.address)
        (target / "node.json").write_text(text.replace(str(original.root), str(copy.root)))

    def run_locally(self, host, *argv):
        self.cluster.swarmpy(host, *argv, "--state-dir", str(self.cluster.state_dir(host)))

    def answers(self, host, seconds):
        """Return the names of the containers that answer a host's visitors; "" for a failure."""
        found, deadline = set(), time.monotonic() + seconds
        while time.monotonic() < deadline:
            found.add(self.cluster.get(host, 80).strip())
            time.sleep(0.1)
        return found

    def copies(self):
        status = self.cluster.swarmpy(self.manager, "status", "--format", "json", check=False)
        problems = json.loads(status.stdout)["swarm"]["problems"]
        return [problem for problem in problems if problem["reason"] == "CopyOfSwarm"]

    def require_report_of(self, host):
        until(self.copies, 60, "status names the copy")
        [problem] = self.copies()
        assert host.address in problem["cause"]
        assert host.address in problem["remedy"]


def containers(*hosts):
    """Return the short ids of the running containers, which are also their hostnames."""
    return {short_id for host in hosts for short_id in host.docker("ps", "-q").split()}


def test_a_restore_on_a_spare_host_takes_neither_traffic_nor_workers(make_hosts, tmp_path):
    manager, worker, spare = make_hosts(3)
    site = Production([manager, worker], tmp_path)
    cluster, before = site.cluster, containers(manager, worker)

    site.restore(spare, *cluster._flags(spare), environment=environment_for(release_tree(LATEST)))
    until(lambda: site.answers(worker, 1) - before or containers(spare), WAIT_S, "the copy runs")
    assert site.answers(worker, 15) == before
    site.require_report_of(spare)

    cluster.kill_node(manager)
    site.answers(worker, 10)
    assert list(cluster.node_states(spare).values()).count("ready") == 1
    cluster.start_node(manager)
    until(lambda: cluster.all_ready(manager), WAIT_S, "the worker is back with its manager")

    site.run_locally(spare, "leave", "--force")
    until(lambda: not site.copies(), 60, "the problem ends")

    manager.power_off()
    site.restore(spare, *cluster._flags(spare))
    until(lambda: cluster.all_ready(spare), WAIT_S, "a real recovery takes the worker along")


def test_a_worker_follows_a_copy_when_it_is_told_to(make_hosts, tmp_path):
    manager, worker, spare = make_hosts(3)
    site = Production([manager, worker], tmp_path)
    cluster = site.cluster
    site.restore(spare, *cluster._flags(spare))
    site.require_report_of(spare)

    manager.power_off()
    site.run_locally(worker, "start", "--manager", spare.address)
    until(lambda: cluster.all_ready(spare), WAIT_S, "the worker has joined the copy")

    def is_reachable():
        return cluster.swarmpy(spare, "network", "doctor", check=False).returncode == 0

    until(is_reachable, WAIT_S, "the worker no longer ignores its new manager")


def test_a_restored_clone_of_a_worker_does_not_stop_the_original(make_hosts, tmp_path):
    manager, worker, other, left = hosts = make_hosts(4)
    site = Production(hosts, tmp_path)
    cluster = site.cluster
    site.run_locally(left, "leave", "--force")
    until(lambda: cluster.node_states(manager)[left.address] == "down", WAIT_S, "it has left")
    until(lambda: len(site.answers(other, 3) - {""}) == 3, WAIT_S, "its task is replaced")
    before, running = containers(manager, worker, other), containers(manager)
    assert running

    left.unplug()
    site.clone(worker, left)
    site.restore(left, "--state-dir", str(cluster.state_dir(left)))
    left.plug()

    during = site.answers(other, 25)
    assert containers(manager) == running
    assert during - {""} == before  # a request may fail until the leader has found the clone
    site.require_report_of(left)
    assert site.answers(other, 10) == before

    site.run_locally(left, "leave", "--force")
    until(lambda: not site.copies(), 60, "the problem ends")
    assert containers(manager) == running


def test_a_new_cluster_on_a_clone_of_the_manager_is_ignored(make_hosts, tmp_path):
    manager, worker, spare = make_hosts(3)
    site = Production([manager, worker], tmp_path)
    before = containers(manager, worker)
    site.clone(manager, spare)
    site.run_locally(spare, "init", "--force-new-cluster")
    site.require_report_of(spare)
    until(lambda: site.answers(worker, 5) == before, WAIT_S, "the original's tasks serve")

    site.cluster.kill_node(manager)
    site.answers(worker, 10)
    until(
        lambda: site.cluster.node_states(spare)[worker.address] == "down", WAIT_S, "it stays away"
    )
