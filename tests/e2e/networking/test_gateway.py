"""A DNS server at a subnet's second-to-last address, as in mailcow, on hosts with real engines."""

import json

import pytest
import yaml

from tests.e2e.cluster import Cluster, until
from tests.e2e.networking.dnsmasq import DNSMASQ, LAN_ADDRESS, LAN_NAME, WEB, needs_dnsmasq
from tests.release.mixed_cluster import MixedCluster, containers

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600), needs_dnsmasq]

WAIT_S = 60


def stack(prefix, port, **network):
    resolver = {
        **WEB,
        "entrypoint": DNSMASQ,
        "healthcheck": {"disable": True},
        "volumes": [f"{path}:{path}:ro" for path in ("/usr", "/lib", "/lib64")],
        "networks": {"lan": {"ipv4_address": f"{prefix}.254"}},
        "deploy": {"placement": {"constraints": ["node.role == manager"]}},
    }
    app = {**WEB, "dns": [f"{prefix}.254"], "networks": ["lan"], "deploy": {"mode": "global"}}
    web = {
        **WEB,
        "networks": ["lan"],
        "ports": [f"{port}:80"],
        "deploy": {"placement": {"constraints": ["node.role == manager"]}},
    }
    lan = {"ipam": {"config": [{"subnet": f"{prefix}.0/24"}]}, **network}
    services = {"resolver": resolver, "app": app, "web": web}
    return json.dumps({"services": services, "networks": {"lan": lan}})


def deploy(cluster, host, name, text, **options):
    return cluster.swarmpy(host, "stack", "deploy", "-c", "-", name, stdin=text, **options)


def in_app(host, name, *argv):
    [container] = host.docker("ps", "-q", "--filter", f"name={name}_app").split()
    return host.docker("exec", container, "timeout", "5", *argv, check=False)


def resolves(host, name):
    return LAN_ADDRESS in in_app(host, name, "nslookup", "-type=a", LAN_NAME)


def fetches(host, name, address):
    return "hello from" in in_app(host, name, "wget", "-qO-", f"http://{address}/")


def check_traffic(cluster, host, name, port):
    other = next(one for one in cluster.hosts if one is not host)
    until(lambda: resolves(host, name), WAIT_S, "the resolver answers")
    until(lambda: fetches(host, name, "web"), WAIT_S, "a service's name and VIP work")
    until(lambda: cluster.get(host, port), WAIT_S, "the published port answers")
    until(lambda: fetches(host, name, f"{other.address}:{port}"), WAIT_S, "another host answers")


def test_a_service_has_the_second_to_last_address_on_overlays_and_bridges(make_hosts):
    cluster = Cluster(make_hosts(2))
    manager, worker = cluster.hosts
    for host in cluster.hosts:
        host.exec("iptables", "-P", "FORWARD", "DROP")
    cluster.init(manager)
    cluster.join(worker, "worker")
    until(lambda: cluster.all_ready(manager), WAIT_S, "both nodes are ready")

    text = stack("172.22.1", 8080)
    assert "GatewayMoved" in deploy(cluster, manager, "mail", text).stderr
    for host in cluster.hosts:
        check_traffic(cluster, host, "mail", 8080)
        assert "default via 172.22.1.1 " in in_app(host, "mail", "ip", "route")
    exported = yaml.safe_load(cluster.swarmpy(manager, "stack", "export", "mail").stdout)
    assert exported["networks"]["lan"]["ipam"]["config"][0]["gateway"] == "172.22.1.1"

    deploy(cluster, manager, "local", stack("172.22.2", 8081, **{"x-swarmpy": {"scope": "node"}}))
    check_traffic(cluster, manager, "local", 8081)

    before = [containers(host) for host in cluster.hosts]
    cluster.kill_node(worker)
    cluster.start_node(worker)
    until(lambda: cluster.all_ready(manager), WAIT_S, "both nodes are ready")
    deploy(cluster, manager, "mail", text)
    check_traffic(cluster, worker, "mail", 8080)
    assert [containers(host) for host in cluster.hosts] == before
    nodes = cluster.json(manager, "node", "ls")
    assert "172.22." not in str([node["description"]["subnets"] for node in nodes])


def test_a_network_that_release_0_6_has_stored_keeps_its_gateway(make_hosts):
    cluster = MixedCluster(make_hosts(1), release="0.6.0")
    [host], text = cluster.hosts, stack("172.22.1", 8080)
    cluster.init(host)
    deploy(cluster, host, "old", text)
    before = containers(host)

    cluster.upgrade(host)
    until(lambda: cluster.all_ready(host), WAIT_S, "the manager is ready")
    assert "an existing network" in deploy(cluster, host, "old", text).stderr
    assert containers(host) == before
    deploy(cluster, host, "old", text.replace("1.254", "1.253"))
    until(lambda: resolves(host, "old"), WAIT_S, "the remedy works")
