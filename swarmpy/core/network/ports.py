"""Port diagnostics: the ports that a node must reach, and how published ports are described."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from swarmpy.core.model.events import node_name, port_name
from swarmpy.core.model.protocol import format_protocol
from swarmpy.pb.dispatcher_pb2 import PortProbe, ProbeTarget, WrongSysctl
from swarmpy.pb.objects_pb2 import ClosedPort, Node, Service
from swarmpy.pb.types_pb2 import NODE_STATE_READY, PROTOCOL_TCP, PortConfig, Protocol


class PortRun(NamedTuple):
    """Consecutive ports with the same settings. Each number is "80" or "80-82"."""

    first: PortConfig
    published: str
    """Empty if no port is published."""
    target: str

    @property
    def listen_address(self) -> str:
        """The address and the published numbers: "127.0.0.1:80-82", or "80-82" without one."""
        address = self.first.address
        prefix = f"[{address}]:" if ":" in address else address and f"{address}:"
        return prefix + (self.published or "?")


def port_runs(ports: Iterable[PortConfig]) -> list[PortRun]:
    """Join the ports that a range expands to."""
    runs: list[list[PortConfig]] = []
    for port in ports:
        if runs and _continues(runs[-1], port):
            runs[-1].append(port)
        else:
            runs.append([port])
    return [
        PortRun(
            run[0], _span(run[0].published, run[-1].published), _span(run[0].target, run[-1].target)
        )
        for run in runs
    ]


def _continues(run: Sequence[PortConfig], port: PortConfig) -> bool:
    first, count = run[0], len(run)
    if (port.protocol, port.mode, port.address) != (first.protocol, first.mode, first.address):
        return False
    if port.published != (first.published and first.published + count):
        return False
    has_one_target = bool(port.published) and port.target == run[-1].target == first.target
    return has_one_target or port.target == run[-1].target + 1 == first.target + count


def _span(first: int, last: int) -> str:
    return str(first or "") if first == last else f"{first}-{last}"


def protocol_suffix(protocol: Protocol.ValueType) -> str:
    """Return the protocol suffix of a port: "" for TCP, otherwise "/udp" or "/sctp"."""
    return "" if protocol == PROTOCOL_TCP else f"/{format_protocol(protocol)}"


def closed_ports(service: Service, nodes: Iterable[Node]) -> dict[str, ClosedPort]:
    """Return each published port of `service` that a ready node cannot open, by its message."""
    published = {(port.protocol, port.published) for port in service.ports}
    return {
        f"port {port_name(closed.protocol, closed.port)} is not open on "
        f"{node_name(node, node.id)}: {closed.reason}": closed
        for node in nodes
        if node.status.state == NODE_STATE_READY
        for closed in node.status.closed_ports
        if closed.service_id == service.id
        or (
            (closed.protocol, closed.port) in published
            and not (closed.listener or closed.service_id)
        )
    }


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

GOSSIP = "gossip"

NO_ANSWER = "no answer"
TOO_LARGE = "only small packets are answered"
MISROUTED = "routed to "  # followed by an interface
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
