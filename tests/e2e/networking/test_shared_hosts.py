"""Hosts on which other software changes the network: VPNs, firewall reloads and NAT routers.

h1 is the manager and h2 a worker. h3 is a worker behind a router that forwards no ports.
"""

import json
import sys
import time

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import FABRIC, run
from tests.e2e.networking.test_host_networks import in_router, put_behind_nat, router_of
from tests.e2e.systemd_box import ADDRESS, systemd_box

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(400)]

WAIT_S = 60
UDP_TIMEOUT_S = 30
STACK = """
x-web: &web {image: "swarmpy/hello:1", stop_grace_period: 0s}
services:
  far:
    <<: *web
    ports: ["8082:80"]
    deploy: {placement: {constraints: [node.hostname == h2]}}
  hidden:
    <<: *web
    x-swarmpy: {ingress: {host: hidden.test, port: 80}}
    deploy: {placement: {constraints: [node.hostname == h3]}}
"""
ADD_RULES = f"""
from swarmpy.dataplane.nftables.tunnel_routes import TunnelRoutes
TunnelRoutes("{ADDRESS}").set_nodes(["10.94.0.32"])
"""


@pytest.fixture(scope="module")
def cluster(make_hosts, tmp_path_factory):
    cluster = Cluster(make_hosts(3))
    first, second, third = cluster.hosts
    try:
        put_behind_nat(third)
        in_router(third, "nft", "flush chain ip nat in")
        in_router(third, "iptables", "-A", "INPUT", "-i", "eth0", "-j", "DROP")
        for name in ("timeout", "timeout_stream"):
            in_router(third, "sysctl", f"net.netfilter.nf_conntrack_udp_{name}={UDP_TIMEOUT_S}")
        cluster.init(first, "--hostname", "h1")
        for host in (second, third):
            cluster.join(host, "worker", "--hostname", host.name)
        file = tmp_path_factory.mktemp("stack") / "stack.yaml"
        file.write_text(STACK)
        cluster.swarmpy(first, "stack", "deploy", "-c", str(file), "t")
        until(lambda: answers(first, 8082), WAIT_S, "the published port")
        yield cluster
    finally:
        run("ip", "netns", "del", router_of(third), check=False)


def answers(host, port, name="any"):
    curl = ("curl", "-sf", "-m", "4", "-H", f"Host: {name}", f"http://{host.address}:{port}/")
    return bool(run("nsenter", f"--net=/run/netns/{FABRIC}", *curl, check=False))


def test_the_rules_of_tailscale_and_wg_quick_take_no_swarm_traffic(cluster):
    first, second, _ = cluster.hosts
    until(lambda: "goto" in first.exec("ip", "rule"), WAIT_S, "the routing rules")
    time.sleep(5)  # the tunnel that keeps client addresses is probed first
    first.exec("ip", "route", "add", second.address, "dev", "eth0", "table", "52")
    try:
        first.exec("ip", "rule", "add", "pref", "5270", "lookup", "52")
        assert answers(first, 8082)
        first.exec("ip", "rule", "add", "not", "fwmark", "51820", "table", "52")
        first.exec("ip", "rule", "add", "table", "main", "suppress_prefixlength", "0")
        until(lambda: answers(first, 8082), 60, "the rules move before those of wg-quick")
        assert "table 52" not in first.exec("ip", "route", "get", "192.0.2.1")
    finally:
        first.exec("sh", "-c", "ip rule flush table 52; ip rule del suppress_prefixlength 0; :")


def test_systemd_networkd_leaves_the_rules(tmp_path):
    with systemd_box(tmp_path) as box:
        box.write("/etc/systemd/network/spare.network", "[Match]\nName=spare\n")
        box.run(sys.executable, "-c", ADD_RULES)
        box.run("ip", "rule", "add", "pref", "9000", "lookup", "9000")
        box.run("systemctl", "restart", "systemd-networkd")
        # Without udev, it deletes rules only for a link that appears after its start.
        box.run("ip", "link", "add", "spare", "type", "veth")
        until(lambda: "9000" not in box.run("ip", "rule").stdout, 60, "it deletes other rules")
        assert box.run("ip", "rule").stdout.count("fwmark") == 3


def test_an_idle_worker_behind_nat_stays_reachable(cluster):
    first = cluster.hosts[0]
    until(lambda: answers(first, 80, "hidden.test"), WAIT_S, "the route")
    time.sleep(UDP_TIMEOUT_S + 20)
    assert answers(first, 80, "hidden.test")


def test_a_second_worker_behind_one_address_is_refused(cluster, tmp_path):
    first, second, third = cluster.hosts
    token = cluster.swarmpy(first, "token", "create", "--role", "worker", "-q").stdout.strip()
    ports = ("--gossip-port", "17947", "--transfer-port", "0", "--api-port", "14243")
    result = cluster.swarmpy(
        second, "join", f"{first.address}:2377", "--token", token, "--runtime", "docker", *ports,
        "--state-dir", str(tmp_path / "state"), "--advertise-addr", third.address, check=False,
    )  # fmt: skip
    assert f"h3 already advertises {third.address}" in result.stderr
    assert len(cluster.json(first, "node", "ls")) == 3


def test_a_firewall_reload_is_reported_until_the_engine_restarts(cluster):
    first, second, _ = cluster.hosts

    def is_reported():
        return "outbound NAT" in cluster.swarmpy(first, "status", check=False).stdout

    def own_tables():
        return sorted(n for n in second.exec("nft", "list", "tables").split() if "swarmpy" in n)

    def failed_checks():
        argv = ("doctor", "--state-dir", str(cluster.state_dir(second)), "--format", "json")
        findings = json.loads(cluster.swarmpy(second, *argv, check=False).stdout)
        return [finding["name"] for finding in findings if not finding["ok"]]

    tables = own_tables()
    second.exec("nft", "flush", "ruleset")
    until(is_reported, WAIT_S, "status names the lost NAT")
    assert own_tables() == tables
    assert "outbound NAT" in failed_checks()
    assert "outbound NAT" in cluster.swarmpy(first, "net", "doctor", check=False).stdout
    second.stop_engine()
    second.start_engine()
    until(lambda: not is_reported(), WAIT_S, "the problem ends")
    assert "outbound NAT" not in failed_checks()
    until(lambda: answers(first, 8082), WAIT_S, "the published port")
