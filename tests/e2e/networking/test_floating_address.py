"""The keepalived example: a site answers at one address whichever node fails."""

import os
import shutil
import subprocess

import pytest

from tests.e2e.cluster import EXAMPLES, Cluster, until
from tests.e2e.hosts import FABRIC, NET, run
from tests.e2e.local_swarm import docker
from tests.e2e.program_image import build_image

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]

FLOATING_IP, IMAGE, TIMEOUT_S = f"{NET}.200", "test/keepalived:1", 120
SITE = """
services:
  web:
    image: swarmpy/hello:1
    deploy: {mode: global}
    x-swarmpy: {ingress: shop.example}
"""


def answers():
    """Return whether the site answers a visitor who is in the subnet but not on a node."""
    curl = ("curl", "-sf", "--noproxy", "*", "--max-time", "1", "-H", "Host: shop.example")
    return bool(run("ip", "netns", "exec", FABRIC, *curl, f"http://{FLOATING_IP}/", check=False))


def holders(hosts):
    return [one for one in hosts if f" {FLOATING_IP}/" in run("ip", "-n", one.namespace, "addr")]


def until_served(hosts, what):
    """Wait until exactly one of these hosts has the address and the site answers."""
    elapsed_s = until(lambda: len(holders(hosts)) == 1 and answers(), TIMEOUT_S, what)
    print(f"{what}: {elapsed_s:.1f} s")
    return holders(hosts)[0]


def test_the_address_leaves_a_node_that_fails_its_check_or_loses_power(make_hosts, tmp_path):
    (tmp_path / "passwd").write_text("root:x:0:0::/:/bin/sh\n")
    files = {"etc/passwd": tmp_path / "passwd", "bin/busybox": shutil.which("busybox")}
    program = shutil.which("keepalived", path=f"{os.environ['PATH']}:/usr/sbin")
    build_image("keepalived", program, tmp_path, files)
    docker("save", "-o", str(tmp_path / "image.tar"), IMAGE)
    hosts = make_hosts(3)
    cluster, first = Cluster(hosts), hosts[0]
    for host in hosts:
        host.docker("load", "-q", "-i", str(tmp_path / "image.tar"))
    cluster.init(first)
    for host in hosts[1:]:
        cluster.join(host, "manager")
    (tmp_path / "site.yaml").write_text(SITE)
    cluster.swarmpy(first, "stack", "deploy", "-c", str(tmp_path / "site.yaml"), "shop")
    cluster.swarmpy(
        first,
        *("stack", "deploy", "--no-build", "-c", str(EXAMPLES / "keepalived/stack.yaml"), "ip"),
        environment={"FLOATING_IP": FLOATING_IP, "KEEPALIVED_IMAGE": IMAGE},
    )
    try:
        holder = until_served(hosts, "first election")
        nodes = {one["status"]["address"]: one["id"] for one in cluster.json(first, "node", "ls")}
        node = nodes[holder.address]
        cluster.swarmpy(first, "node", "update", "--label-add", "swarmpy.ingress=false", node)
        until_served([one for one in hosts if one != holder], "the holder's ingress is stopped")
        assert len(cluster.running_on(first, "ip_keepalived")) == 3, "the check moved it"
        cluster.swarmpy(first, "node", "update", "--label-rm", "swarmpy.ingress", node)

        holder = until_served(hosts, "the ingress is back")
        assert cluster.swarmpy(first, "status").returncode == 0
        holder.power_off()
        rest = [one for one in hosts if one != holder]
        holder = until_served(rest, "the holder is powered off")

        drain = ("node", "update", "--availability", "drain", nodes[holder.address])
        until(lambda: not cluster.swarmpy(holder, *drain, check=False).returncode, 60, "drain")
        until_served([one for one in rest if one != holder], "the holder is drained")
        until(lambda: not holders([holder]), TIMEOUT_S, "it has released the address")
    except AssertionError, subprocess.SubprocessError:
        for host in hosts:
            print(cluster.swarmpy(host, "service", "logs", "ip_keepalived", check=False).stdout)
        raise
