"""After a host's address changes, one command updates its node."""

import json
from dataclasses import dataclass

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import NET, Host

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1200)]

STACK = """
services:
  web:
    image: "swarmpy/hello:1"
    networks: [front]
    ports: ["8080:80"]
    deploy: {mode: global}
  db:
    image: "swarmpy/hello:1"
    entrypoint: [sh, -c, "[ -e /data/id ] || hostname > /data/id; exec sleep 9999"]
    stop_grace_period: 1s
    volumes: ["data:/data"]
    deploy: {placement: {constraints: [node.hostname == h4]}}
networks: {front: {}}
volumes: {data: {x-swarmpy: {scope: pinned}}}
"""


@dataclass
class Site:
    """A swarm whose hosts change their addresses."""

    cluster: Cluster
    address: dict[Host, str]

    def on(self, host, *args, check=True):
        state_dir = str(self.cluster.state_dir(host))
        return self.cluster.swarmpy(
            host, *args, "--state-dir", state_dir, check=check, timeout_s=150
        )

    def renumber(self, host, last_byte):
        host.exec("ip", "addr", "del", f"{self.address[host]}/24", "dev", "eth0")
        self.address[host] = f"{NET}.{last_byte}"
        host.exec("ip", "addr", "add", f"{self.address[host]}/24", "dev", "eth0")
        host.exec("ip", "route", "replace", "default", "via", f"{NET}.1")

    def follow(self, host, *flags, timeout="90s", check=True):
        args = ("start", "--advertise-addr", self.address[host], "--timeout", timeout, *flags)
        return self.on(host, *args, check=check)

    def nodes(self):
        result = self.cluster.swarmpy(
            self.cluster.hosts[0], "node", "ls", "--format", "json", check=False
        )
        return json.loads(result.stdout) if result.returncode == 0 else []

    def inside(self, host, service, *argv):
        ids = host.docker("ps", "-q", "--filter", f"label=swarmpy.service={service}").split()
        return host.docker("exec", ids[0], *argv, check=False) if ids else ""

    def assert_works(self, ids):
        """Wait until the store, gossip and the overlay network all use the new addresses."""
        hosts, first = self.cluster.members, self.cluster.hosts[0]

        def listed():
            rows = self.nodes()
            return {(row["status"]["address"], row["status"]["state"]) for row in rows} == {
                (self.address[host], "ready") for host in hosts
            } and all(
                row["manager"]["raft_address"] == f"{row['status']['address']}:2377"
                for row in rows
                if row.get("manager")
            )

        def overlay_works():
            tasks = self.cluster.json(first, "service", "ps", "shop_web")
            peers = [
                task["addresses"][0]["address"].partition("/")[0]
                for task in tasks
                if task["status"]["state"] == task["desired_state"] == "running"
            ]
            script = " && ".join(f"ping -c 1 -W 1 {peer}" for peer in peers) + " && echo reached"
            return len(peers) == len(hosts) and all(
                "reached" in self.inside(host, "shop_web", "sh", "-c", script) for host in hosts
            )

        def port_works():
            def pages(host):
                urls = [f"http://{self.address[host]}:8080/"] * 60
                curl = ("curl", "-sS", "--fail-early", "-m", "2", "-H", "Connection: close")
                return host.exec(*curl, *urls, check=False).splitlines()

            return all(len(one) == 60 and len(set(one)) == len(hosts) for one in map(pages, hosts))

        until(listed, 90, "all nodes are ready at their new addresses")
        assert {row["id"] for row in self.nodes()} == ids
        until(overlay_works, 90, "containers reach each other")
        until(port_works, 90, "every host's published port reaches every task")
        try:
            until(lambda: self.net_doctor().returncode == 0, 90, "all links work")
        except AssertionError as error:
            error.add_note(self.net_doctor().stdout)
            raise

    def net_doctor(self):
        return self.cluster.swarmpy(self.cluster.hosts[0], "net", "doctor", check=False)


@pytest.fixture
def site(make_hosts, tmp_path_factory):
    """h1 is the only manager, h4 a worker; h2 and h3 join later."""
    cluster = Cluster(make_hosts(4))
    first, worker = cluster.hosts[0], cluster.hosts[3]
    cluster.init(first, "--hostname", "h1")
    cluster.join(worker, "worker", "--hostname", "h4")
    until(lambda: cluster.all_ready(first), 90, "both nodes are ready")
    file = tmp_path_factory.mktemp("stack") / "stack.yaml"
    file.write_text(STACK)
    cluster.swarmpy(first, "stack", "deploy", "-c", str(file), "shop")
    return Site(cluster, {host: host.address for host in cluster.hosts})


def renumber_a_worker_with_a_volume(site: Site) -> None:
    worker, ids = site.cluster.hosts[3], {row["id"] for row in site.nodes()}
    data = site.inside(worker, "shop_db", "cat", "/data/id")
    assert data
    site.renumber(worker, 24)
    for command in ("start", "doctor"):
        result = site.on(worker, command, check=False)
        assert result.returncode == 1
        assert f"{worker.address} is no longer on this host" in result.stdout + result.stderr
        assert "swarmpy start --advertise-addr" in result.stdout + result.stderr
    site.follow(worker)
    site.assert_works(ids)
    until(lambda: site.inside(worker, "shop_db", "cat", "/data/id") == data, 90, "the data is kept")


def renumber_the_only_manager(site: Site) -> None:
    manager, ids = site.cluster.hosts[0], {row["id"] for row in site.nodes()}
    site.renumber(manager, 21)
    site.follow(manager)
    site.assert_works(ids)


def renumber_one_of_three_managers(site: Site) -> None:
    cluster = site.cluster
    first, second, third, _ = cluster.hosts
    for host in (second, third):
        token = cluster.swarmpy(first, "token", "create", "--role", "manager", "-q").stdout.strip()
        site.on(host, "join", site.address[first], "--token", token, "--hostname", host.name)
        site.on(host, "start", "--timeout", "90s")
        cluster.members.append(host)
    ids = {row["id"] for row in site.nodes()}
    site.renumber(first, 31)  # the leader
    site.follow(first)
    site.assert_works(ids)


def renumber_all_hosts_at_once(site: Site) -> None:
    first, *others = site.cluster.hosts
    ids = {row["id"] for row in site.nodes()}
    for host in site.cluster.hosts:
        site.renumber(host, 40 + host.number)
    alone = site.follow(first, timeout="1s", check=False)
    assert alone.returncode == 5
    assert "--manager" in alone.stderr
    for host in others:
        site.follow(host, "--manager", site.address[first])
    site.assert_works(ids)


def test_a_worker_a_manager_and_then_all_hosts_change_address(site: Site):
    renumber_a_worker_with_a_volume(site)
    renumber_the_only_manager(site)
    renumber_one_of_three_managers(site)
    renumber_all_hosts_at_once(site)
