"""The nftables data plane on three hosts: load balancing, source addresses and resilience."""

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
    deploy: {update_config: &quick {monitor: 1s}}
  web:
    <<: *who
    networks: [back, inner, wide]
    deploy: {replicas: 9, update_config: *quick}
  blue: &colour
    <<: *who
    labels: {colour: blue, app: shop}
    ports: [{target: 80, mode: routed}]
    networks: [wide]
    deploy: {replicas: 3, update_config: *quick}
  green:
    <<: *colour
    labels: {colour: green, app: shop}
  ask:
    image: swarmpy/hello:1
    command: ["sleep", "3600"]
    networks: [inner, wide]
    deploy: {mode: global, update_config: *quick}
networks:
  back: {x-swarmpy: {scope: node}}
  inner: {x-swarmpy: {scope: node}, internal: true}
  wide: {driver: overlay}
"""

ONE_REPLICA = r"""
services:
  app:
    image: swarmpy/hello:1
    entrypoint: ["sh", "-c"]
    command:
      - |
        mkdir -p /tmp/www/cgi-bin && cd /tmp/www/cgi-bin
        echo '#!/bin/sh
        echo $$QUERY_STRING >>/tmp/delays; sleep $$QUERY_STRING; echo; echo VERSION' >version
        echo '#!/bin/sh
        echo; grep -c 10 /tmp/delays' >started
        chmod +x * && sleep 2 && exec httpd -f -p 80 -h /tmp/www
    ports: ["8082:80"]
    networks: [t_wide]
    stop_grace_period: 1s
    healthcheck:
      test: wget -qO- http://127.0.0.1/cgi-bin/version?0
      interval: INTERVAL
      retries: 30
networks:
  t_wide: {external: true}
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

EXTERNAL_IP = f"{NET}.200"
SERVICE = f"""
apiVersion: v1
kind: Service
metadata: {{name: door, namespace: t}}
spec:
  type: LoadBalancer
  externalIPs: [{EXTERNAL_IP}]
  selector: {{colour: blue}}
  ports: [{{port: 8091, targetPort: 80}}]
"""


@pytest.fixture(scope="module")
def cluster(make_hosts, tmp_path_factory: pytest.TempPathFactory) -> Cluster:
    """Three nodes running the stack "t".

    The hosts drop forwarded traffic by default, and the address pool starts with their own subnet.
    """
    new_cluster = Cluster(make_hosts(3))
    first, *others = new_cluster.hosts
    new_cluster.init(first, "--default-addr-pool", str(ip_network(LAN).supernet(4)))
    for host in others:
        new_cluster.join(host, "worker")
    until(lambda: new_cluster.all_ready(first), 30, "three nodes are ready")
    for host in new_cluster.hosts:
        host.exec("iptables", "-P", "FORWARD", "DROP")
    file = tmp_path_factory.mktemp("stack") / "stack.yaml"
    file.write_text(STACK)
    new_cluster.swarmpy(first, "stack", "deploy", "-c", str(file), "t")
    until(
        lambda: all(request_from_outside(host)[1:] == [CLIENT] for host in new_cluster.hosts),
        60,
        "the tunnels are up",
    )
    return new_cluster


def request_from_outside(host: Host, port: int = 8080) -> list[str]:
    """Request a host's port. Return [responding task, client address it saw], or [] on failure."""
    return request_address(host.address, port)


def request_address(address: str, port: int) -> list[str]:
    """Request an address from outside the swarm, with the same result format."""
    url = f"http://{address}:{port}/cgi-bin/who"
    inside = ("nsenter", f"--net=/run/netns/{FABRIC}")
    output = run(*inside, "curl", "-sf", "--max-time", "2", url, check=False)
    return output.replace("[::ffff:", "").replace("]", "").split()


def responding_tasks(host: Host, port: int, times: int) -> list[str]:
    """Send `times` requests to a host's port and return the names of the responding tasks."""
    return [name for _ in range(times) for name in request_from_outside(host, port)[:1]]


def until_responsive(host: Host, port: int = 8080) -> None:
    until(lambda: request_from_outside(host, port), 60, f"{host.name} responds")


def container(host: Host, service: str) -> str:
    """Return the id of a container of a service on a host."""
    only = f"label=swarmpy.service={service}"
    return host.docker("ps", "-q", "--filter", only).split()[0]


def request_from_task(host: Host, service: str, address: str) -> list[str]:
    """Request an address from a task. Return [responding task, client address it saw]."""
    return request_repeatedly(host, service, address, 1)[0]


def request_repeatedly(host: Host, service: str, address: str, times: int) -> list[list[str]]:
    """Request an address `times` times from a task and return each result."""
    asked = f"echo $(timeout 2 wget -q -O - http://{address}/cgi-bin/who);"
    output = host.docker("exec", container(host, service), "sh", "-c", asked * times)
    return [line.split() for line in output.splitlines()]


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
        output = cluster.swarmpy(host, "doctor", "--state-dir", state_dir, check=False).stdout
        assert "nftables" in output
        assert "table ip swarmpy" in host.exec("nft", "list", "tables")


def test_no_network_gets_the_subnet_that_hosts_are_on(cluster: Cluster) -> None:
    first = cluster.hosts[0]
    subnets = [row["subnet"] for row in cluster.json(first, "network", "ls")]
    assert len(subnets) == 3
    assert LAN not in subnets
    refused = cluster.swarmpy(first, "network", "create", "n", "--subnet", LAN, check=False)
    assert f"'n' requests {LAN}, but node" in refused.stderr


def test_an_update_of_one_replica_finishes_slow_requests_and_holds_new_ones(
    cluster: Cluster, tmp_path: Path
) -> None:
    first, file = cluster.hosts[0], tmp_path / "one.yaml"

    def deploy(version: int, interval: str) -> None:
        file.write_text(ONE_REPLICA.replace("VERSION", str(version)).replace("INTERVAL", interval))
        cluster.swarmpy(first, "stack", "deploy", "-c", str(file), "one", "--timeout", "50s")

    def by_name(host: Host, path: str) -> str:
        wget = ("timeout", "50", "wget", "-qO-", f"http://one_app/cgi-bin/{path}")
        return host.docker("exec", container(host, "t_ask"), *wget, check=False).strip()

    def by_port(host: Host, path: str) -> str:
        curl = ("curl", "-sf", "--max-time", "50", f"http://{host.address}:8082/cgi-bin/{path}")
        return run("nsenter", f"--net=/run/netns/{FABRIC}", *curl, check=False).strip()

    def until_updated(request: Any, host: Host) -> None:
        while (version := request(host, "version?0")) == "1" and not has_ended.wait(0.3):
            pass
        assert version == "2"

    deploy(1, "1s")
    clients = [(by_name, cluster.hosts[1]), (by_port, cluster.hosts[2])]
    until(lambda: all(request(host, "version?0") for request, host in clients), 30, "it serves")
    has_ended = threading.Event()
    with ThreadPoolExecutor(4) as pool:
        slow = [pool.submit(request, host, "version?10") for request, host in clients]
        fast = [pool.submit(until_updated, *client) for client in clients]
        try:
            until(lambda: by_port(first, "started") == "2", 30, "the slow requests have arrived")
            deploy(2, "10m")  # only an early health check can make it ready in time
            assert [one.result() for one in slow] == ["1", "1"]
            for one in fast:
                one.result(60)
        finally:
            has_ended.set()
    cluster.swarmpy(first, "stack", "rm", "one")


def test_a_published_port_works_on_every_host_and_preserves_the_client_address(
    cluster: Cluster,
) -> None:
    for host in cluster.hosts:
        assert {request_from_outside(host)[1] for _ in range(20)} == {CLIENT}


def test_a_vip_on_a_node_scoped_network_balances_over_the_local_tasks(cluster: Cluster) -> None:
    address = virtual_addresses(cluster, "t_web")["t_inner"]
    for host in cluster.hosts:
        answered = {name for name, _ in request_repeatedly(host, "t_ask", address, 25)}
        assert answered == hostnames_of([host], "t_web")


def test_a_vip_on_an_overlay_balances_over_the_tasks_on_all_nodes(cluster: Cluster) -> None:
    address = virtual_addresses(cluster, "t_web")["t_wide"]
    for host in cluster.hosts:
        answers = request_repeatedly(host, "t_ask", address, 60)
        assert all(answers), f"{answers.count([])} of 60 were not answered on {host.name}"
        assert len({name for name, _ in answers}) == 9
        own = {seen for _, seen in answers}
        assert len(own) == 1, "tasks on all nodes see the client's address"


def test_net_doctor_reports_unreachable_dns_vips_and_published_ports(cluster: Cluster) -> None:
    first, broken, _ = cluster.hosts
    address = virtual_addresses(cluster, "t_web")["t_wide"]

    def failed_checks() -> dict[tuple[str, str], set[str]]:
        """Return (host, purpose) -> targets for every failed check."""
        output = cluster.swarmpy(first, "net", "doctor", "--format", "json", check=False)
        nodes = {one["id"]: one["status"]["address"] for one in cluster.json(first, "node", "ls")}
        found: dict[tuple[str, str], set[str]] = {}
        for probe in json.loads(output.stdout):
            for port in probe["ports"]:
                if port["error"]:
                    key = nodes[probe["from_id"]], port["purpose"]
                    found.setdefault(key, set()).add(port["about"] or port["address"])
        assert output.returncode == bool(found)
        return found

    assert failed_checks() == {}
    drops = [
        ("filter", "INPUT", "-p", "udp", "--dport", "53"),
        ("raw", "PREROUTING", "-d", address),
        ("raw", "OUTPUT", "-p", "tcp", "--dport", "8080"),
    ]
    for table, chain, *what in drops:
        broken.exec("iptables", "-t", table, "-I", chain, *what, "-j", "DROP")
    assert failed_checks() == {
        (broken.address, "names"): {"t_back", "t_inner", "t_wide"},
        (broken.address, "virtual"): {"t_web"},
        (broken.address, "published"): {f"{broken.address}:8080"},
    }
    for table, chain, *what in drops:
        broken.exec("iptables", "-t", table, "-D", chain, *what, "-j", "DROP")
    output = cluster.swarmpy(first, "net", "doctor").stdout
    assert "✘" not in output
    assert "DNS, service and published port checks passed" in output


def test_requests_are_balanced_evenly_across_replicas(cluster: Cluster) -> None:
    for host in cluster.hosts:
        asked = Counter(name for name, _ in request_repeatedly(host, "t_ask", "green", 300))
        assert asked.total() == 300
        assert len(asked) == 3
        assert min(asked.values()) >= 60


def hostnames_of(hosts: list[Host], service: str) -> set[str]:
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
    create_args = (
        "balancer",
        "create",
        "site",
        "-s",
        "colour=blue",
        "-p",
        port,
        "--network",
        "t_wide",
    )
    cluster.swarmpy(first, *create_args)
    blue, green = (hostnames_of(cluster.hosts, one) for one in ("t_blue", "t_green"))
    until(lambda: request_from_task(second, "t_ask", "site:8000"), 60, "its name and port work")
    for host in cluster.hosts:
        until_responsive(host, 8090)
        assert {request_from_outside(host, 8090)[0] for _ in range(40)} == blue
    answers: list[list[str]] = []
    enough = threading.Event()

    def request_loop() -> None:
        while not enough.is_set():
            answers.append(request_from_task(second, "t_ask", "site:8000"))

    def names(outputs: list[list[str]]) -> set[str]:
        return {output[0] for output in outputs if output}

    with ThreadPoolExecutor(1) as pool:
        requests = pool.submit(request_loop)
        try:
            until(lambda: len(answers) > 10, 60, "blue responds")
            assert names(answers) <= blue
            cluster.swarmpy(first, "balancer", "select", "site", "colour=green")
            until(lambda: names(answers[-20:]) == green, 60, "20 responses in a row are green")
        finally:
            enough.set()
        requests.result()
    assert all(answers), "no request fails meanwhile"
    assert {
        request_from_outside(host, 8090)[0] for host in cluster.hosts for _ in range(14)
    } == green


def test_connections_are_distributed_by_weight(cluster: Cluster) -> None:
    first = cluster.hosts[0]
    green = hostnames_of(cluster.hosts, "t_green")
    create_args = ("create", "shop", "-s", "app=shop", "--weight", "colour=blue:9", "-p", "8092@80")
    cluster.swarmpy(first, "balancer", *create_args)
    for host in cluster.hosts:
        until_responsive(host, 8092)
        responders = responding_tasks(host, 8092, 30)
        assert len(responders) == 30
        assert sum(name in green for name in responders) < 15
    cluster.swarmpy(first, "balancer", "weigh", "shop", "colour=blue:0")
    for host in cluster.hosts:
        until(
            lambda host=host: set() < {*responding_tasks(host, 8092, 9)} <= green,
            60,
            "only green responds",
        )


def test_an_external_address_works_on_whichever_node_has_it(
    cluster: Cluster, tmp_path: Path
) -> None:
    file = tmp_path / "service.yaml"
    file.write_text(SERVICE)
    cluster.swarmpy(cluster.hosts[0], "kubectl", "apply", "-f", str(file))
    for host in cluster.hosts:
        until_responsive(host, 8091)
        run("ip", "-n", host.namespace, "addr", "add", f"{EXTERNAL_IP}/24", "dev", "eth0")
        run(
            "ip", "-n", FABRIC, "neigh", "flush", "to", EXTERNAL_IP
        )  # stands in for a gratuitous ARP
        seen = {(name, CLIENT) for name in hostnames_of(cluster.hosts, "t_blue")}
        assert {tuple(request_address(EXTERNAL_IP, 8091)) for _ in range(40)} == seen
        run("ip", "-n", host.namespace, "addr", "del", f"{EXTERNAL_IP}/24", "dev", "eth0")


def test_a_network_policy_is_enforced_on_every_host(cluster: Cluster, tmp_path: Path) -> None:
    first = cluster.hosts[0]
    (home, *_) = cluster.running_on(first, "t_blue")
    allowed_host = next(host for host in cluster.hosts if host.address == home)

    def is_open(host: Host) -> bool:
        return all(request_repeatedly(host, "t_ask", "green", 4))

    def stays_blocked(host: Host) -> bool:
        until(lambda: not request_from_task(host, "t_ask", "green"), 60, "it is blocked")
        return request_repeatedly(host, "t_ask", "green", 3) == [[]] * 3

    assert all(map(is_open, cluster.hosts))
    file = tmp_path / "policy.yaml"
    file.write_text(POLICY)
    cluster.swarmpy(first, "kubectl", "apply", "-f", str(file))
    with ThreadPoolExecutor() as pool:
        assert all(pool.map(stays_blocked, cluster.hosts))
    assert all(request_from_task(allowed_host, "t_blue", "green") for _ in range(6))
    cluster.swarmpy(first, "kubectl", "delete", "-f", str(file))
    for host in cluster.hosts:
        until(lambda: is_open(host), 60, "it is open again")  # noqa: B023


def test_a_task_reaches_itself_by_its_services_address(cluster: Cluster) -> None:
    for network, address in virtual_addresses(cluster, "t_web").items():
        host = cluster.hosts[0]
        answered = request_repeatedly(host, "t_web", address, 20)
        assert all(answered), f"on {network}"


def test_a_vip_is_unreachable_from_another_network(cluster: Cluster) -> None:
    address = virtual_addresses(cluster, "t_web")["t_back"]
    assert request_from_task(cluster.hosts[0], "t_ask", address) == []


def test_traffic_continues_without_the_daemon(cluster: Cluster) -> None:
    (home,) = cluster.running_on(cluster.hosts[0], "t_edge")
    victim = next(host for host in cluster.hosts[1:] if host.address != home)
    address = virtual_addresses(cluster, "t_web")["t_inner"]
    cluster.kill_node(victim)
    time.sleep(6)  # long enough for the other nodes to detect the failure
    assert all(request_from_outside(victim) for _ in range(5))
    assert all(request_from_task(victim, "t_ask", address) for _ in range(5))
    cluster.start_node(victim)
    until(lambda: cluster.all_ready(cluster.hosts[0]), 30, "the node is back")
    assert all(request_from_outside(victim) for _ in range(5))


def test_ports_follow_a_task_that_moves(cluster: Cluster) -> None:
    first = cluster.hosts[0]
    (home,) = cluster.running_on(first, "t_edge")
    host = next(one for one in cluster.hosts if one.address == home)
    host.docker("kill", container(host, "t_edge"))
    for one in cluster.hosts:
        until_responsive(one)


def check_leaving_removes_every_rule(cluster: Cluster) -> None:
    leaver = cluster.hosts[2]
    state_dir = str(cluster.state_dir(leaver))
    cluster.swarmpy(leaver, "leave", "--state-dir", state_dir)
    assert "swarmpy" not in leaver.exec("nft", "list", "tables")
    assert "proto 83" not in leaver.exec("ip", "route", "show", "table", "local")
    assert "connmark" not in leaver.exec("iptables", "-S")
    assert "swarmpy" not in leaver.exec("ip", "link")
    assert "fwmark" not in leaver.exec("ip", "rule")
    assert not Path(state_dir).exists()


def test_a_node_leaves_and_reaches_the_same_addresses_without_kernel_rules(
    cluster: Cluster,
) -> None:
    *others, plain = cluster.hosts
    options = ("-s", "colour=green", "-p", "8093@8000:80", "--network", "t_wide")
    cluster.swarmpy(others[0], "balancer", "create", "front", *options)
    check_leaving_removes_every_rule(cluster)
    cluster.join(plain, "worker", "--data-plane", "mesh")
    until(lambda: hostnames_of([plain], "t_ask"), 30, "it runs a client task")
    address = virtual_addresses(cluster, "t_web")["t_wide"]
    own = plain.docker("exec", container(plain, "t_ask"), "ip", "-o", "addr")
    for asked, service in ((address, "t_web"), ("front:8000", "t_green")):
        until(lambda: all(request_repeatedly(plain, "t_ask", asked, 10)), 30, f"{asked} answers")  # noqa: B023
        names, seen = map(set, zip(*request_repeatedly(plain, "t_ask", asked, 60), strict=True))
        assert len(names & hostnames_of(others, service)) >= 2
        assert f"{seen.pop().removeprefix('[::ffff:').rstrip(']')}/" in own
        assert not seen, "tasks see the client's address"
    assert "table ip swarmpy\n" not in plain.exec("nft", "list", "tables")
