"""Only documented and published ports are open, and they are all that the swarm needs."""

import re
import sys
import time
from contextlib import contextmanager

import psutil
import pytest

from tests.e2e.cluster import until
from tests.e2e.hosts import FABRIC, NET, run
from tests.release.checkout import FIRST
from tests.release.mixed_cluster import WAIT_S, MixedCluster, containers
from tests.support import packets
from tests.support.privileges import assert_unprivileged

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(300)]

CLIENT = f"{NET}.1"
OUTSIDE = ("nsenter", f"--net=/run/netns/{FABRIC}")
STACK = r"""
x-who: &who
  image: swarmpy/hello:1
  stop_grace_period: 0s
  entrypoint: ["sh", "-c"]
  command:
    - |
      mkdir -p /tmp/www/cgi-bin
      printf '#!/bin/sh\necho\necho $$REMOTE_ADDR\n' >/tmp/www/cgi-bin/who
      chmod +x /tmp/www/cgi-bin/who
      head -c 300000 /dev/zero | tr '\0' x >/tmp/www/large
      exec httpd -f -p 80 -h /tmp/www
services:
  secret:
    <<: *who
    ports: ["8080:80"]
    networks: [encrypted]
    x-swarmpy: {ingress: {host: secret.example}}
    deploy: {placement: {constraints: [node.labels.name == h1]}}
  plain:
    <<: *who
    ports: ["8081:80"]
    networks: [plain]
    x-swarmpy: {ingress: {host: plain.example}}
    deploy: {placement: {constraints: [node.labels.name == h2]}}
  routed:
    <<: *who
    networks: [encrypted]
    x-swarmpy: {ingress: {host: routed.example, port: 80}}
    deploy: {placement: {constraints: [node.labels.name == h3]}}
  local:
    <<: *who
    ports: [{target: 80, published: 8082, mode: host}]
    networks: [plain]
    deploy: {mode: global}
  loopback:
    <<: *who
    ports: ["127.0.0.1:8083:80", "127.0.0.9:8084:80"]
    networks: [plain]
    deploy: {placement: {constraints: [node.labels.name == h2]}}
networks:
  encrypted: {driver: overlay}
  plain: {driver: overlay, driver_opts: {encrypted: "false"}}
"""
NODE_PORTS = {7947, 80, 443, 8080, 8081, 8082}
MANAGER_PORTS = {2374, 2377, 2378, 6443}
WIREGUARD = "swarmpy.dataplane.wireguard"  # only where the kernel has none
HELPERS = {"swarmpy.gossip", "swarmpy.ingress.worker", WIREGUARD}
FIREWALL = """
table bridge documented {
  chain forward {
    type filter hook forward priority 0; policy drop
    ether type arp accept
    ip protocol icmp accept
    tcp dport { 7947, 2377, 2378 } accept
    tcp sport { 7947, 2377, 2378 } accept
    udp dport { 7947, 7948, 7949 } accept
  }
}
"""
SCAN = """
import select, socket, sys
for first in range(1, 65536, 900):
    poll, sockets = select.poll(), {}
    for port in range(first, min(first + 900, 65536)):
        sock = socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        sock.connect_ex((sys.argv[1], port))
        sockets[sock.fileno()] = sock, port
        poll.register(sock, select.POLLOUT)
    while sockets and (events := poll.poll(500)):
        for descriptor, _ in events:
            poll.unregister(descriptor)
            sock, port = sockets.pop(descriptor)
            if not sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                print(port)
            sock.close()
    for sock, _ in sockets.values():
        sock.close()
"""


@pytest.fixture(scope="module")
def cluster(make_hosts, tmp_path_factory):
    cluster = MixedCluster(make_hosts(3))
    cluster.upgraded.update(cluster.hosts)
    start_swarm(cluster, tmp_path_factory.mktemp("closed"))
    check_serving(cluster)
    first, second, _ = cluster.hosts
    until(lambda: fetch(second, 8080) == fetch(first, 8081) == CLIENT, 60, "the tunnels are up")
    return cluster


def start_swarm(cluster, directory):
    """Start three nodes. The third has the mesh data plane, the others nftables."""
    first, second, third = cluster.hosts
    cluster.init(first)
    cluster.join(second, "worker")
    cluster.join(third, "worker", "--data-plane", "mesh")
    until(lambda: cluster.all_ready(first), WAIT_S, "three nodes are ready")
    names = {host.address: host.name for host in cluster.hosts}
    for node in cluster.json(first, "node", "ls"):
        label = f"name={names[node['status']['address']]}"
        cluster.swarmpy(first, "node", "update", "--label-add", label, node["id"])
    for host in cluster.hosts:
        host.exec("iptables", "-P", "FORWARD", "DROP")
        host.exec("sysctl", "-qw", "net.ipv4.conf.all.rp_filter=1")
    file = directory / "stack.yaml"
    file.write_text(STACK)
    cluster.swarmpy(first, "stack", "deploy", "-c", str(file), "t")
    cluster.swarmpy(first, "cluster", "update", "--dispatcher-heartbeat", "60s")
    return cluster


def fetch(host, port, path="cgi-bin/who", name="", source=OUTSIDE):
    url = f"http://{host.address}:{port}/{path}"
    header = ("-H", f"Host: {name}.example") if name else ()
    page = run(*source, "curl", "-sf", "-m", "2", *header, url, check=False)
    return page.strip().removeprefix("[::ffff:").removesuffix("]")


def check_serving(cluster):
    """Every node serves every published port and every route, with full-size packets."""
    entries = [(8080, ""), (8081, ""), (80, "secret"), (80, "plain"), (80, "routed")]
    for host in cluster.hosts:
        for port, name in entries:
            until(
                lambda: len(fetch(host, port, "large", name)) == 300_000,  # noqa: B023
                30,
                f"{host.name} serves {name or port}",
            )


def open_ports(host):
    return set(map(int, run(*OUTSIDE, sys.executable, "-c", SCAN, host.address).split()))


def binding(cluster, service):
    """Return the ephemeral port and the address of a service's only task."""
    tasks = cluster.json(cluster.hosts[0], "service", "ps", f"t_{service}")
    [port] = [
        one for t in tasks if t["status"]["state"] == "running" for one in t["status"]["ports"]
    ]
    return port["host_port"], port["address"]


def check_open_ports(cluster):
    first, *others = cluster.hosts
    assert open_ports(first) == NODE_PORTS | MANAGER_PORTS
    for host in others:
        assert open_ports(host) == NODE_PORTS


def test_exactly_the_documented_and_published_ports_are_open(cluster):
    check_serving(cluster)
    check_open_ports(cluster)


def test_a_route_to_the_container_does_not_reach_it(cluster):
    _, address = binding(cluster, "secret")
    run("ip", "-n", FABRIC, "route", "add", address, "via", cluster.hosts[0].address)
    assert not run(*OUTSIDE, "curl", "-si", "-m", "2", f"http://{address}/", check=False)


@contextmanager
def loopback_routed_to(host):
    """Make the client send packets for loopback addresses to a host, and that host accept them."""
    device = run("ip", "-n", FABRIC, "route", "get", host.address).split()[2]

    def change(verb, value):
        for name in ("route_localnet", "accept_local"):
            for namespace in (OUTSIDE, host.inside()):
                run(*namespace, "sysctl", "-qw", f"net.ipv4.conf.all.{name}={value}")
        for address in ("127.0.0.1", "127.0.0.9"):
            hop = f"via {host.address} dev {device} src {CLIENT} table local"
            run("ip", "-n", FABRIC, "route", verb, address, *hop.split())

    change("prepend", 1)
    try:
        yield
    finally:
        change("del", 0)


def test_a_loopback_port_is_reachable_only_from_its_node(cluster):
    first, second, _ = cluster.hosts
    ports = ("127.0.0.1:8083", "127.0.0.9:8084")

    def answers(source, address):
        return bool(run(*source, "curl", "-si", "-m", "1", f"http://{address}/", check=False))

    until(lambda: all(answers(second.inside(), one) for one in ports), 30, "the node reaches them")
    assert not any(answers(first.inside(), one) for one in ports)
    assert not {"8083", "8084"} & set(
        re.findall(r"\d+", second.docker("ps", "--format={{.Ports}}"))
    )

    in_mesh = "127.0.0.1:8085"
    cluster.swarmpy(first, "service", "update", "--publish", f"{in_mesh}:80", "t_routed")
    until(lambda: answers(second.inside(), in_mesh), 30, "the node reaches the mesh port")
    with loopback_routed_to(second):
        assert answers(OUTSIDE, "127.0.0.1:80"), "the ingress listens on all addresses"
        assert [one for one in (*ports, in_mesh) if answers(OUTSIDE, one)] == []


def test_everything_works_behind_a_firewall_with_only_the_documented_ports(cluster):
    run(*OUTSIDE, "nft", FIREWALL)
    check_serving(cluster)
    first, second, third = cluster.hosts
    until(lambda: fetch(second, 8080) == fetch(first, 8081) == CLIENT, 40, "tasks see the client")
    assert fetch(third, 8080) == third.address
    assert fetch(second, 8080, source=second.inside()) == second.address
    assert "✘" not in cluster.swarmpy(first, "net", "doctor").stdout


def test_traffic_between_nodes_is_encrypted_if_the_network_is(cluster):
    first, second, third = cluster.hosts

    def is_readable(task_host, *requests):
        with packets.capture_frames(task_host.namespace) as frames:
            assert all(fetch(host, port, "large", name) for host, port, name in requests)
        return any(b"x" * 100 in frame for frame in frames)

    entries = [(8080, ""), (80, "secret")]
    assert not is_readable(first, *((host, *one) for host in (second, third) for one in entries))
    assert is_readable(second, (first, 8081, ""))


def test_a_new_task_is_served_and_closed(cluster):
    first, second, _ = cluster.hosts
    before, _ = binding(cluster, "secret")
    cluster.swarmpy(first, "service", "update", "--force", "t_secret")
    check_serving(cluster)
    port, _ = binding(cluster, "secret")
    assert port != before
    assert not fetch(first, port)
    [container, *_] = second.docker("ps", "-q").split()
    url = f"http://{first.address}:{port}/large"
    assert not second.docker("exec", container, "timeout", "2", "wget", "-qO-", url, check=False)


def test_published_ports_work_and_others_stay_closed_while_a_daemon_restarts(cluster):
    first, second, _ = cluster.hosts
    port, _ = binding(cluster, "plain")
    cluster.stop(second)
    assert not fetch(second, port)
    cluster.start(second)
    end = time.monotonic() + 8
    while time.monotonic() < end:
        assert fetch(first, 8081)
        assert fetch(second, 8080)
    assert not fetch(second, port)
    assert run(*second.inside(), "curl", "-sf", "-m", "2", "http://127.0.0.1:8083/large")


def test_docker_user_rules_apply_to_published_ports(cluster):
    first, second, _ = cluster.hosts
    rule = f"DOCKER-USER -p tcp -m conntrack --ctdir ORIGINAL --ctorigdstport 8080 -s {CLIENT}"
    for host in (first, second):  # with a local and a remote task
        host.exec("iptables", "-I", *rule.split(), "-j", "DROP")
        assert "connmark" not in host.exec("iptables", "-S", "DOCKER-USER")
        assert not fetch(host, 8080)
        assert fetch(host, 8081)
        host.exec("iptables", "-D", *rule.split(), "-j", "DROP")
        assert fetch(host, 8080)


def test_helper_processes_have_no_privileges(cluster):
    for host in cluster.hosts:
        helpers = [
            process
            for process in map(psutil.Process, host.pids())
            if HELPERS & set(process.cmdline())
        ]
        assert {process.cmdline()[2] for process in helpers} >= HELPERS - {WIREGUARD}
        for process in helpers:
            assert_unprivileged(process.pid)


def test_leaving_removes_the_tunnels(cluster):
    host = cluster.hosts[2]
    cluster.swarmpy(host, "leave", "--state-dir", str(cluster.state_dir(host)))
    assert "swarmpy" not in host.exec("nft", "list", "tables") + host.exec("ip", "link")
    assert "fwmark" not in host.exec("ip", "rule")


def test_an_upgrade_from_0_1_closes_the_ports_of_running_containers(make_hosts, tmp_path):
    """It replaces the hosts of the other tests, so it comes last."""
    cluster = start_swarm(MixedCluster(make_hosts(3), release=FIRST), tmp_path)
    first, second, third = cluster.hosts
    check_serving(cluster)
    before = {host: containers(host) for host in cluster.hosts}
    services = {second: "plain", third: "routed", first: "secret"}
    ports = [(host, binding(cluster, service)[0]) for host, service in services.items()]
    assert all(fetch(*port) for port in ports), "the release leaves them open"
    cluster.upgrade_all_stopped()
    until(lambda: not any(fetch(*port) for port in ports), WAIT_S, "the ports are closed")
    check_serving(cluster)
    assert {host: containers(host) for host in cluster.hosts} == before
    check_open_ports(cluster)
