"""Overlay networks across three hosts."""

import json
import socket
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from swarmpy.dataplane.nftables.skeleton import TUNNEL
from swarmpy.dataplane.overlay.namespace import DIRECTORY as NAMESPACES
from tests.e2e import hosts as test_hosts
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import Host
from tests.support.packets import capture_frames, inject_frames, udp_frame

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(300)]

CANARY = "nobody-else-reads-this"
STACK = """
services:
  web: {image: "swarmpy/hello:1", networks: [front], deploy: {mode: global}}
  db: {image: "swarmpy/hello:1", networks: [back], deploy: {mode: global}}
  inner: {image: "swarmpy/hello:1", networks: [closed], deploy: {mode: global}}
networks:
  front: {attachable: true}
  back: {driver: overlay, driver_opts: {encrypted: "false"}}
  closed: {driver: overlay, internal: true, driver_opts: {com.docker.network.driver.mtu: 1300}}
"""


@pytest.fixture(scope="module")
def cluster(make_hosts: Callable[[int], list[Host]]) -> Cluster:
    """Three nodes with the stack `lan`, on hosts that drop forwarded traffic by default."""
    cluster = Cluster(make_hosts(3))
    for host in cluster.hosts:
        host.exec("iptables", "-P", "FORWARD", "DROP")
    first, *others = cluster.hosts
    cluster.init(first)
    for host in others:
        cluster.join(host, "worker")
    until(lambda: cluster.all_ready(first), 30, "three nodes are ready")
    cluster.swarmpy(first, "stack", "deploy", "-c", "-", "lan", stdin=STACK)
    web = ServiceContainers(cluster, "lan_web")
    for one, other in pairs(cluster):
        until(partial(web.reaches, one, web.address[other.address]), 60, "the tunnels are up")
    return cluster


class ServiceContainers:
    """The containers of one service, one on each host."""

    def __init__(self, cluster: Cluster, service: str) -> None:
        self._cluster = cluster
        self._service = service
        first = cluster.hosts[0]
        node_of = {row["id"]: row["status"]["address"] for row in cluster.json(first, "node", "ls")}
        tasks = [
            row
            for row in cluster.json(first, "service", "ps", service)
            if row["status"]["state"] == "running" and row["desired_state"] == "running"
        ]
        self.address = {
            node_of[row["node_id"]]: row["addresses"][0]["address"].partition("/")[0]
            for row in tasks
        }
        """Container address by host address."""

    def run(self, host: Host, *argv: str) -> str:
        """Run a command in the container of this service on a host; "" when it fails."""
        ids = host.docker("ps", "-q", "--filter", f"label=swarmpy.service={self._service}").split()
        return host.docker("exec", ids[0], *argv, check=False)

    def reaches(self, host: Host, address: str, size: int = 56) -> bool:
        """Return whether a ping gets a reply within a second."""
        output = self.run(host, "ping", "-c", "1", "-W", "1", "-s", str(size), address)
        return "1 packets received" in output

    def can_fetch(self, host: Host, name: str) -> bool:
        """Return whether the container on `host` can fetch a page from this name or address."""
        return "hello from" in self.run(host, "wget", "-q", "-O", "-", f"http://{name}/")

    def reachable_addresses(self, host: Host, *addresses: str) -> set[str]:
        """Return the addresses that reply to a ping within a second."""
        pings = [f"{{ ping -c 1 -W 1 {one} >/dev/null && echo {one}; }} &" for one in addresses]
        return set(self.run(host, "sh", "-c", " ".join([*pings, "wait"])).split())


def pairs(cluster: Cluster) -> list[tuple[Host, Host]]:
    return [(one, other) for one in cluster.hosts for other in cluster.hosts if one is not other]


def overlay_state(host: Host) -> list[str]:
    """Return every interface, entry and network of an overlay that is left on a host."""
    output = [
        *host.exec("ip", "-o", "link").splitlines(),
        *host.exec("bridge", "fdb", "show").splitlines(),
        *host.exec("ip", "neigh").splitlines(),
        *host.exec("ip", "route").splitlines(),
        *host.docker("network", "ls", "--format", "{{.Name}}").splitlines(),
    ]
    pids = test_hosts.run("ip", "netns", "pids", host.namespace).split()
    commands = [test_hosts.run("ps", "-o", "args=", "-p", pid, check=False) for pid in pids]
    output = [
        line for line in output if TUNNEL not in line
    ]  # the published-port tunnel always exists
    return [
        *(line for line in commands if "dataplane.wireguard" in line),
        *(line for line in output if "swb" in line or "swx" in line or "swarmpy" in line),
    ]


def test_a_stack_with_three_networks_runs_everywhere(cluster: Cluster) -> None:
    for service in ("lan_web", "lan_db", "lan_inner"):
        assert len(ServiceContainers(cluster, service).address) == 3


@pytest.mark.parametrize(
    "service",
    ["lan_web", "lan_db", "lan_inner"],
)
def test_containers_on_different_hosts_reach_each_other(cluster: Cluster, service: str) -> None:
    containers = ServiceContainers(cluster, service)
    for one, other in pairs(cluster):
        address = containers.address[other.address]
        assert containers.reaches(one, address), f"{one.name} does not reach {other.name}"
        assert containers.reaches(one, address, size=4000), "fragmented packets do not arrive"
        assert containers.can_fetch(one, address)
        name = f"{address.replace('.', '-')}.{service.removeprefix('lan_')}"
        until(
            partial(containers.can_fetch, one, name), 60, f"{one.name} finds {other.name} by {name}"
        )


NAMES = """
x-node: &node {image: "swarmpy/hello:1", stop_grace_period: 0s}
x-check: &check {interval: 1s, start_period: 1m, start_interval: 1s}
services:
  peers:
    <<: *node
    hostname: "peer{{.Task.Slot}}"
    healthcheck:
      <<: *check
      test: for name in peers peer1 peer2; do wget -qO- http://$$name/ || exit 1; done
    deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}
  one:
    <<: *node
    container_name: first
    dns: [10.77.0.99, 127.0.0.1]
    healthcheck: {<<: *check, test: "wget -qO- http://two/"}
    deploy: {placement: {constraints: [node.id == FIRST]}}
  two:
    <<: *node
    healthcheck: {<<: *check, test: "wget -qO- http://first/"}
    deploy: {placement: {constraints: [node.id == SECOND]}}
networks:
  default: {ipam: {config: [{subnet: 10.77.0.0/24}]}}
"""
DNS_SERVER = """
import socket, dns.message, dns.rrset
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 53))
print("ready", flush=True)
while True:
    data, client = server.recvfrom(512)
    response = dns.message.make_response(dns.message.from_wire(data))
    response.answer.append(dns.rrset.from_text("corp.test.", 60, "IN", "A", "192.0.2.7"))
    server.sendto(response.to_wire(), client)
"""


def test_peers_on_different_hosts_find_each_other_before_they_are_ready(
    cluster: Cluster, tmp_path: Path
) -> None:
    first, second, _ = cluster.hosts
    file = tmp_path / "stack.yaml"
    ids = {row["status"]["address"]: row["id"] for row in cluster.json(first, "node", "ls")}
    file.write_text(
        NAMES.replace("FIRST", ids[first.address]).replace("SECOND", ids[second.address])
    )
    cluster.swarmpy(first, "stack", "deploy", "-c", str(file), "names", "--timeout", "40s")
    one, two = (ServiceContainers(cluster, f"names_{name}") for name in ("one", "two"))
    [own] = one.address.values()
    assert f": {own}\n" in one.run(first, "nslookup", "-type=a", "first")
    assert two.can_fetch(second, "peer1")

    # The first of its `dns` servers is down, and the second is on its own loopback interface.
    [container] = first.docker("ps", "-q", "--filter", "label=swarmpy.service=names_one").split()
    pid = first.docker("inspect", "-f", "{{.State.Pid}}", container).strip()
    argv = ["nsenter", f"--net=/proc/{pid}/ns/net", sys.executable, "-c", DNS_SERVER]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as server:
        try:
            assert server.stdout.readline() == b"ready\n"
            for resolver in ("10.77.0.254", "127.0.0.11"):
                assert "192.0.2.7" in one.run(first, "nslookup", "-type=a", "corp.test", resolver)
        finally:
            server.kill()
    cluster.swarmpy(first, "stack", "rm", "names")


def test_the_mtu_accounts_for_the_tunnel_overhead(cluster: Cluster) -> None:
    for service, mtu in (("lan_web", 1390), ("lan_db", 1450), ("lan_inner", 1300)):
        output = ServiceContainers(cluster, service).run(
            cluster.hosts[0], "ip", "link", "show", "eth0"
        )
        assert f"mtu {mtu}" in output


def test_a_container_reaches_only_networks_that_it_joined(cluster: Cluster) -> None:
    web, db, inner = (
        ServiceContainers(cluster, name) for name in ("lan_web", "lan_db", "lan_inner")
    )
    host = cluster.hosts[0]
    for one, other in ((web, db), (db, web), (web, inner), (inner, web)):
        assert one.reachable_addresses(host, *one.address.values()) == set(one.address.values())
        assert one.reachable_addresses(host, *other.address.values()) == set()
    outside = cluster.hosts[1].address
    assert web.reaches(host, outside), "a normal network allows egress"
    assert not inner.reaches(host, outside), "an internal one does not"


def test_a_standalone_container_can_join_an_attachable_network(cluster: Cluster) -> None:
    first, second, _ = cluster.hosts
    attach = partial(cluster.swarmpy, first, "network", "attach")
    assert "is not attachable" in attach("lan_back", "guest", check=False).stderr
    assert "lan_web" in attach("lan_front", "lan_web", check=False).stderr
    docker_network = attach("lan_front", "guest").stdout.strip()
    assert attach("lan_front", "guest").stdout.strip() == docker_network
    guest = first.docker("run", "-d", "--network", docker_network, "swarmpy/hello:1").strip()
    web = ServiceContainers(cluster, "lan_web")
    for name in ("lan_web", web.address[second.address]):
        assert "hello from" in first.docker("exec", guest, "wget", "-qO-", f"http://{name}/")
    until(partial(web.can_fetch, second, "guest"), 60, "another host finds it by its name")
    first.docker("rm", "-f", guest)
    cluster.swarmpy(first, "service", "rm", "guest")


PRINT_SENT_FRAMES = """
import select, socket, sys
capture = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
print("ready")
while capture in select.select([capture, sys.stdin], [], [])[0]:
    frame, (device, _, kind, *_) = capture.recvfrom(64)
    if device.startswith("swx") and kind == socket.PACKET_OUTGOING:
        print(frame.hex())
"""


def test_nothing_is_flooded_to_other_hosts(cluster: Cluster) -> None:
    containers = ServiceContainers(cluster, "lan_web")
    host = cluster.hosts[0]
    subnet = containers.address[host.address].rpartition(".")[0]
    unassigned = [f"{subnet}.{last}" for last in range(200, 210)]
    remote = containers.address[cluster.hosts[1].address]
    # The probes of virtual IPs use the overlay too, so a packet count would not do.
    command = host.inside(sys.executable, "-u", "-c", PRINT_SENT_FRAMES)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as capture:
        assert capture.stdout.readline() == b"ready\n"
        assert not containers.reachable_addresses(host, *unassigned)
        assert containers.reachable_addresses(host, remote)
        frames = capture.communicate(timeout=60)[0].decode()
    seen = {one for one in (*unassigned, remote) if socket.inet_aton(one).hex() in frames}
    assert seen == {remote}


def test_net_top_lists_the_busiest_tasks(cluster: Cluster) -> None:
    first, second, _ = cluster.hosts
    db = ServiceContainers(cluster, "lan_db")
    db.run(
        first, "sh", "-c", f"ping -i 0.1 -s 10000 {db.address[second.address]} >/dev/null 2>&1 &"
    )
    rows = [line.split() for line in cluster.swarmpy(first, "net", "top").stdout.splitlines()]
    db.run(first, "killall", "ping")
    busy = [row for row in rows if row.count("kB") == 2]
    assert busy == rows[1:3], rows
    assert all(row[0].startswith("lan_db") for row in busy), rows


def test_encryption_prevents_eavesdropping_and_injection_unless_disabled(cluster: Cluster) -> None:
    one, other, _ = cluster.hosts
    for service, is_encrypted in (("lan_web", True), ("lan_db", False)):
        containers = ServiceContainers(cluster, service)
        with capture_frames(one.namespace) as frames:
            assert containers.reaches(one, containers.address[other.address], size=1000)
            containers.run(
                one, "wget", "-q", "-O", "-", f"http://{containers.address[other.address]}/{CANARY}"
            )
        assert frames
        assert any(CANARY.encode() in frame for frame in frames) is not is_encrypted
    links = json.loads(one.exec("ip", "-j", "link", "show", "type", "vxlan"))
    overlays = [link["ifname"] for link in links if link["ifname"] != TUNNEL]
    accepted = sorted(_accepts_forged_frames(one, device, other) for device in overlays)
    assert accepted == [False, False, True], "two networks are encrypted, and one is not"


def _accepts_forged_frames(host: Host, device: str, sender: Host) -> bool:
    """The probes of virtual IPs arrive on the device too, so a packet count would not do."""
    forged = udp_frame(("10.128.0.1", 1), ("10.128.0.2", 1), CANARY.encode())
    with capture_frames(host.namespace, device) as frames:
        inject_frames(sender.namespace, host.address, [int(device.removeprefix("swx"))], 50, forged)
        sender.exec("busybox", "ping", "-c", "1", host.address)  # follows the forged frames
    return forged in frames


def test_traffic_continues_while_an_agent_is_down(cluster: Cluster) -> None:
    containers = ServiceContainers(cluster, "lan_web")
    one, other, _ = cluster.hosts
    cluster.kill_node(other)
    until(
        lambda: cluster.node_states(one).get(other.address) != "ready",
        45,
        "the others notice that the agent is gone",
    )
    assert containers.reaches(one, containers.address[other.address])
    assert containers.reaches(other, containers.address[one.address])
    cluster.start_node(other)
    until(lambda: cluster.all_ready(one), 30, "the node is back")
    assert ServiceContainers(cluster, "lan_web").address == containers.address, (
        "global tasks were kept"
    )
    assert containers.reaches(one, containers.address[other.address])


def test_deleted_vxlan_devices_are_recreated(cluster: Cluster) -> None:
    containers = ServiceContainers(cluster, "lan_web")
    one, other, _ = cluster.hosts
    links = json.loads(one.exec("ip", "-j", "link", "show", "type", "vxlan"))
    for link in links:
        one.exec("ip", "link", "del", link["ifname"])
    until(
        lambda: containers.reaches(one, containers.address[other.address]),
        60,
        "containers reach each other",
    )


def test_nothing_is_left_when_the_stack_is_gone(cluster: Cluster) -> None:
    assert all(overlay_state(host) for host in cluster.hosts)
    cluster.swarmpy(cluster.hosts[0], "stack", "rm", "lan")
    for host in cluster.hosts:
        until(lambda host=host: not overlay_state(host), 60, f"nothing is left on {host.name}")  # type: ignore[misc]
    for node in cluster.json(cluster.hosts[0], "node", "ls"):
        assert not (NAMESPACES / f"swarmpy-{node['id']}").exists()
