"""The addresses that a deployment prints are those that work from the client."""

import os

import pytest

from swarmpy.cli.output.site_addresses import Entrances, connected_host, route_rows, service_rows
from swarmpy.pb.control_pb2 import RouteSummary
from swarmpy.pb.objects_pb2 import Node, Service
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, PROTOCOL_UDP, PUBLISH_MODE_HOST
from tests.support import builders

WEB = {"protocol": PROTOCOL_TCP, "published": 8080, "target": 80}


@pytest.fixture
def nodes() -> list[Node]:
    found = [builders.node("10.0.0.1"), builders.node("fd00::2")]
    for node in found:
        node.description.has_ingress = True
        node.description.ingress_ports[:] = [80, 8443]
    return found


def port_addresses(entrances: Entrances, *ports: dict) -> list[str]:
    return [address for address, _ in service_rows(Service(ports=ports), {"fd00::2"}, entrances)]


def route(spec: dict, **fields) -> RouteSummary:
    return RouteSummary(route={"spec": {"backends": [{"service": "web"}], **spec}}, **fields)


@pytest.mark.parametrize(
    ("ports", "expected"),
    [
        ([WEB], "http://host1:8080/"),
        ([WEB | {"published": 443, "target": 443}], "https://host1/"),
        ([WEB | {"target": 5432}], "host1:8080"),
        ([WEB | {"protocol": PROTOCOL_UDP}], "host1:8080/udp"),
        ([WEB | {"address": "10.9.0.1"}], "http://10.9.0.1:8080/"),
        ([WEB | {"mode": PUBLISH_MODE_HOST}], "http://[fd00::2]:8080/"),
        ([WEB, WEB | {"published": 8081, "target": 81}], "host1:8080-8081"),
    ],
)
def test_the_address_of_a_port(nodes, ports, expected):
    assert port_addresses(Entrances(nodes, "host1"), *ports) == [expected]


def test_without_a_connected_host_a_public_address_comes_first(nodes):
    assert port_addresses(Entrances(nodes, ""), WEB) == ["http://10.0.0.1:8080/"]
    nodes[1].spec.public_address = "b.example"
    assert port_addresses(Entrances(nodes, ""), WEB) == ["http://b.example:8080/"]


def test_a_node_that_cannot_open_the_port_is_not_named(nodes):
    nodes[0].status.closed_ports.add(protocol=PROTOCOL_TCP, port=8080)
    assert port_addresses(Entrances(nodes, "host1"), WEB) == ["http://[fd00::2]:8080/"]
    assert port_addresses(Entrances(nodes[:1], "host1"), WEB) == []


def test_a_loopback_port_is_marked(nodes):
    service = Service(spec={"name": "web"}, loopback_ports=[WEB | {"address": "127.0.0.1"}])
    assert list(service_rows(service, set(), Entrances(nodes, "host1"))) == [
        ("http://127.0.0.1:8080/", "web (only on its node)")
    ]


@pytest.mark.parametrize(
    ("match", "tls", "expected"),
    [
        ({}, None, "http://host1/"),
        ({"hosts": ["a.example"], "path": "/api"}, None, "http://a.example/api"),
        ({"hosts": ["a.example"]}, {"cluster": True}, "https://a.example:8443/"),
        ({"hosts": ["*.example"]}, None, "*.example"),
    ],
)
def test_the_url_of_a_route(nodes, match, tls, expected):
    summary = route({"matches": [match], "tls": tls})
    assert list(route_rows(summary, Entrances(nodes, "host1"))) == [(expected, "web")]


def test_a_route_without_a_host_is_shown_at_a_node_with_an_ingress(nodes):
    nodes[0].description.has_ingress = False
    rows = route_rows(route({"matches": [{}]}), Entrances(nodes, "host1"))
    assert list(rows) == [("http://[fd00::2]/", "web")]


@pytest.mark.parametrize(
    ("fields", "remark"),
    [
        ({}, "web (waiting for its certificate)"),
        ({"troubles": ["no such name"]}, "web (no such name)"),
        ({"certificates": [{"name": "a.example"}]}, "web"),
    ],
)
def test_a_route_that_does_not_work_yet_says_why(nodes, fields, remark):
    summary = route({"matches": [{"hosts": ["a.example"]}], "tls": {"acme": True}}, **fields)
    assert [row[1] for row in route_rows(summary, Entrances(nodes, ""))] == [remark]


@pytest.mark.parametrize(
    ("address", "ssh_config", "expected"),
    [
        ("unix:/run/swarmpy.sock", "", ""),
        ("m.example:2378", "", "m.example"),
        ("[::1]:2378", "", ""),
        ("ssh://root@alias", "hostname real.example", "real.example"),
        ("ssh://root@alias:2222", "hostname localhost", ""),
        ("ssh://root@alias", "hostname inner\nproxyjump bastion", ""),
    ],
)
def test_the_connected_host(tmp_path, monkeypatch, address, ssh_config, expected):
    (tmp_path / "ssh").write_text(f"#!/bin/sh\necho '{ssh_config}'\n")
    (tmp_path / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    assert connected_host(address) == expected
