"""Each fault of a host or its network leaves requests working, or `status` names its cause.

All rows share one swarm: h1 is the manager, and the faults are on the worker h2. Select rows by
name, such as `-k 7949-udp-in`.
"""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from subprocess import DEVNULL
from typing import NamedTuple

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import FABRIC, NET, run

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(400)]

WITHIN_S = 60
HARMLESS_S = 40
"""How long requests must keep working. It covers the timeouts of gossip and of sessions."""
OUTSIDE = ("nsenter", f"--net=/run/netns/{FABRIC}")
SIZE = 300_000
INTERNET = f"{NET}.1:8000"
"""A server without a route to the containers, so it answers them only through outbound NAT."""
STACK = r"""
x-web: &web
  image: swarmpy/hello:1
  stop_grace_period: 0s
  entrypoint: ["sh", "-c"]
  command:
    - mkdir /tmp/www; head -c 300000 /dev/zero | tr '\0' x >/tmp/www/large;
      exec httpd -f -p 80 -h /tmp/www
services:
  near:
    <<: *web
    ports: ["8080:80"]
    networks: [encrypted]
    deploy: {placement: {constraints: [node.hostname == h1]}}
  far:
    <<: *web
    ports: ["8081:80"]
    networks: [encrypted]
    deploy: {placement: {constraints: [node.hostname == h2]}}
  plain:
    <<: *web
    ports: ["8082:80"]
    networks: [plain]
    deploy: {placement: {constraints: [node.hostname == h2]}}
networks:
  encrypted: {driver: overlay}
  plain: {driver: overlay, driver_opts: {encrypted: "false"}}
"""


@pytest.fixture(scope="module")
def cluster(make_hosts, tmp_path_factory):
    cluster = Cluster(make_hosts(2))
    first, second = cluster.hosts
    for host in cluster.hosts:
        host.exec("ip", "link", "set", "eth0", "gso_max_segs", "1")  # the bridge sees real sizes
    cluster.init(first, "--hostname", "h1")
    cluster.join(second, "worker", "--hostname", "h2")
    file = tmp_path_factory.mktemp("stack") / "stack.yaml"
    file.write_text(STACK)
    cluster.swarmpy(first, "stack", "deploy", "-c", str(file), "t")
    (file.parent / "large").write_text("x" * SIZE)
    address, port = INTERNET.split(":")
    serve = (*OUTSIDE, sys.executable, "-m", "http.server", "-b", address, port)
    with subprocess.Popen(serve, cwd=file.parent, stdout=DEVNULL, stderr=DEVNULL) as server:
        yield cluster
        server.kill()


@contextmanager
def dropped(match, cluster):
    """Drop packets between the hosts, as a provider's firewall does."""
    first, second = (host.address for host in cluster.hosts)
    rule = f"ip saddr {{ {first}, {second} }} {match.format(h2=second)} drop"
    chain = f"chain forward {{ type filter hook forward priority 0; {rule}; }}"
    run(*OUTSIDE, "nft", f"table bridge provider {{ {chain}; }}")
    try:
        yield
    finally:
        run(*OUTSIDE, "nft", "delete table bridge provider")


@contextmanager
def commands(breaking, repairing, cluster):
    first, second = cluster.hosts
    names = {"h1": first.address, "h2": second.address, "gateway": f"{NET}.1"}
    second.exec("sh", "-ec", breaking.format(**names))
    try:
        yield
    finally:
        second.exec("sh", "-ec", repairing.format(**names))


@contextmanager
def lost_address(cluster):
    """The manager sees only a silent node. Its remedy must lead to the cause on that host."""
    first, second = cluster.hosts
    restore = "ip addr add {h2}/24 dev eth0; ip route replace default via {gateway}"
    with commands("ip addr del {h2}/24 dev eth0", restore, cluster):
        yield
        remedy = f"check that {second.address} is reachable"
        assert remedy in cluster.swarmpy(first, "status", check=False).stdout
        local = cluster.swarmpy(second, "status", check=False).stdout
        assert f"{second.address} is no longer on this host" in local


@contextmanager
def on_manager(fault, cluster):
    """Make h2 a second manager during a fault."""
    first, second = cluster.hosts

    def has_role(role):
        result = cluster.swarmpy(second, "status", "--format", "json", check=False)
        return not result.returncode and json.loads(result.stdout)["node"]["role"] == role

    cluster.swarmpy(first, "node", "promote", "h2")
    until(lambda: has_role("manager") and count_managers(cluster) == 2, WITHIN_S, "two managers")
    try:
        with fault(cluster):
            yield
    finally:
        until(lambda: not problems(cluster), WITHIN_S, "status is quiet after the repair")
        cluster.swarmpy(first, "node", "demote", "h2")
        until(lambda: has_role("worker") and count_managers(cluster) == 1, WITHIN_S, "one manager")


def routing_rule(priority):
    """Route the other node through a table of its own, as Tailscale does."""
    add = f"ip route add {{h1}} dev eth0 table 52; ip rule add pref {priority} lookup 52"
    return partial(commands, add, f"ip rule del pref {priority} lookup 52; ip route flush table 52")


@contextmanager
def flushed(command, cluster):
    """Delete firewall rules, as a reload does. Only a restart restores those of the engine."""
    host = cluster.hosts[1]
    host.exec(*command.split())
    try:
        yield
        assert not requests_work(cluster)
    finally:
        host.stop_engine()
        host.start_engine()


@contextmanager
def wrong_clock(cluster):
    host = cluster.hosts[1]
    [library] = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
    fake = {"LD_PRELOAD": str(library), "FAKETIME": "+1h", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}

    def restart(**environment):
        cluster.kill_node(host)
        cluster.start_node(host, **environment)
        until(lambda: not cluster.swarmpy(host, "status", check=False).returncode, WITHIN_S, "h2")

    try:
        restart(**fake)
        yield
        assert "3600 s ahead" in cluster.swarmpy(cluster.hosts[0], "events").stdout
    finally:
        restart()


@contextmanager
def hung_engine(cluster):
    pid = int((cluster.hosts[1].root / "docker.pid").read_text())
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@contextmanager
def full_disk(cluster):
    """Cover the engine's data directory with a full file system that has the same entries."""
    host = cluster.hosts[1]
    data, real = host.root / "data", host.root / "real-data"
    real.mkdir(exist_ok=True)
    host.exec("sh", "-ec", f"""mount --rbind {data} {real}; mount -t tmpfs -o size=1m tmpfs {data}
        ln -s {real}/* {data}; head -c 1m /dev/zero >{data}/filler || true""")  # fmt: skip
    try:
        yield
    finally:
        host.exec("umount", "-l", str(data), str(real))


class Row(NamedTuple):
    fault: Callable[[Cluster], AbstractContextManager]
    cause: str
    """What `status` must say, unless requests keep working. If it is empty, they must."""
    is_always_named: bool = False


def port_rows(port, cause, *, is_always_named=False):
    number, protocol = port.split("/")
    return {
        f"{number}-{protocol}-{direction}": Row(
            partial(dropped, f"ip {end} {{h2}} {protocol} dport {number}"), cause, is_always_named
        )
        for direction, end in (("in", "daddr"), ("out", "saddr"))
    }


def between_managers(rows):
    return {
        f"managers-{name}": row._replace(fault=partial(on_manager, row.fault))
        for name, row in rows.items()
    }


ROWS = {
    **port_rows("7947/tcp", "7947/tcp"),
    **port_rows("7947/udp", "7947/udp"),
    **port_rows("7948/udp", "7948/udp", is_always_named=True),
    **port_rows("7949/udp", "7949/udp", is_always_named=True),
    **port_rows("2377/tcp", ""),  # a worker uses it only to join
    **between_managers(port_rows("2377/tcp", "")),  # either end of a Raft link can connect
    "managers-2377-tcp": Row(
        partial(on_manager, partial(dropped, "tcp dport 2377")), ":2377", is_always_named=True
    ),
    **port_rows("2378/tcp", "NodeDown"),  # nothing connects to this port of a worker
    **port_rows("7950/tcp", ""),  # only transfers use it, and none runs here
    "gossip": Row(partial(dropped, "th dport 7947"), "7947/udp", is_always_named=True),
    "mtu": Row(partial(dropped, "ip length > 1400"), "MTU"),
    "udp-mtu": Row(partial(dropped, "ip protocol udp ip length > 1400"), "MTU"),
    "vpn-rule": Row(routing_rule(5270), ""),
    "first-rule": Row(routing_rule(1), "routing rule"),
    "nat": Row(partial(flushed, "iptables -t nat -F POSTROUTING"), "NAT", is_always_named=True),
    "flush": Row(partial(flushed, "nft flush ruleset"), "NAT", is_always_named=True),
    "address": Row(lost_address, "NodeDown", is_always_named=True),
    "clock": Row(wrong_clock, "clock"),
    "engine": Row(hung_engine, "Docker Engine", is_always_named=True),
    "disk": Row(full_disk, "DiskPressure", is_always_named=True),
}


def requests_work(cluster):
    """Return whether every published port of every node, the overlay and outbound NAT work."""
    for host in cluster.hosts:
        for port in (8080, 8081, 8082):
            url = f"http://{host.address}:{port}/large"
            if len(run(*OUTSIDE, "curl", "-sf", "-m", "3", url, check=False)) != SIZE:
                return False
    first, second = cluster.hosts
    for host, service, target in ((first, "near", "far"), (second, "far", INTERNET)):
        ids = host.docker("ps", "-q", "-f", f"name=t_{service}.", check=False).split()
        fetch = f"timeout 3 wget -qO- {target}/large | wc -c"
        size = host.docker("exec", ids[0], "sh", "-c", fetch, check=False) if ids else ""
        if size.strip() != str(SIZE):
            return False
    return True


def problems(cluster):
    result = cluster.swarmpy(cluster.hosts[0], "status", "--format", "json", check=False)
    health = json.loads(result.stdout)["swarm"]
    assert health, result.stdout + result.stderr + cluster.log_tail(cluster.hosts[0], 60)
    return [f"{one['reason']} {one['name']}: {one['cause']}" for one in health["problems"]]


def count_managers(cluster):
    result = cluster.swarmpy(cluster.hosts[0], "status", "--format", "json", check=False)
    return json.loads(result.stdout)["swarm"]["totals"]["managers_reachable"]


def observe(cluster, row):
    """Return once `status` names the cause, or requests have kept working."""
    started_s = time.monotonic()
    while True:
        elapsed_s, found = time.monotonic() - started_s, problems(cluster)
        about_h2 = [one for one in found if "h2" in one or cluster.hosts[1].address in one]
        if row.cause and any(row.cause in one for one in about_h2):
            print(f"named after {elapsed_s:.0f} s: {found}")
            assert sum(one.startswith("PathBroken") for one in found) <= 1, found
            return
        if not row.is_always_named and elapsed_s >= HARMLESS_S and requests_work(cluster):
            print(f"requests work, and status reports {found}")
            assert row.cause or not found
            return
        assert elapsed_s < WITHIN_S, f"requests fail, or {row.cause!r} is not named: {found}"
        time.sleep(1)


@pytest.mark.parametrize("name", ROWS)
def test_requests_work_or_status_names_the_cause(cluster, name):
    until(lambda: requests_work(cluster), WITHIN_S, "requests work before the fault")
    assert problems(cluster) == []
    with ROWS[name].fault(cluster):
        observe(cluster, ROWS[name])
    until(
        lambda: not problems(cluster) and requests_work(cluster),
        WITHIN_S,
        "status is quiet and requests work after the repair",
    )
