"""Port diagnostics: the ports that a node must reach, and published ports that failed to open.

The gossip port is not covered here.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from swarmpy.core.model.events import node_name, port_name
from swarmpy.pb.dispatcher_pb2 import PortProbe, ProbeTarget, WrongSysctl
from swarmpy.pb.objects_pb2 import Node, Service
from swarmpy.pb.types_pb2 import NODE_STATE_READY


def closed_ports(service: Service, nodes: Iterable[Node]) -> list[str]:
    """Return a message for each published port of `service` that a ready node cannot open."""
    published = {(port.protocol, port.published) for port in service.ports}
    return [
        f"port {port_name(closed.protocol, closed.port)} is not open on "
        f"{node_name(node, node.id)}: {closed.reason}"
        for node in nodes
        if node.status.state == NODE_STATE_READY
        for closed in node.status.closed_ports
        if (closed.protocol, closed.port) in published and not closed.listener
    ]


API = "api"
"""The managers' API port, used by agents and clients."""
CLUSTER = "cluster"
"""The managers' port for Raft, joining and certificate renewal."""

TUNNEL = "tunnel"
"""The UDP port on all nodes that carries encrypted networks. Probed through the tunnel itself."""

CLIENTS = "clients"
"""The UDP port on all nodes that carries published port traffic to remote tasks. Also probed
through its tunnel.
"""

NO_ANSWER = "no answer"
REFUSED = "nobody listens there"
"""Probe errors. They are sent between nodes and compared as text, so they must not change."""


def probe_targets(node: Node, nodes: Iterable[Node]) -> Iterator[ProbeTarget]:
    """Yield the ports to probe on all other managers. A worker needs only the API port."""
    for other in nodes:
        if other.id == node.id or not other.HasField("manager"):
            continue
        yield ProbeTarget(node_id=other.id, address=other.manager.api_address, purpose=API)
        if node.HasField("manager"):
            yield ProbeTarget(node_id=other.id, address=other.manager.raft_address, purpose=CLUSTER)


def tunnel_probe_result(purpose: str, address: str, elapsed_s: float | None) -> PortProbe:
    """Return the result of a tunnel probe. `elapsed_s` is None if the node did not respond."""
    if elapsed_s is None:
        return PortProbe(address=address, purpose=purpose, error=NO_ANSWER)
    return PortProbe(address=address, purpose=purpose, stream_s=elapsed_s)


def describe_wrong_sysctl(wrong: WrongSysctl) -> str:
    """Return a sysctl's value and its effect."""
    is_filter = wrong.name.endswith(".rp_filter")
    effect = (
        "strict reverse path filtering drops tunnel traffic"
        if is_filter
        else "service traffic is not forwarded"
    )
    return f"{wrong.name} is {wrong.value}, so {effect}"


def sysctl_remedy(wrong: WrongSysctl) -> str:
    """Return the command that corrects a sysctl."""
    return (
        f"sysctl -w {wrong.name}={wrong.expected}; the daemon does this within seconds, unless "
        "/proc/sys is read-only for it or another program keeps resetting the value"
    )
