"""The nodes' reports of failed probes become one problem for each cause."""

import pytest

from swarmpy.core.network.paths.broken import (
    SETTLE_MS,
    broken_paths,
    has_broken_path,
    unobserved_paths,
)
from swarmpy.core.network.paths.in_use import Path, Traffic, paths_in_use
from swarmpy.core.network.paths.problems import host_problems, path_problems
from swarmpy.core.network.ports import CLIENTS, GOSSIP, MISROUTED, NO_ANSWER, TOO_LARGE, TUNNEL
from swarmpy.pb.dispatcher_pb2 import NodeProbe, ServiceEndpoints
from swarmpy.pb.gossip_pb2 import GossipEndpoint
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL
from swarmpy.pb.objects_pb2 import Network, Node
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY

NOW_MS = 1_000_000


def swarm(*reports):
    """Return the manager a and the workers b to h. A report is "ab" or ("ab", purpose, error)."""
    nodes = {
        name: Node(
            id=name,
            description={"answers_probes": True},
            status={"state": NODE_STATE_READY, "gossip_address": f"{name}:7947"},
        )
        for name in "abcdefgh"
    }
    nodes["a"].manager.api_address = "a:2378"
    for report in reports:
        (own, peer), purpose, error = (
            (report, TUNNEL, NO_ANSWER) if isinstance(report, str) else report
        )
        peer = f"{peer}:2378" if purpose == GOSSIP else peer
        nodes[own].status.faults.add(peer=peer, purpose=purpose, cause=error)
    return nodes


@pytest.mark.parametrize(
    ("reports", "subject", "text"),
    [
        (["ab", "ba"], "b", "between b and a: encrypted traffic (7949/udp) does not arrive"),
        (["ac", "bc", "cd"], "c", "between c and a, b, d:"),
        ([f"{one}a" for one in "bcdefgh"], "a", "between a and b, c, d, e, f and 2 more:"),
        (["ab", "bc", "ca"], "b", "between a, b, c:"),
        (["ab", ("ab", CLIENTS, NO_ANSWER)], "b", "7948/udp"),
        ([("ab", TUNNEL, TOO_LARGE)], "b", "MTU"),
        ([("ab", TUNNEL, f"{MISROUTED}vpn0"), "ba", "cb"], "a", "routed to vpn0 on a"),
        ([("ba", GOSSIP, NO_ANSWER)], "b", "7947/udp"),
        ([("ba", GOSSIP, NO_ANSWER), ("ca", GOSSIP, NO_ANSWER)], "a", "between a and b, c:"),
    ],
)
def test_reports_that_share_a_node_are_one_problem(reports, subject, text):
    [found] = broken_paths(swarm(*reports), NOW_MS)
    assert (found.node_id, found.problem.severity) == (subject, SEVERITY_CRITICAL)
    assert text in found.problem.cause
    assert ("firewall" in found.problem.cause) == (text not in {"MTU", "routed to vpn0 on a"})


def test_unrelated_paths_are_separate_problems():
    nodes = swarm("ab", "cd")
    assert [one.affected_ids for one in broken_paths(nodes, NOW_MS)] == [{"a", "b"}, {"c", "d"}]
    assert [name for name in nodes if has_broken_path(name, nodes)] == ["a", "b", "c", "d"]


@pytest.mark.parametrize("end", "ab")
@pytest.mark.parametrize(
    "change",
    [
        Node(status={"state": NODE_STATE_DOWN}),
        Node(status={"restart_announced_ms": NOW_MS}),
        Node(status={"since_ms": NOW_MS - SETTLE_MS + 1}),
        Node(status={"closed_ports": [{"port": 7947}]}),
        Node(description={"missing_addresses": ["10.0.0.2"]}),
        "release 0.3",
        "removed",
    ],
)
def test_a_node_that_is_out_of_service_or_unknown_causes_no_problem(end, change):
    nodes = swarm("ab", ("ba", GOSSIP, NO_ANSWER))
    if change == "removed":
        del nodes[end]
    elif change == "release 0.3":
        nodes[end].description.Clear()
    else:
        nodes[end].MergeFrom(change)
    assert list(broken_paths(nodes, NOW_MS)) == []


def test_net_doctor_does_not_blame_a_firewall_for_the_effects_of_a_routing_rule():
    probes = [
        NodeProbe(from_id=own, to_id=peer, datagram_s=1, stream_s=1, ports=[port])
        for own, peer, port in (
            ("a", "b", {"purpose": TUNNEL, "error": NO_ANSWER}),
            ("b", "a", {"purpose": TUNNEL, "error": f"{MISROUTED}vpn0"}),
        )
    ]
    causes = host_problems(probes, swarm())
    [problem] = {one for probe in probes for one in path_problems(probe, swarm(), causes)}
    assert "routed to vpn0 on b" in problem.description


def test_only_paths_that_carry_traffic_are_in_use():
    backends = [{"node_id": name, "host": f"host-{name}"} for name in "ab"]
    services = [ServiceEndpoints(plaintext=True, frontends=[{"backends": backends}])]
    networks = {
        key: Network(id=key, subnet="10.1.0.0/24", vxlan_id=4097) for key in ("shared", "foreign")
    }
    endpoints = [
        GossipEndpoint(network_id=network, owner_id=name, vxlan_address=f"data-{name}")
        for network, name in (("shared", "a"), ("shared", "c"), ("foreign", "d"))
    ]
    assert paths_in_use("a", services, networks, endpoints) == {
        "b": {Path("b", Traffic.PLAIN_PORTS, "host-b")},
        "c": {Path("c", Traffic.ENCRYPTED_OVERLAY, "data-c")},
    }


def test_a_node_that_cannot_be_probed_is_a_note():
    nodes = swarm()
    for node in nodes.values():
        node.description.encryption = "wireguard"
    assert not unobserved_paths(nodes)
    nodes["b"].description.answers_probes, nodes["c"].status.address = False, "2001:db8::3"
    assert unobserved_paths(nodes).startswith("broken paths to b, c may go unnoticed")
    assert not unobserved_paths({"b": nodes["b"]})
