"""`swarmpy network doctor`, and the gossip state in `swarmpy node`."""

import json

import pytest
import yaml

from swarmpy.core.network.reserved_ports import CONTAINER_DNS
from swarmpy.pb.control_pb2 import ExplainNetworkResponse
from swarmpy.pb.dispatcher_pb2 import NodeProbe, PortProbe, ProbeReport, ProbeRequest, WrongSysctl
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_SUSPECT
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, PROTOCOL_UDP
from tests.cli.conftest import Run
from tests.client.served import ServedSwarm
from tests.support.fakes.neighbours import FakeNeighbours


@pytest.fixture
def probes(monkeypatch: pytest.MonkeyPatch) -> list[NodeProbe]:
    """The results that the agents report, each those from its own node, instead of probing."""
    results: list[NodeProbe] = []

    async def probe_all(_membership, _prober, request: ProbeRequest, own_id: str) -> ProbeReport:
        own = [probe for probe in results if probe.from_id == own_id]
        return ProbeReport(request_id=request.id, probes=own)

    monkeypatch.setattr("swarmpy.agent.session.probe_all", probe_all)
    return results


def test_doctor_passes_when_every_pair_responds(run: Run, probes: list[NodeProbe]) -> None:
    probes[:] = [
        NodeProbe(from_id="m1", to_id="w1", datagram_s=0.0012, stream_s=0.003),
        NodeProbe(from_id="w1", to_id="m1", datagram_s=0.0008, stream_s=0.002),
    ]
    result = run("net", "doctor")
    assert result.exit_code == 0
    assert result.stdout == (
        "✔ 2 of 2 paths between nodes are healthy; the slowest response took 1.2 ms\n"
    )


def test_broken_paths_and_unresponsive_nodes_fail_the_command(
    run: Run, swarm: ServedSwarm, probes: list[NodeProbe]
) -> None:
    probes[:] = [NodeProbe(from_id="m1", to_id="w1", stream_s=0.003)]
    swarm.call(swarm.simulation.crash, "w1")
    result = run("net", "doctor")
    assert result.exit_code == 1
    assert "✘ m1 → w1: gossip is unreachable over UDP" in result.stdout
    assert "✘ w1 did not report its probe results" in result.stdout
    assert "open the gossip port" in result.stdout


@pytest.mark.parametrize(
    ("purpose", "expected"),
    [
        ("api", "✘ m1 → w1: API port 10.0.0.2:4243: no answer\n  → open this TCP port"),
        (
            "cluster",
            "✘ m1 → w1: cluster port 10.0.0.2:4243: no answer\n  → open this TCP port",
        ),
        (
            "tunnel",
            "✘ m1 → w1: encrypted traffic (7949/udp) does not arrive, probably because a "
            "firewall drops it\n  → open UDP port 7949",
        ),
        (
            "clients",
            "✘ m1 → w1: unencrypted traffic (7948/udp) does not arrive, probably because a "
            "firewall drops it\n  → open UDP port 7948",
        ),
    ],
)
def test_a_blocked_port_is_reported(
    run: Run, probes: list[NodeProbe], purpose: str, expected: str
) -> None:
    port = PortProbe(address="10.0.0.2:4243", purpose=purpose, error="no answer")
    probes[:] = [
        NodeProbe(from_id="m1", to_id="w1", datagram_s=0.001, stream_s=0.001, ports=[port]),
        NodeProbe(from_id="w1", to_id="m1", datagram_s=0.001, stream_s=0.001),
    ]
    shown = run("net", "doctor")
    assert shown.exit_code == 1
    assert expected in shown.stdout
    assert "1 of 2 paths" in shown.stdout


@pytest.mark.parametrize(
    ("mtu_bytes", "code", "expected"),
    [
        (9000, 0, "✔ 2 of 2"),
        (1400, 0, "! m1 → w1: path MTU is 1400 bytes, 9000 elsewhere"),
        (900, 1, "✘ m1 → w1: path MTU is only 900 bytes"),
    ],
)
def test_a_low_mtu_is_noted_and_one_below_the_minimum_fails(
    run: Run, probes: list[NodeProbe], mtu_bytes: int, code: int, expected: str
) -> None:
    probes[:] = [
        NodeProbe(from_id="m1", to_id="w1", datagram_s=0.001, stream_s=0.001, mtu_bytes=mtu_bytes),
        NodeProbe(from_id="w1", to_id="m1", datagram_s=0.001, stream_s=0.001, mtu_bytes=9000),
    ]
    shown = run("net", "doctor")
    assert (shown.exit_code, expected in shown.stdout) == (code, True)


def test_ports_that_a_node_cannot_listen_on_are_reported(run: Run, swarm: ServedSwarm) -> None:
    with swarm.edit("nodes", "w1") as node:
        node.status.closed_ports.add(
            protocol=PROTOCOL_UDP, port=53, reason="port 53 is in use", listener=CONTAINER_DNS
        )
        node.status.closed_ports.add(protocol=PROTOCOL_TCP, port=8080, reason="in use, too")
    shown = run("net", "doctor")
    assert shown.exit_code == 1
    assert "✘ w1: DNS: port 53 is in use\n  → run swarmpy doctor on that node" in shown.stdout
    assert "✘ w1: published port 8080/tcp: in use, too" in shown.stdout


@pytest.mark.parametrize(
    ("port", "expected"),
    [
        pytest.param(
            PortProbe(purpose="names", address="10.1.0.254:53", about="front", error="no answer"),
            "✘ w1: DNS query from network front to 10.1.0.254:53: no answer\n"
            "  → open port 53 (UDP and TCP) from containers to their own node",
            id="dns",
        ),
        pytest.param(
            PortProbe(purpose="names", address="10.1.0.254:53", about="front", error="web is 1.1"),
            "10.1.0.254:53: web is 1.1\n  → stop the other DNS server",
            id="other dns server",
        ),
        pytest.param(
            PortProbe(purpose="virtual", address="10.1.0.2:9", about="web", error="no answer"),
            "✘ w1: connection from containers to service web at virtual IP 10.1.0.2: "
            "no answer\n  → allow that node to forward",
            id="virtual address",
        ),
        pytest.param(
            PortProbe(purpose="published", address="10.0.0.2:8080", error="no answer"),
            "✘ w1: published port 10.0.0.2:8080: no answer\n  → open this port",
            id="published port",
        ),
        pytest.param(
            PortProbe(purpose="published", address="10.0.0.2:8080", error="nobody listens there"),
            "nobody listens there\n  → make the service's tasks listen",
            id="no listener",
        ),
    ],
)
def test_a_local_problem_is_reported_with_its_remedy(
    run: Run, probes: list[NodeProbe], port: PortProbe, expected: str
) -> None:
    healthy = PortProbe(purpose="names", address="10.2.0.254:53", about="back", stream_s=0.001)
    probes[:] = [NodeProbe(from_id="w1", to_id="w1", ports=[healthy])]
    shown = run("net", "doctor")
    assert shown.exit_code == 0
    assert "✔ 1 of 1 DNS, service and published port checks passed" in shown.stdout
    probes[0].ports.append(port)
    shown = run("net", "doctor")
    assert shown.exit_code == 1
    assert expected in shown.stdout
    assert "✔ 0 of 0 paths" in shown.stdout
    assert "✘ 1 of 2 DNS" in shown.stdout
    assert run("net", "doctor", "--format", "json").exit_code == 1


def test_skipped_checks_are_noted_and_do_not_fail(run: Run, probes: list[NodeProbe]) -> None:
    probes[:] = [NodeProbe(from_id="w1", to_id="w1", untried=["2 more networks", "only root may"])]
    shown = run("net", "doctor")
    assert shown.exit_code == 0
    assert "! w1: skipped: 2 more networks; only root may" in shown.stdout


def test_probes_are_available_as_json(run: Run, probes: list[NodeProbe]) -> None:
    probes[:] = [NodeProbe(from_id="m1", to_id="w1")]
    result = run("net", "doctor", "--format", "json")
    assert result.exit_code == 1
    nothing = {"ports": [], "mtu_bytes": 0, "untried": []}
    host = {"used_mtu_bytes": 0, "private_address": "", "wrong_sysctls": [], "source_address": ""}
    assert json.loads(result.stdout) == [{"from_id": "m1", "to_id": "w1", **nothing, **host}]


def test_node_ls_and_inspect_show_the_gossip_state(run: Run, swarm: ServedSwarm) -> None:
    daemon = swarm.simulation.hosts["m1"].daemon
    membership = daemon.running_agent.membership
    assert yaml.safe_load(run("node", "inspect", "w1").stdout)["gossip"] is None
    for member in (membership, FakeNeighbours(membership.gossip, "w1", "w1:7947")):
        swarm.call(member.set_keys, swarm.cluster.gossip_keys)
    swarm.call(membership.gossip.set_state, "w1", GOSSIP_STATE_SUSPECT)
    swarm.run_for(125)
    lines = run("node", "ls").stdout.splitlines()
    assert "suspect 2m" in next(line for line in lines if "w1" in line)
    shown = yaml.safe_load(run("node", "inspect", "w1").stdout)
    assert shown["gossip"]["state"] == "suspect"
    table_hash = daemon.manager.leader_state().liveness.table_hashes["w1"]
    assert shown["gossip"]["table_hash"] == f"{table_hash:016x}"


RP_FILTER = WrongSysctl(name="net.ipv4.conf.swarmpy-nodes.rp_filter", value="1", expected="2")


@pytest.mark.parametrize(
    ("path", "local", "expected"),
    [
        (
            {"mtu_bytes": 1400, "used_mtu_bytes": 1500},
            {},
            "w1 → m1: path MTU is 1400 bytes, but w1 sends packets of up to 1500",
        ),
        ({}, {"wrong_sysctls": [RP_FILTER]}, f"on w1: sysctl -w {RP_FILTER.name}=2"),
    ],
)
def test_the_cause_of_a_failing_tunnel_replaces_the_advice_to_open_a_port(
    run, probes, path, local, expected
):
    ports = [PortProbe(purpose=purpose, error="no answer") for purpose in ("tunnel", "clients")]
    probes[:] = [
        NodeProbe(from_id="m1", to_id="w1", datagram_s=0.1, stream_s=0.1, ports=ports),
        NodeProbe(from_id="w1", to_id="m1", datagram_s=0.1, stream_s=0.1, ports=ports, **path),
        NodeProbe(from_id="w1", to_id="w1", **local),
    ]
    shown = run("net", "doctor")
    assert (shown.exit_code, shown.stdout.count(expected)) == (1, 1)
    assert "open" not in shown.stdout


@pytest.mark.parametrize(
    ("local", "expected"),
    [
        ({"source_address": "203.0.113.7"}, "on w1: swarmpy start --advertise-addr 203.0.113.7"),
        ({"private_address": "192.168.0.2"}, "NAT does not forward it to 192.168.0.2"),
        ({"source_address": "10.0.0.2"}, "open the gossip port"),
    ],
)
def test_nat_is_named_only_if_it_explains_an_unreachable_node(
    run, swarm, endpoint, probes, local, expected
):
    async def add_the_source(handler, request, context):
        """The leader takes it from the node's connection, but a simulated one has no address."""
        response = ExplainNetworkResponse.FromString(await handler(request, context))
        for probe in response.probes:
            if probe.from_id == probe.to_id == "w1":
                probe.source_address = local.get("source_address", "")
        return response.SerializeToString()

    endpoint.wrappers["ExplainNetwork"] = add_the_source
    with swarm.edit("nodes", "w1") as node:
        node.status.address = "10.0.0.2"
    probes[:] = [NodeProbe(from_id="m1", to_id="w1"), NodeProbe(from_id="w1", to_id="w1", **local)]
    shown = run("net", "doctor")
    assert (shown.exit_code, expected in shown.stdout) == (1, True), shown.stdout
    assert ("open the gossip port" in shown.stdout) == expected.startswith("open")
