"""The warning about routes whose names resolve to only one node."""

import threading

import pytest

from swarmpy.cli.machine import route_names
from swarmpy.pb.objects_pb2 import Route
from tests.support.fakes.dns import use_records

CODE = "NameResolvesToOneNode"
OWN, OTHER, PUBLIC = "192.0.2.1", "192.0.2.2", "203.0.113.1"


@pytest.fixture(autouse=True)
def route(swarm):
    swarm.freeze()
    with swarm.edit("nodes", "w1") as node:
        node.status.address = OWN
        node.spec.public_address = "w1.test"
    with swarm.edit("nodes", "m1") as node:
        node.status.address = OTHER
        node.spec.public_address = "m1.test"
    swarm.put("routes", Route(spec={"name": "web", "matches": [{"hosts": ["shop.test"]}]}))


CASES = {
    "its address": ({"shop.test": {OWN}}, True),
    "its public address": ({"shop.test": {PUBLIC}, "w1.test": {PUBLIC}}, True),
    "an unknown IPv6 address too": ({"shop.test": {OWN, "2001:db8::1"}}, True),
    "another node": ({"shop.test": {OTHER}}, False),
    "both nodes": ({"shop.test": {OWN, OTHER}}, False),
    "a load balancer": ({"shop.test": {PUBLIC}}, False),
    "a shared address": ({"shop.test": {PUBLIC}, "w1.test": {PUBLIC}, "m1.test": {PUBLIC}}, False),
    "no record": ({}, False),
}


@pytest.mark.parametrize(("records", "warns"), CASES.values(), ids=CASES)
def test_what_if_warns_if_a_name_leads_only_to_the_node(run, monkeypatch, records, warns):
    use_records(monkeypatch, records)
    result = run("node", "what-if", "w1")
    assert result.exit_code == 0, result.output
    assert (CODE in result.stderr) == warns
    assert ("shop.test" in result.stderr) == warns


def test_a_resolver_that_hangs_does_not_block_the_command(run, monkeypatch):
    released = threading.Event()
    monkeypatch.setattr(route_names, "resolve", lambda _host: released.wait())
    monkeypatch.setattr(route_names, "RESOLVE_TIMEOUT_S", 0.01)
    try:
        assert run("node", "what-if", "w1").exit_code == 0
    finally:
        released.set()
