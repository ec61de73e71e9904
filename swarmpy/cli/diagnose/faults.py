"""What a node's containers, and clients of its published ports, do not get there; what to do.

What a round of probes says is wrong between nodes, and what to open.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from swarmpy.client.address import API_PORT
from swarmpy.core.model.events import port_name
from swarmpy.core.network.connectivity import NAMES, PUBLISHED, VIRTUAL
from swarmpy.core.network.ports import CLIENTS, NO_ANSWER, REFUSED, TUNNEL
from swarmpy.pb.dispatcher_pb2 import NodeProbe, PortProbe
from swarmpy.pb.objects_pb2 import Node

GOSSIP_REMEDY = "open the gossip port (7947 unless --gossip-port says otherwise), UDP and TCP"
_PORT_REMEDIES = {
    "api": f"open this TCP port of managers to every node ({API_PORT} unless --api-port says "
    "otherwise)",
    "cluster": "open this TCP port of managers to every node (2377 unless --cluster-port says "
    "otherwise)",
    TUNNEL: "open UDP port 7949 between all nodes: encrypted networks go over it",
    CLIENTS: "open UDP port 7948 between all nodes: published ports lead to tasks there by it",
}
_LOST = {TUNNEL: "encrypted networks carry", CLIENTS: "clients of published ports send"}
NAMES_PORT = 53
MTU_LEAST_BYTES = 1280
"""What every way must carry. Source: RFC 8200, 5."""


@dataclass(frozen=True, slots=True)
class LinkFault:
    """One thing that does not arrive."""

    what: str
    remedy: str


def name_of(node_id: str, nodes: Mapping[str, Node]) -> str:
    node = nodes.get(node_id)
    return node_id if node is None else node.description.hostname or node_id


def faults_of(probe: NodeProbe, nodes: Mapping[str, Node]) -> Iterator[LinkFault]:
    """Yield what is wrong with one way."""
    way = f"{name_of(probe.from_id, nodes)} → {name_of(probe.to_id, nodes)}"
    ends = [node_id for node_id in (probe.from_id, probe.to_id) if node_id in nodes]
    if any(nodes[end].description.missing_addresses for end in ends):
        yield from (fault for end in ends for fault in address_faults(nodes[end]))
        return
    if lack := _lacks(probe):
        yield LinkFault(f"{way}: {lack}", GOSSIP_REMEDY)
    for port in probe.ports:
        if not port.HasField("stream_s"):
            yield LinkFault(f"{way}: {_port_in_words(port)}", _PORT_REMEDIES.get(port.purpose, ""))
    if 0 < probe.mtu_bytes < MTU_LEAST_BYTES:
        yield LinkFault(
            f"{way}: packets of at most {probe.mtu_bytes} bytes arrive",
            f"let the way carry {MTU_LEAST_BYTES} bytes or more",
        )


def address_faults(node: Node) -> Iterator[LinkFault]:
    """Yield the addresses that a node's host has lost. They explain its other faults."""
    for address in node.description.missing_addresses:
        yield LinkFault(
            f"{node.description.hostname or node.id}: its host no longer has the address {address}",
            "restore the address, or on that node: swarmpy start --advertise-addr NEW_ADDRESS",
        )


def closed_on(node: Node) -> Iterator[LinkFault]:
    """Yield what a node itself says that it cannot answer on."""
    name = node.description.hostname or node.id
    for closed in node.status.closed_ports:
        port = port_name(closed.protocol, closed.port)
        what = "names" if closed.port == NAMES_PORT else f"published port {port}"
        yield LinkFault(
            f"{name}: {what}: {closed.reason}",
            "swarmpy doctor on that node says more" if closed.port == NAMES_PORT else "",
        )


def narrow_ways(probes: Sequence[NodeProbe], nodes: Mapping[str, Node]) -> Iterator[str]:
    """Yield a note of each way that carries smaller packets than others do."""
    widest = max((probe.mtu_bytes for probe in probes), default=0)
    for probe in probes:
        if MTU_LEAST_BYTES <= probe.mtu_bytes < widest:
            way = f"{name_of(probe.from_id, nodes)} → {name_of(probe.to_id, nodes)}"
            yield f"{way}: packets of at most {probe.mtu_bytes} bytes, {widest} elsewhere"


def by_remedy(faults: Iterable[LinkFault]) -> dict[str, list[str]]:
    """Return remedy -> what it mends, in the order of first mention."""
    grouped: dict[str, list[str]] = {}
    for fault in faults:
        if fault.what not in grouped.setdefault(fault.remedy, []):
            grouped[fault.remedy].append(fault.what)
    return grouped


def _lacks(probe: NodeProbe) -> str:
    """Return what of gossip does not arrive; "" when all does."""
    datagrams, streams = probe.HasField("datagram_s"), probe.HasField("stream_s")
    if datagrams and streams:
        return ""
    if not datagrams and not streams:
        return "nothing arrives"
    return "streams (TCP) do not arrive" if datagrams else "datagrams (UDP) do not arrive"


def _port_in_words(port: PortProbe) -> str:
    if port.purpose in _LOST:
        return f"what {_LOST[port.purpose]} does not arrive"
    name = {"api": "API port", "cluster": "cluster port"}.get(port.purpose, "port")
    return f"{name} {port.address}: {port.error}"


_LOOK = "iptables -S and nft list ruleset show that node's firewall"
_WORDS = {
    NAMES: "containers on network {about} ask {address} for names",
    VIRTUAL: "containers call service {about} at its own address {host}",
    PUBLISHED: "published port {address}",
}
_REMEDIES = {
    NAMES: "open port 53 (UDP and TCP) from containers to their own node, at the gateways of "
    f"their networks: {_LOOK}",
    VIRTUAL: "let that node pass on what containers send to services' own addresses, and to each "
    f"other: {_LOOK}",
    PUBLISHED: f"open this port on that node, and from there to the service's tasks: {_LOOK}",
}
_OTHER_NAMES = "stop what else answers for names there, or start that node's daemon again"
_NOBODY = "let the service's tasks listen on its target port, and not on 127.0.0.1 alone"


def is_own(probe: NodeProbe) -> bool:
    """Say whether it tells of what a node does for its own, and not of a way to another one."""
    return probe.from_id == probe.to_id


def own_faults(probe: NodeProbe, nodes: Mapping[str, Node]) -> Iterator[LinkFault]:
    """Yield what is wrong on one node."""
    node = nodes.get(probe.from_id)
    if node is not None and node.description.missing_addresses:
        yield from address_faults(node)
        return
    for port in probe.ports:
        if not port.HasField("stream_s"):
            host = port.address.rpartition(":")[0]
            what = _WORDS[port.purpose].format(about=port.about, address=port.address, host=host)
            yield LinkFault(f"{name_of(probe.from_id, nodes)}: {what}: {port.error}", _remedy(port))


def left_out(probes: Iterable[NodeProbe], nodes: Mapping[str, Node]) -> Iterator[str]:
    """Yield a note of what each node did not try of its own."""
    for probe in probes:
        if probe.untried:
            yield f"{name_of(probe.from_id, nodes)}: not tried: {'; '.join(probe.untried)}"


def _remedy(port: PortProbe) -> str:
    if port.purpose == NAMES and port.error not in {NO_ANSWER, REFUSED}:
        return _OTHER_NAMES
    if port.purpose == PUBLISHED and port.error == REFUSED:
        return _NOBODY
    return _REMEDIES[port.purpose]
