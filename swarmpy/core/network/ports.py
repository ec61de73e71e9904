"""Which ports of which nodes one node must reach for the swarm to work, beside gossip's.

Which of a service's published ports do not answer, where, and why.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from swarmpy.core.model.events import node_name, port_name
from swarmpy.pb.dispatcher_pb2 import PortProbe, ProbeTarget
from swarmpy.pb.objects_pb2 import Node, Service
from swarmpy.pb.types_pb2 import NODE_STATE_READY


def closed_ports(service: Service, nodes: Iterable[Node]) -> list[str]:
    """Return a sentence for each port of `service` that a node which is up cannot open."""
    published = {(port.protocol, port.published) for port in service.ports}
    return [
        f"port {port_name(closed.protocol, closed.port)} does not answer on "
        f"{node_name(node, node.id)}: {closed.reason}"
        for node in nodes
        if node.status.state == NODE_STATE_READY
        for closed in node.status.closed_ports
        if (closed.protocol, closed.port) in published
    ]


API = "api"
"""Of managers: agents and clients call it."""
CLUSTER = "cluster"
"""Of managers: they agree over it, and nodes join and renew certificates there."""

TUNNEL = "tunnel"
"""Of all nodes: what encrypted networks carry goes over it. UDP, and tried by the tunnel itself."""

CLIENTS = "clients"
"""Of all nodes: what clients of published ports send to tasks there goes over it. Likewise."""

NO_ANSWER = "no answer"
REFUSED = "nobody listens there"
"""What is said of a port that cannot be connected to."""


def targets_of(node: Node, nodes: Iterable[Node]) -> Iterator[ProbeTarget]:
    """Yield the ports of all managers but itself: of the two kinds a worker needs one."""
    for other in nodes:
        if other.id == node.id or not other.HasField("manager"):
            continue
        yield ProbeTarget(node_id=other.id, address=other.manager.api_address, purpose=API)
        if node.HasField("manager"):
            yield ProbeTarget(node_id=other.id, address=other.manager.raft_address, purpose=CLUSTER)


def tried(purpose: str, address: str, took_s: float | None) -> PortProbe:
    """Return how long a node took to answer by a tunnel; None: it did not."""
    if took_s is None:
        return PortProbe(address=address, purpose=purpose, error=NO_ANSWER)
    return PortProbe(address=address, purpose=purpose, stream_s=took_s)
