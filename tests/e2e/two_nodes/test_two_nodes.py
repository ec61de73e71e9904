"""Traffic between two nodes with each kernel data plane, and what `status` says about it."""

import json
import os
import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from tests.e2e.cluster import until
from tests.e2e.local_swarm import docker
from tests.e2e.manual.internet import build_base_images
from tests.e2e.paths import REPO_ROOT
from tests.e2e.systemd_guest import STEP_S, systemd_guest
from tests.e2e.two_nodes.nodes import OUTSIDE, Node, start_swarm

pytestmark = [pytest.mark.engine, pytest.mark.timeout(3600)]

HERE = Path(__file__).parent
SHOP = REPO_ROOT / "compose-examples/shop"
SHOP_PLACEMENT = """
services:
  web:
    build: !reset null
    image: shop-web:1
    deploy: {placement: {constraints: [node.hostname==n1]}}
  db:
    deploy: {placement: {constraints: [node.hostname==n2]}}
"""
DEPLOY = "stack deploy --resolve-image never"
CURL = f"{OUTSIDE} curl -sS -m 30"
ECHO_PORT = 7


@dataclass(frozen=True)
class Task:
    name: str
    node: Node
    pid: int
    address: str
    vip: str
    published_port: int


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """The echo program and the images. Building them in the guest would take too long."""
    if not (shutil.which("cc") and os.environ.get("SWARMPY_TEST_DOCKER_HOST")):
        pytest.skip("needs a C compiler and a Docker Engine: run scripts/test --long as root")
    directory = tmp_path_factory.mktemp("files")
    subprocess.run(["cc", "-static", "-O2", "-o", directory / "echo", HERE / "echo.c"], check=True)
    (directory / "Dockerfile").write_text("FROM swarmpy/hello:1\nCOPY echo /\n")
    docker("build", "-t", "swarmpy/echo:1", str(directory))
    build_base_images(docker, tmp_path_factory.mktemp("base"))
    docker("build", "--network=none", "-t", "shop-web:1", str(SHOP))
    for name, image in (("echo", "swarmpy/echo:1"), ("web", "shop-web:1"), ("db", "postgres:17")):
        docker("save", "-o", f"{directory}/{name}.tar", image)
    return directory


@pytest.fixture(scope="module")
def guest(files, tmp_path_factory):
    """It boots after `files` exist, because it caches this machine's directories."""
    with systemd_guest(tmp_path_factory.mktemp("guest"), {}) as booted:
        yield booted


@pytest.fixture(scope="module")
def nodes(guest):
    return start_swarm(guest)


@pytest.fixture(scope="module")
def tasks(nodes, files):
    for node in nodes:
        node.run(f"docker load -qi {files}/echo.tar")
    nodes[0].swarmpy(f"{DEPLOY} -c {HERE}/stack.yaml echo")
    return {task.name: task for task in find_tasks(nodes)}


def find_tasks(nodes):
    """Yield each service's task, with its addresses on its first network."""
    stack = yaml.safe_load((HERE / "stack.yaml").read_text())
    inspect = "docker inspect -f '{{.Name}} {{.State.Pid}}' $(docker ps -q)"
    containers = "\n".join(node.run(inspect) for node in nodes)
    pids = dict(re.findall(r"/echo_(\w+-n\d)\S* (\d+)", containers))
    for node, other in (nodes, reversed(nodes)):
        resolver_pid = pids[f"client-{other.name}"]  # in a task, its own name resolves to itself
        for name in (f"client-{node.name}", f"neighbour-{node.name}"):
            service = stack["services"][name]
            [pool] = stack["networks"][service["networks"][0]]["ipam"]["config"]
            in_subnet = re.compile(re.escape(pool["subnet"].removesuffix("0/24")) + r"\d+")
            [address] = in_subnet.findall(node.run(f"nsenter -t {pids[name]} -n ip -brief address"))
            lookup = f"nsenter -t {resolver_pid} -n busybox nslookup -type=a {name} 127.0.0.11"
            [vip] = in_subnet.findall(other.run(lookup))
            assert vip != address, "the name must resolve to a virtual IP"
            port = int(service["ports"][0].partition(":")[0])
            yield Task(name, node, int(pids[name]), address, vip, port)


def paths_through(node, nodes, tasks):
    """Yield the name, the client's namespace, the address and the port of each path."""
    client = tasks[f"client-{node.name}"]
    container = f"nsenter -t {client.pid} -n"
    host = f"nsenter -t {node.pid} -n"
    for task in tasks.values():
        port = task.published_port
        yield f"{client.name} to {task.name}", container, task.address, ECHO_PORT
        yield f"{client.name} to the VIP of {task.name}", container, task.vip, ECHO_PORT
        for entry in nodes:
            yield f"{client.name} via {entry.name} to {task.name}", container, entry.address, port
        yield f"outside via {node.name} to {task.name}", OUTSIDE, node.address, port
        yield f"{node.name} to the port of {task.name}", host, node.address, port
        if task.node is node:
            yield f"{node.name} to the VIP of {task.name}", host, task.vip, ECHO_PORT


def failing_paths(node, nodes, tasks, files):
    commands = {
        name: f"{namespace} {files}/echo {port} {address} || true"
        for name, namespace, address, port in paths_through(node, nodes, tasks)
    }
    results = node.guest.run("\n".join(commands.values())).splitlines()
    return {name: result for name, result in zip(commands, results, strict=True) if result != "ok"}


def learn_path_mtu(node, tasks, files):
    """With IPVS, a host's first UDP socket cannot send large datagrams to its own published port.

    docs/reference/network-rules.md lists this limit. The encrypted network has the lowest MTU.
    """
    port = tasks[f"client-{node.name}"].published_port
    result = node.run(f"{files}/echo {port} {node.address} || true")
    assert result == "ok" or result.endswith("Message too long")


def problems(manager):
    output = manager.swarmpy("status --format json 2>/dev/null || true")
    return json.loads(output)["swarm"]["problems"]


def wait_for_problems(manager, *reasons):
    """Return the problems, once they have exactly these reasons."""
    found = []

    def are_reported():
        manager.run("sleep 15")  # each command takes time from the guest's only CPU
        found[:] = problems(manager)
        return tuple(problem["reason"] for problem in found) == reasons

    until(are_reported, STEP_S, f"status reports {reasons}")
    return found


def test_the_nodes_use_the_kernels_wireguard_and_cgroup_v2(nodes, tasks):
    for node in nodes:
        assert node.run("docker info -f '{{.CgroupVersion}}' 2>/dev/null") == "2"
        assert "-P FORWARD DROP" in node.run("iptables -S FORWARD")
        assert "UP" in node.run("nsenter --net=$(ls /run/netns/swarmpy-*) ip l show type wireguard")


def test_the_shop_example_serves_on_two_ipvs_nodes(guest, nodes, files):
    n1, n2 = nodes
    for node, image in ((n1, "web"), (n2, "db")):
        node.use_data_plane("ipvs")
        node.run(f"docker load -qi {files}/{image}.tar")
    n1.run(f"cp -r {SHOP} /srv/shop")
    n1.write("/srv/shop/.env", "DB_PASSWORD=secret\n")
    n1.write("/srv/shop/placement.yaml", SHOP_PLACEMENT)
    try:
        n1.swarmpy(f"{DEPLOY} -c /srv/shop/compose.yaml -c /srv/shop/placement.yaml shop")
        for count, node in enumerate(nodes, 1):
            # The deployment does not wait for the nodes' rules, which are slow under emulation.
            guest.run(f"{CURL} --retry 10 --retry-delay 1 --retry-connrefused {node.address}:8000")
            assert guest.run(f"{CURL} -X POST {node.address}:8000") == "Thank you!"
            assert guest.run(f"{CURL} {node.address}:8000") == f"Welcome! Orders: {count}"
        assert f" {5432:04X} " in n1.run("cat /proc/net/ip_vs_conn"), "IPVS carries the queries"
    finally:
        n1.swarmpy("stack rm shop")


def test_status_reports_a_vip_that_does_not_lead_to_another_node(nodes, tasks):
    n1, _ = nodes
    n1.use_data_plane("ipvs")
    remote = tasks["client-n2"]
    masquerade = f"POSTROUTING -d {remote.address} -m ipvs --ipvs -j MASQUERADE"  # as 0.5 did
    n1.run(f"iptables -t nat -I {masquerade}")
    try:
        [problem] = wait_for_problems(n1, "VirtualIpUnreachable")
    finally:
        n1.run(f"iptables -t nat -D {masquerade}")
    assert problem["name"] == "n1"
    assert problem["cause"].endswith(f"virtual IP {remote.vip}")
    wait_for_problems(n1)


@pytest.mark.parametrize("data_planes", ["ipvs-ipvs", "ipvs-nftables", "nftables-nftables"])
def test_every_path_carries_tcp_and_udp(guest, files, nodes, tasks, data_planes):
    for node, name in zip(nodes, data_planes.split("-"), strict=True):
        node.use_data_plane(name)
    for rp_filter in (1, 2):
        for node in nodes:
            node.run("ip route flush cache")  # forget the path MTUs of earlier rounds
            node.run(f"echo {rp_filter} | tee /proc/sys/net/ipv4/conf/*/rp_filter")
        guest.run("sleep 12")  # the daemons correct their own interfaces within 10 s
        for node in nodes:
            if node.data_plane == "ipvs":
                learn_path_mtu(node, tasks, files)
            assert failing_paths(node, nodes, tasks, files) == {}, f"with rp_filter {rp_filter}"
            assert "hello from routed" in guest.run(f"{CURL} -H 'Host: echo.test' {node.address}")
    assert problems(nodes[0]) == []
