"""Containers use the node's DNS server where it listens, and engine aliases do not shadow it."""

from dataclasses import replace

import pytest

from swarmpy.errors import TaskRefused
from swarmpy.pb.objects_pb2 import Network, NetworkAddress, Task
from swarmpy.pb.specs_pb2 import ContainerSpec, NetworkSpec, TaskSpec
from swarmpy.runtime.docker.config import ContainerPlan, plan_container
from swarmpy.runtime.docker.networks import (
    dns_gateways,
    with_dns_servers,
    with_resolv_conf,
    with_subdomain,
)
from tests.support.fakes.name_server import FakeNameServer

NETWORKS = {
    "front": Network(id="front", spec=NetworkSpec(name="front"), subnet="10.1.0.0/24"),
    "back": Network(id="back", spec=NetworkSpec(name="back"), subnet="10.2.0.0/24"),
    "host": Network(id="host", spec=NetworkSpec(name="host", driver="host")),
}


def task(name: str = "") -> Task:
    result = Task(
        id="t1",
        name=name,
        hostname="box",
        service_name="web",
        spec=TaskSpec(containers=[ContainerSpec(image="i")]),
    )
    for key, prefix in (("front", "10.1.0."), ("back", "10.2.0.")):
        result.addresses.add(network_id=key, address=f"{prefix}3/24", aliases=["site"])
    return result


def plan(wanted: Task) -> ContainerPlan:
    networks = {key: NETWORKS[key] for key in ("front", "back")}
    return plan_container(wanted, networks, [], "n1", "10.0.0.1")


def aliases(result: ContainerPlan) -> list[list[str]]:
    first = result.body["NetworkingConfig"]["EndpointsConfig"].values()
    return [endpoint["Aliases"] for endpoint in (*first, *result.extra_networks.values())]


async def test_a_network_is_served_on_its_gateway_unless_it_cannot_be() -> None:
    server = FakeNameServer()
    server.refused["back"] = "in use"
    assert await dns_gateways(server, NETWORKS) == {"swarmpy-front": "10.1.0.254"}
    assert await dns_gateways(None, NETWORKS) == {}


def test_service_aliases_are_removed_where_dns_is_served() -> None:
    served = {"swarmpy-front": "10.1.0.254", "swarmpy-back": "10.2.0.254"}
    result = with_dns_servers(plan(task()), task(), served)
    assert result.body["HostConfig"]["Dns"] == ["10.1.0.254", "10.2.0.254"]
    assert aliases(result) == [[], []]


def test_service_aliases_are_kept_where_dns_is_not_served() -> None:
    before = plan(task())
    assert with_dns_servers(before, task(), {}) == before
    result = with_dns_servers(before, task(), {"swarmpy-back": "10.2.0.254"})
    assert result.body["HostConfig"]["Dns"] == ["10.2.0.254"]
    assert aliases(result) == [["web", "site"], []]


def test_the_own_names_of_a_task_stay_aliases() -> None:
    stateful = task("web-0")
    result = with_dns_servers(plan(stateful), stateful, {"swarmpy-front": "10.1.0.254"})
    assert aliases(result)[0] == ["web-0", "box"]


def test_a_container_without_networks_keeps_the_engine_dns() -> None:
    alone = task()
    alone.ClearField("addresses")
    result = plan_container(alone, {}, [], "n1", "10.0.0.1")
    assert with_dns_servers(result, alone, {"swarmpy-front": "10.1.0.254"}) == result


def test_an_address_stays_as_it_was_given() -> None:
    result = with_dns_servers(plan(task()), task(), {"swarmpy-front": "10.1.0.254"})
    assert result.body["NetworkingConfig"]["EndpointsConfig"]["swarmpy-front"]["IPAMConfig"] == {
        "IPv4Address": NetworkAddress(address="10.1.0.3").address
    }


def pod(subdomain: str = "", *, is_fqdn: bool = False) -> Task:
    result = task()
    result.spec.pod.hostname_is_fqdn = is_fqdn
    result.pod.namespace, result.pod.subdomain = "shop", subdomain
    return result


@pytest.mark.parametrize(
    ("wanted", "expected"),
    [
        (pod(), ("box", None)),
        (pod(is_fqdn=True), ("box", None)),
        (pod("db"), ("box", "db.shop.svc.example.test")),
        (pod("db", is_fqdn=True), ("box.db.shop.svc.example.test", None)),
    ],
)
def test_a_subdomain_gives_a_pod_its_fully_qualified_name(wanted, expected) -> None:
    body = with_subdomain(plan(wanted), wanted, "example.test.").body
    assert (body["Hostname"], body.get("Domainname")) == expected


def test_a_fully_qualified_hostname_has_at_most_64_characters() -> None:
    wanted = pod("d" * 38, is_fqdn=True)
    assert len(with_subdomain(plan(wanted), wanted, "example.test").body["Hostname"]) == 64
    with pytest.raises(TaskRefused, match="longer than 64"):
        with_subdomain(plan(wanted), wanted, "example1.test")


def test_dns_config_is_merged_into_a_pods_resolv_conf(tmp_path) -> None:
    wanted, served, path = pod(), {"swarmpy-front": "10.1.0.254"}, tmp_path / "resolv.conf"
    dns = wanted.spec.containers[0].dns
    dns.servers.append("192.0.2.1")
    dns.search.extend(["own.test", "node.test"])
    dns.options.extend(["ndots:2", "edns0"])
    with_two_networks = with_dns_servers(plan(wanted), wanted, served, ["node.test"])
    assert with_resolv_conf(with_two_networks, path, is_strict=False) == with_two_networks
    result = with_resolv_conf(replace(with_two_networks, extra_networks={}), path, is_strict=False)
    assert result.body["HostConfig"]["Dns"] == ["10.1.0.254", "192.0.2.1"]
    assert result.body["HostConfig"]["Mounts"][-1]["Source"] == str(path)
    assert path.read_text().splitlines() == [
        "nameserver 10.1.0.254",
        "nameserver 127.0.0.11",
        "search search.cluster.local node.test own.test",
        "options ndots:2 edns0",
    ]


def test_a_strict_pod_does_not_ask_the_engine(tmp_path) -> None:
    served = with_dns_servers(plan(pod()), pod(), {"swarmpy-front": "10.1.0.254"})
    with_resolv_conf(replace(served, extra_networks={}), path := tmp_path / "f", is_strict=True)
    assert path.read_text().count("nameserver") == 1
