"""With the nftables data plane, a service name resolves to the service's VIP."""

import re
from collections.abc import Callable

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import Host

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(300)]

STACK = """
services:
  web:
    image: swarmpy/hello:1
    networks: [front]
    deploy: {replicas: 3, update_config: &quick {monitor: 1s}}
  each:
    image: swarmpy/hello:1
    networks: [front]
    deploy: {replicas: 2, endpoint_mode: dnsrr, update_config: *quick}
  client:
    image: swarmpy/hello:1
    networks: [front]
    deploy: {update_config: *quick}
networks: {front: {}}
"""


@pytest.fixture(scope="module")
def cluster(
    make_hosts: Callable[[int], list[Host]], tmp_path_factory: pytest.TempPathFactory
) -> Cluster:
    new_cluster = Cluster(make_hosts(1))
    [host] = new_cluster.hosts
    new_cluster.init(host)
    until(lambda: new_cluster.all_ready(host), 30, "the node is ready")
    file = tmp_path_factory.mktemp("names") / "shop.yaml"
    file.write_text(STACK)
    new_cluster.swarmpy(host, "stack", "deploy", "-c", str(file), "shop", "--timeout", "60s")
    return new_cluster


def exec_output(host: Host, *args: str) -> str:
    """Run a command in the `client` container and return its output, even if it fails."""
    [client] = host.docker("ps", "-q", "--filter", "label=swarmpy.service=shop_client").split()
    return host.docker("exec", client, *args, check=False)


def resolve(host: Host, name: str) -> list[str]:
    output = exec_output(host, "nslookup", "-type=a", name)
    return sorted(re.findall(r"^Address(?: \d+)?: *([0-9.]+)$", output, re.MULTILINE))


def addresses(cluster: Cluster, host: Host, service: str) -> list[str]:
    tasks = cluster.json(host, "service", "ps", service)
    return sorted(task["addresses"][0]["address"].partition("/")[0] for task in tasks)


def test_a_service_name_resolves_to_a_vip_that_reaches_every_task(cluster: Cluster) -> None:
    [host] = cluster.hosts
    [address] = resolve(host, "web")
    assert address not in addresses(cluster, host, "shop_web")
    assert resolve(host, "tasks.web") == addresses(cluster, host, "shop_web")
    fetch = "for i in $(seq 30); do timeout 5 wget -q -O - http://web/; done"
    assert len(set(exec_output(host, "sh", "-c", fetch).splitlines())) == 3


def test_a_dnsrr_service_name_resolves_to_its_tasks(cluster: Cluster) -> None:
    [host] = cluster.hosts
    assert resolve(host, "each") == addresses(cluster, host, "shop_each")


def test_the_vip_works_without_the_daemon(cluster: Cluster) -> None:
    [host] = cluster.hosts
    [address] = resolve(host, "web")
    cluster.kill_node(host)
    fetch = f"for i in $(seq 10); do timeout 5 wget -q -O - http://{address}/; done"
    assert len(exec_output(host, "sh", "-c", fetch).splitlines()) == 10
    cluster.start_node(host)
    until(lambda: resolve(host, "web") == [address], 60, "the name resolves again")
