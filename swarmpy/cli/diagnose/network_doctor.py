"""`swarmpy network doctor`: checks connectivity between nodes and within each node."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import chain

import typer

from swarmpy import SyncClient
from swarmpy.cli.diagnose.faults import (
    LinkFault,
    by_remedy,
    closed_on,
    faults_of,
    is_own,
    left_out,
    name_of,
    narrow_ways,
    own_faults,
)
from swarmpy.cli.flags.base import Format, FormatOption
from swarmpy.cli.output import render
from swarmpy.cli.output.serialize import plain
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
        answer = client.explain_network()
        nodes = {node.id: node for node in client.nodes().nodes}
    if output is Format.TABLE:
        well = _print(answer, nodes)
    else:
        render.dump([plain(probe) for probe in answer.probes], output)
        well = not any(list(_faults(probe, nodes)) for probe in answer.probes)
    if not well or answer.silent_ids:
        raise typer.Exit(1)


def _faults(probe: NodeProbe, nodes: Mapping[str, Node]) -> Iterator[LinkFault]:
    return own_faults(probe, nodes) if is_own(probe) else faults_of(probe, nodes)


def _print(answer: ExplainNetworkResponse, nodes: Mapping[str, Node]) -> bool:
    """Print the problems. Return whether there are none, ignoring nodes that did not respond."""
    for node_id in answer.silent_ids:
        render.say(f"✘ {name_of(node_id, nodes)} did not report its probe results")
    ways = [probe for probe in answer.probes if not is_own(probe)]
    faults = [list(faults_of(probe, nodes)) for probe in ways]
    own = [fault for one in answer.probes if is_own(one) for fault in own_faults(one, nodes)]
    own += [
        fault
        for node in nodes.values()
        if node.status.state == NODE_STATE_READY
        for fault in closed_on(node)
    ]
    for remedy, whats in by_remedy(chain(*faults, own)).items():
        for what in whats:
            render.say(f"✘ {what}")
        if remedy:
            render.say(f"  → {remedy}")
    for note in (*narrow_ways(ways, nodes), *left_out(answer.probes, nodes)):
        render.say(f"! {note}")
    well = sum(not found for found in faults)
    slowest = max((probe.datagram_s for probe in ways), default=0.0)
    render.say(
        f"{_mark(well == len(faults) and not answer.silent_ids)} {well} of "
        f"{len(faults)} paths between nodes are healthy; the slowest response took "
        f"{slowest * 1000:.1f} ms"
    )
    if tried := [port for one in answer.probes if is_own(one) for port in one.ports]:
        answered = sum(port.HasField("stream_s") for port in tried)
        render.say(
            f"{_mark(answered == len(tried))} {answered} of {len(tried)} DNS, service "
            "and published port checks passed"
        )
    return well == len(faults) and not own


def _mark(is_well: bool) -> str:
    return "✔" if is_well else "✘"
