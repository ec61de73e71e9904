"""Nodes that advertise IPv6 addresses."""

import sys

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import FABRIC, run

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(300)]

WAIT_S = 60
ADDRESSES = ("fd99::1", "fd99::2")
STACK = """
services:
  one:
    image: swarmpy/hello:1
    ports: ["8081:80"]
    deploy: {placement: {constraints: [node.hostname == h1]}}
  two:
    image: swarmpy/hello:1
    ports: ["8082:80"]
    deploy: {placement: {constraints: [node.hostname == h2]}}
"""
WATCH = """
import contextlib, socket, sys, urllib.request
link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
link.bind(("eth0", 0))
urllib.request.build_opener(urllib.request.ProxyHandler({})).open(sys.argv[1], timeout=5).read()
link.setblocking(False)
seen = b""
with contextlib.suppress(BlockingIOError):
    while True:
        seen += link.recv(65535)
print(b"?private" in seen)
"""


def answers(client, address, port):
    return client.exec("curl", "-gsf", "-m", "2", f"http://{address}:{port}/", check=False)


def seen_in_clear(host, address, port):
    """Return whether a request of a host is visible on its own link."""
    return "True" in host.exec(sys.executable, "-c", WATCH, f"http://{address}:{port}/?private")


def test_published_ports_and_vips_answer(make_hosts, tmp_path):
    """h1 listens on all addresses, and h2 only on its own."""
    cluster = Cluster(make_hosts(2))
    first, second = cluster.hosts
    for host, address in zip(cluster.hosts, ADDRESSES, strict=True):
        host.exec("ip", "addr", "add", f"{address}/64", "dev", "eth0", "nodad")
        host.exec("ip", "addr", "add", f"{address}0/64", "dev", "eth0", "nodad")  # another source
    cluster.init(first, "--hostname", "h1", "--advertise-addr", ADDRESSES[0])
    token = cluster.swarmpy(first, "token", "create", "--role", "worker", "-q").stdout.strip()
    cluster.swarmpy(
        second, "join", f"[{ADDRESSES[0]}]:2377", "--token", token, "--hostname", "h2",
        "--state-dir", str(cluster.state_dir(second)), "--runtime", "docker",
        "--advertise-addr", ADDRESSES[1], "--listen-addr", ADDRESSES[1],
    )  # fmt: skip
    (tmp_path / "stack.yaml").write_text(STACK)
    deployed = cluster.swarmpy(first, "stack", "deploy", "-c", str(tmp_path / "stack.yaml"), "t")

    run("ip", "-n", FABRIC, "addr", "add", "fd99::99/64", "dev", "br0", "nodad")
    outside = ("nsenter", f"--net=/run/netns/{FABRIC}", "curl", "-gsf", "-m", "1")
    until(lambda: run(*outside, f"[{ADDRESSES[1]}]:8082", check=False), WAIT_S, "another host")
    task_port = second.docker("port", second.docker("ps", "-q").strip(), "80").strip()
    until(lambda: not run(*outside, task_port, check=False), 60, "the task port is closed")
    assert "[Ipv6ClientsHidden]" in deployed.stderr

    entries = [(second, f"[{ADDRESSES[0]}]"), (second, first.address), (first, f"[{ADDRESSES[1]}]")]
    for client, address in entries:
        for port in (8081, 8082):
            until(lambda: answers(client, address, port), WAIT_S, f"{address}:{port}")  # noqa: B023
    until(lambda: not seen_in_clear(first, f"[{ADDRESSES[0]}]", 8082), WAIT_S, "encryption")
    assert seen_in_clear(first, f"[{ADDRESSES[1]}]", 8082), "a client's own request is visible"
    assert "clear text" not in cluster.swarmpy(first, "doctor", check=False).stdout
    assert not answers(first, second.address, 8082), "h2 publishes only on its listen address"
    for host, source, target in ((first, "one", "two"), (second, "two", "one")):
        container = host.docker("ps", "-q", "-f", f"name=t_{source}.").split()[0]
        fetch = ("exec", container, "timeout", "3", "wget", "-qO-", target)
        until(lambda: host.docker(*fetch, check=False), WAIT_S, f"the VIP of {target}")  # noqa: B023
        assert "elements" in host.exec("nft", "list", "set", "ip", "swarmpy", "virtual_addresses")
        log = (cluster.state_dir(host) / "daemon.log").read_text()
        assert "rules_not_written" not in log
        assert "ipv6_uses_userspace_proxy" in log
