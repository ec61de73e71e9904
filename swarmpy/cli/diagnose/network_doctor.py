"""`swarmpy network doctor`: checks connectivity between nodes and within each node."""

from collections.abc import Iterator, Mapping
from itertools import chain

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import Format, FormatOption
from swarmpy.cli.output import render
from swarmpy.cli.output.serialize import plain
from swarmpy.core.network.node_problems import NetworkProblem, closed_port_problems
from swarmpy.core.network.paths.problems import (
    Causes,
    group_by_remedy,
    host_problems,
    hostname_of,
    is_local,
    local_problems,
    low_mtu_notes,
    nat_notes,
    path_problems,
    skipped_notes,
)
from swarmpy.pb.control_pb2 import ExplainNetworkResponse
from swarmpy.pb.dispatcher_pb2 import NodeProbe
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NODE_STATE_READY


def doctor(output: FormatOption = Format.TABLE) -> None:
    """Check connectivity between nodes and within each node.

    Every node probes every other node: gossip (UDP and TCP), manager ports and path MTU. It also
    resolves names and connects to services as its containers do, and connects to its published
    ports.

    Exit codes: 0 all checks passed, 1 a check failed.
    """
    with SyncClient.connect() as client:
        response = client.explain_network()
        nodes = {node.id: node for node in client.nodes().nodes}
    causes = host_problems(response.probes, nodes)
    if output is Format.TABLE:
        healthy = _print(response, nodes, causes)
    else:
        render.dump([plain(probe) for probe in response.probes], output)
        healthy = not any(list(_problems(probe, nodes, causes)) for probe in response.probes)
    if not healthy or response.silent_ids:
        raise typer.Exit(1)


def _problems(
    probe: NodeProbe, nodes: Mapping[str, Node], causes: Causes
) -> Iterator[NetworkProblem]:
    return (local_problems if is_local(probe) else path_problems)(probe, nodes, causes)


def _print(response: ExplainNetworkResponse, nodes: Mapping[str, Node], causes: Causes) -> bool:
    """Print the problems. Return whether there are none, ignoring nodes that did not respond."""
    for node_id in response.silent_ids:
        render.echo(f"✘ {hostname_of(node_id, nodes)} did not report its probe results")
    paths = [probe for probe in response.probes if not is_local(probe)]
    problems = [list(path_problems(probe, nodes, causes)) for probe in paths]
    local = [
        problem
        for probe in response.probes
        if is_local(probe)
        for problem in local_problems(probe, nodes, causes)
    ]
    local += [
        problem
        for node in nodes.values()
        if node.status.state == NODE_STATE_READY
        for problem in closed_port_problems(node)
    ]
    local += [
        NetworkProblem(f"{hostname_of(node.id, nodes)}: {fault.cause}", fault.remedy)
        for node in nodes.values()
        for fault in node.status.faults
        if node.status.state == NODE_STATE_READY and fault.reason == "OutboundNatLost"
    ]
    for remedy, descriptions in group_by_remedy(chain(*problems, local)).items():
        for description in descriptions:
            render.echo(f"✘ {description}")
        if remedy:
            render.echo(f"  → {remedy}")
    for note in (
        *nat_notes(response.probes, nodes),
        *low_mtu_notes(paths, nodes),
        *skipped_notes(response.probes, nodes),
    ):
        render.echo(f"! {note}")
    healthy = sum(not found for found in problems)
    slowest = max((probe.datagram_s for probe in paths), default=0.0)
    render.echo(
        f"{_mark(healthy == len(problems) and not response.silent_ids)} {healthy} of "
        f"{len(problems)} paths between nodes are healthy; the slowest response took "
        f"{slowest * 1000:.1f} ms"
    )
    if checks := [port for probe in response.probes if is_local(probe) for port in probe.ports]:
        passed = sum(port.HasField("stream_s") for port in checks)
        render.echo(
            f"{_mark(passed == len(checks))} {passed} of {len(checks)} DNS, service "
            "and published port checks passed"
        )
    return healthy == len(problems) and not local


def _mark(ok: bool) -> str:
    return "✔" if ok else "✘"
