"""The nftables data plane on three hosts: load balancing, source addresses and resilience."""

from __future__ import annotations

import json
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_network
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import FABRIC, NET, Host, run

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(300)]

CLIENT = f"{NET}.1"
LAN = f"{NET}.0/24"
STACK = r"""
x-who: &who
  image: swarmpy/hello:1
  entrypoint: ["sh", "-c"]
  command:
    - |
      mkdir -p /tmp/www/cgi-bin
      printf '#!/bin/sh\necho\necho $$HOSTNAME $$REMOTE_ADDR\n' >/tmp/www/cgi-bin/who
      chmod +x /tmp/www/cgi-bin/who
      exec httpd -f -p 80 -h /tmp/www
services:
  edge:
    <<: *who
    ports: ["8080:80"]
    networks: [back]
  web:
    <<: *who
    networks: [back, inner, wide]
    deploy: {replicas: 9}
  blue: &colour
    <<: *who
    labels: {colour: blue, app: shop}
    ports: [{target: 80, mode: routed}]
    networks: [wide]
    deploy: {replicas: 3}
  green:
    <<: *colour
    labels: {colour: green, app: shop}
  ask:
    image: swarmpy/hello:1
    command: ["sleep", "3600"]
    networks: [inner, wide]
    deploy: {mode: global}
networks:
  back: {x-swarmpy: {scope: node}}
  inner: {x-swarmpy: {scope: node}, internal: true}
  wide: {driver: overlay}
"""

POLICY = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: green, namespace: t}
spec:
  podSelector: {matchLabels: {colour: green}}
  ingress:
    - from: [{podSelector: {matchLabels: {colour: blue}}}]
      ports: [{port: 80}]
"""

DOOR = f"{NET}.200"
SERVICE = f"""
apiVersion: v1
kind: Service
metadata: {{name: door, namespace: t}}
spec:
  type: LoadBalancer
  externalIPs: [{DOOR}]
  selector: {{colour: blue}}
  ports: [{{port: 8091, targetPort: 80}}]
"""


@pytest.fixture(scope="module")
def cluster(hosts: list[Host], tmp_path_factory: pytest.TempPathFactory) -> Cluster:
    """Three nodes running the stack "t".

    The hosts drop forwarded traffic by default, and the address pool starts with their own subnet.
    """
    made = Cluster(hosts[:3])
    first, *others = made.hosts
    made.init(first, "--default-addr-pool", str(ip_network(LAN).supernet(4)))
    for host in others:
        made.join(host, "worker")
    until(lambda: made.all_ready(first), 30, "three nodes are ready")
    for host in made.hosts:
        host.exec("iptables", "-P", "FORWARD", "DROP")
    file = tmp_path_factory.mktemp("stack") / "stack.yaml"
    file.write_text(STACK)
    made.swarmpy(first, "stack", "deploy", "-c", str(file), "t")
    return made


def ask_from_outside(host: Host, port: int = 8080) -> list[str]:
    """Request a host's port. Return [responding task, client address it saw], or [] on failure."""
    return ask_address(host.address, port)


def ask_address(address: str, port: int) -> list[str]:
    """Request an address from outside the swarm, with the same result format."""
    url = f"http://{address}:{port}/cgi-bin/who"
    inside = ("nsenter", f"--net=/run/netns/{FABRIC}")
    said = run(*inside, "curl", "-sf", "--max-time", "2", url, check=False)
    return said.replace("[::ffff:", "").replace("]", "").split()


def answers(host: Host, port: int, times: int) -> list[str]:
    """Send `times` requests to a host's port and return the names of the responding tasks."""
    return [name for _ in range(times) for name in ask_from_outside(host, port)[:1]]


def until_it_answers(host: Host, timeout_s: float, port: int = 8080) -> None:
    until(lambda: ask_from_outside(host, port), timeout_s, f"{host.name} responds")


def container(host: Host, service: str) -> str:
    """Return the id of a container of a service on a host."""
    only = f"label=swarmpy.service={service}"
    return host.docker("ps", "-q", "--filter", only).split()[0]


def ask_from_task(host: Host, service: str, address: str) -> list[str]:
    """Request an address from a task. Return [responding task, client address it saw]."""
    return ask_often(host, service, address, 1)[0]


def ask_often(host: Host, service: str, address: str, times: int) -> list[list[str]]:
    """Request an address `times` times from a task and return each result."""
    asked = f"echo $(timeout 2 wget -q -O - http://{address}/cgi-bin/who);"
    said = host.docker("exec", container(host, service), "sh", "-c", asked * times)
    return [line.split() for line in said.splitlines()]


def virtual_addresses(cluster: Cluster, service: str) -> dict[str, str]:
    """Return network name -> the service's address on it."""
    first = cluster.hosts[0]
    row: Any = json.loads(
        cluster.swarmpy(first, "service", "inspect", service, "--format", "json").stdout
    )
    names = {one["id"]: one["spec"]["name"] for one in cluster.json(first, "network", "ls")}
    return {names[one["network_id"]]: one["address"] for one in row["virtual_addresses"]}


def test_every_node_reports_its_data_plane(cluster: Cluster) -> None:
    for host in cluster.hosts:
        state_dir = str(cluster.state_dir(host))
        said = cluster.swarmpy(host, "doctor", "--state-dir", state_dir, check=False).stdout
        assert "nftables" in said
        assert "table ip swarmpy" in host.exec("nft", "list", "tables")


def test_no_network_gets_the_subnet_that_hosts_are_on(cluster: Cluster) -> None:
    first = cluster.hosts[0]
    subnets = [row["subnet"] for row in cluster.json(first, "network", "ls")]
    assert len(subnets) == 3
    assert LAN not in subnets
    refused = cluster.swarmpy(first, "network", "create", "n", "--subnet", LAN, check=False)
    assert f"'n' requests {LAN}, but node" in refused.stderr


def test_a_published_port_works_on_every_host_and_preserves_the_client_address(
    cluster: Cluster,
) -> None:
    for host in cluster.hosts:
        until(lambda: ask_from_outside(host)[1:] == [CLIENT], 10, f"{host.name} answers")  # noqa: B023
        assert {ask_from_outside(host)[1] for _ in range(20)} == {CLIENT}


def test_a_vip_on_a_node_scoped_network_balances_over_the_local_tasks(cluster: Cluster) -> None:
    address = virtual_addresses(cluster, "t_web")["t_inner"]
    for host in cluster.hosts:
        answered = {name for name, _ in ask_often(host, "t_ask", address, 25)}
        assert answered == names_of([host], "t_web")


def test_a_vip_on_an_overlay_balances_over_the_tasks_on_all_nodes(cluster: Cluster) -> None:
    address = virtual_addresses(cluster, "t_web")["t_wide"]
    for host in cluster.hosts:
        answers = ask_often(host, "t_ask", address, 60)
        assert all(answers), f"{answers.count([])} of 60 were not answered on {host.name}"
        assert len({name for name, _ in answers}) == 9
        own = {seen for _, seen in answers}
        assert len(own) == 1, "tasks on all nodes see the client's address"


def test_net_doctor_reports_unreachable_dns_vips_and_published_ports(cluster: Cluster) -> None:
    first, ailing, _ = cluster.hosts
    address = virtual_addresses(cluster, "t_web")["t_wide"]

    def faults() -> dict[tuple[str, str], set[str]]:
        """Return (host, purpose) -> targets for every failed check."""
        said = cluster.swarmpy(first, "net", "doctor", "--format", "json", check=False)
        nodes = {one["id"]: one["status"]["address"] for one in cluster.json(first, "node", "ls")}
        found: dict[tuple[str, str], set[str]] = {}
        for probe in json.loads(said.stdout):
            for port in probe["ports"]:
                if port["error"]:
                    key = nodes[probe["from_id"]], port["purpose"]
                    found.setdefault(key, set()).add(port["about"] or port["address"])
        assert said.returncode == bool(found)
        return found

    assert faults() == {}
    drops = [
        ("filter", "INPUT", "-p", "udp", "--dport", "53"),
        ("raw", "PREROUTING", "-d", address),
        ("raw", "OUTPUT", "-p", "tcp", "--dport", "8080"),
    ]
    for table, chain, *what in drops:
        ailing.exec("iptables", "-t", table, "-I", chain, *what, "-j", "DROP")
    assert faults() == {
        (ailing.address, "names"): {"t_back", "t_inner", "t_wide"},
        (ailing.address, "virtual"): {"t_web"},
        (ailing.address, "published"): {f"{ailing.address}:8080"},
    }
    for table, chain, *what in drops:
        ailing.exec("iptables", "-t", table, "-D", chain, *what, "-j", "DROP")
    said = cluster.swarmpy(first, "net", "doctor").stdout
    assert "✘" not in said
    assert "DNS, service and published port checks passed" in said


def test_requests_are_balanced_evenly_across_replicas(cluster: Cluster) -> None:
    for host in cluster.hosts:
        asked = Counter(name for name, _ in ask_often(host, "t_ask", "green", 300))
        assert asked.total() == 300
        assert len(asked) == 3
        assert min(asked.values()) >= 60


def names_of(hosts: list[Host], service: str) -> set[str]:
    """Return the hostnames of a service's containers on these hosts."""
    found = [
        host.docker("exec", one, "hostname").strip()
        for host in hosts
        for one in host.docker("ps", "-q", "--filter", f"label=swarmpy.service={service}").split()
    ]
    return set(found)


def test_changing_a_load_balancers_selector_fails_no_request(cluster: Cluster) -> None:
    first, second = cluster.hosts[:2]
    port = "8090@8000:80"  # published@service:target
    made = ("balancer", "create", "site", "-s", "colour=blue", "-p", port, "--network", "t_wide")
    cluster.swarmpy(first, *made)
    blue, green = (names_of(cluster.hosts, one) for one in ("t_blue", "t_green"))
    until(lambda: ask_from_task(second, "t_ask", "site:8000"), 10, "its name and port work")
    for host in cluster.hosts:
        until_it_answers(host, 10, 8090)
        assert {ask_from_outside(host, 8090)[0] for _ in range(40)} == blue
    answers: list[tuple[float, list[str]]] = []
    enough = threading.Event()

    def keep_asking() -> None:
        while not enough.is_set():
            answers.append((time.monotonic(), ask_from_task(second, "t_ask", "site:8000")))

    with ThreadPoolExecutor(1) as pool:
        asking = pool.submit(keep_asking)
        until(lambda: len(answers) > 10, 30, "blue responds")
        cluster.swarmpy(first, "balancer", "select", "site", "colour=green")
        moved = time.monotonic()
        until(lambda: answers[-1][0] > moved + 4, 30, "enough time has passed")
        enough.set()
        asking.result()
    assert all(said for _, said in answers), "no request fails meanwhile"
    assert {said[0] for at, said in answers if at < moved - 2} <= blue
    assert {said[0] for at, said in answers if at > moved + 2} == green
    assert {ask_from_outside(host, 8090)[0] for host in cluster.hosts for _ in range(4)} == green


def test_connections_are_distributed_by_weight(cluster: Cluster) -> None:
    first = cluster.hosts[0]
    green = names_of(cluster.hosts, "t_green")
    made = ("create", "shop", "-s", "app=shop", "--weight", "colour=blue:9", "-p", "8092@80")
    cluster.swarmpy(first, "balancer", *made)
    for host in cluster.hosts:
        until_it_answers(host, 10, 8092)
        met = answers(host, 8092, 30)
        assert len(met) == 30
        assert sum(name in green for name in met) < 15
    cluster.swarmpy(first, "balancer", "weigh", "shop", "colour=blue:0")
    for host in cluster.hosts:
        until(lambda: set() < {*answers(host, 8092, 9)} <= green, 10, "only green responds")  # noqa: B023


def test_an_external_address_works_on_whichever_node_has_it(
    cluster: Cluster, tmp_path: Path
) -> None:
    file = tmp_path / "service.yaml"
    file.write_text(SERVICE)
    cluster.swarmpy(cluster.hosts[0], "kubectl", "apply", "-f", str(file))
    for host in cluster.hosts:
        until_it_answers(host, 10, 8091)
        run("ip", "-n", host.namespace, "addr", "add", f"{DOOR}/24", "dev", "eth0")
        run("ip", "-n", FABRIC, "neigh", "flush", "to", DOOR)  # stands in for a gratuitous ARP
        seen = {(name, CLIENT) for name in names_of(cluster.hosts, "t_blue")}
        assert {tuple(ask_address(DOOR, 8091)) for _ in range(16)} == seen
        run("ip", "-n", host.namespace, "addr", "del", f"{DOOR}/24", "dev", "eth0")


def test_a_network_policy_is_enforced_on_every_host(cluster: Cluster, tmp_path: Path) -> None:
    first = cluster.hosts[0]
    (home, *_) = cluster.running_on(first, "t_blue")
    friend = next(host for host in cluster.hosts if host.address == home)

    def is_open(host: Host) -> bool:
        return all(ask_often(host, "t_ask", "green", 4))

    def stays_shut(host: Host) -> bool:
        until(lambda: not ask_from_task(host, "t_ask", "green"), 10, "it is blocked")
        return ask_often(host, "t_ask", "green", 3) == [[]] * 3

    assert all(map(is_open, cluster.hosts))
    file = tmp_path / "policy.yaml"
    file.write_text(POLICY)
    cluster.swarmpy(first, "kubectl", "apply", "-f", str(file))
    with ThreadPoolExecutor() as pool:
        assert all(pool.map(stays_shut, cluster.hosts))
    assert all(ask_from_task(friend, "t_blue", "green") for _ in range(6))
    cluster.swarmpy(first, "kubectl", "delete", "-f", str(file))
    for host in cluster.hosts:
        until(lambda: is_open(host), 10, "it is open again")  # noqa: B023


def test_a_task_reaches_itself_by_its_services_address(cluster: Cluster) -> None:
    for network, address in virtual_addresses(cluster, "t_web").items():
        host = cluster.hosts[0]
        answered = ask_often(host, "t_web", address, 20)
        assert all(answered), f"on {network}"


def test_a_vip_is_unreachable_from_another_network(cluster: Cluster) -> None:
    address = virtual_addresses(cluster, "t_web")["t_back"]
    assert ask_from_task(cluster.hosts[0], "t_ask", address) == []


def test_traffic_continues_without_the_daemon(cluster: Cluster) -> None:
    (home,) = cluster.running_on(cluster.hosts[0], "t_edge")
    victim = next(host for host in cluster.hosts[1:] if host.address != home)
    address = virtual_addresses(cluster, "t_web")["t_inner"]
    cluster.kill_node(victim)
    time.sleep(6)  # long enough for the other nodes to detect the failure
    assert all(ask_from_outside(victim) for _ in range(5))
    assert all(ask_from_task(victim, "t_ask", address) for _ in range(5))
    cluster.start_node(victim)
    until(lambda: cluster.all_ready(cluster.hosts[0]), 30, "the node is back")
    assert all(ask_from_outside(victim) for _ in range(5))


def test_ports_follow_a_task_that_moves(cluster: Cluster) -> None:
    first = cluster.hosts[0]
    (home,) = cluster.running_on(first, "t_edge")
    host = next(one for one in cluster.hosts if one.address == home)
    host.docker("kill", container(host, "t_edge"))
    for one in cluster.hosts:
        until_it_answers(one, 20)


def test_leaving_removes_every_rule(cluster: Cluster) -> None:
    leaver = cluster.hosts[2]
    state_dir = str(cluster.state_dir(leaver))
    cluster.swarmpy(leaver, "leave", "--state-dir", state_dir)
    assert "swarmpy" not in leaver.exec("nft", "list", "tables")
    assert "proto 83" not in leaver.exec("ip", "route", "show", "table", "local")
    assert "connmark" not in leaver.exec("iptables", "-S")
    assert "swarmpy" not in leaver.exec("ip", "link")
    assert "fwmark" not in leaver.exec("ip", "rule")
    assert not Path(state_dir).exists()


def test_a_node_without_kernel_rules_reaches_the_same_addresses(cluster: Cluster) -> None:
    *others, plain = cluster.hosts
    cluster.join(plain, "worker", "--data-plane", "mesh")
    until(lambda: names_of([plain], "t_ask"), 30, "it runs a client task")
    address = virtual_addresses(cluster, "t_web")["t_wide"]
    own = plain.docker("exec", container(plain, "t_ask"), "ip", "-o", "addr")
    for asked, service in ((address, "t_web"), ("site:8000", "t_green")):
        until(lambda: all(ask_often(plain, "t_ask", asked, 10)), 30, f"{asked} answers")  # noqa: B023
        names, seen = map(set, zip(*ask_often(plain, "t_ask", asked, 60), strict=True))
        assert len(names & names_of(others, service)) >= 2
        assert f"{seen.pop().removeprefix('[::ffff:').rstrip(']')}/" in own
        assert not seen, "tasks see the client's address"
    assert "table ip swarmpy\n" not in plain.exec("nft", "list", "tables")
