"""Turns network probe results into problem descriptions and remedies.

A probe covers either the path between two nodes, or one node's own DNS, virtual IPs and published
ports as its containers and clients see them.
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

GOSSIP_REMEDY = "open the gossip port (--gossip-port, default 7947) for UDP and TCP"
_PORT_REMEDIES = {
    "api": (f"open this TCP port on managers to every node (--api-port, default {API_PORT})"),
    "cluster": ("open this TCP port on managers to every node (--cluster-port, default 2377)"),
    TUNNEL: "open UDP port 7949 between all nodes: it carries encrypted networks",
    CLIENTS: (
        "open UDP port 7948 between all nodes: it carries published-port traffic "
        "to tasks on other nodes"
    ),
}
_LOST = {TUNNEL: "encrypted network traffic", CLIENTS: "published-port traffic"}
NAMES_PORT = 53
MTU_LEAST_BYTES = 1280
"""The minimum MTU of every path. Source: RFC 8200, section 5."""


@dataclass(frozen=True, slots=True)
class LinkFault:
    """A connectivity problem and its remedy."""

    what: str
    remedy: str


def name_of(node_id: str, nodes: Mapping[str, Node]) -> str:
    node = nodes.get(node_id)
    return node_id if node is None else node.description.hostname or node_id


def faults_of(probe: NodeProbe, nodes: Mapping[str, Node]) -> Iterator[LinkFault]:
    """Yield the problems on the path between two nodes."""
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
            f"{way}: path MTU is only {probe.mtu_bytes} bytes",
            f"raise the MTU of this path to at least {MTU_LEAST_BYTES} bytes",
        )


def address_faults(node: Node) -> Iterator[LinkFault]:
    """Yield a problem for each address that a node's host has lost; these explain all others."""
    for address in node.description.missing_addresses:
        yield LinkFault(
            f"{node.description.hostname or node.id}: its host no longer has the address {address}",
            "restore the address, or on that node: swarmpy start --advertise-addr NEW_ADDRESS",
        )


def closed_on(node: Node) -> Iterator[LinkFault]:
    """Yield a problem for each port that a node reports it cannot listen on."""
    name = node.description.hostname or node.id
    for closed in node.status.closed_ports:
        port = port_name(closed.protocol, closed.port)
        what = "DNS" if closed.port == NAMES_PORT else f"published port {port}"
        yield LinkFault(
            f"{name}: {what}: {closed.reason}",
            "run swarmpy doctor on that node for details" if closed.port == NAMES_PORT else "",
        )


def narrow_ways(probes: Sequence[NodeProbe], nodes: Mapping[str, Node]) -> Iterator[str]:
    """Yield a note for each path whose MTU is lower than that of other paths."""
    widest = max((probe.mtu_bytes for probe in probes), default=0)
    for probe in probes:
        if MTU_LEAST_BYTES <= probe.mtu_bytes < widest:
            way = f"{name_of(probe.from_id, nodes)} → {name_of(probe.to_id, nodes)}"
            yield f"{way}: path MTU is {probe.mtu_bytes} bytes, {widest} elsewhere"


def by_remedy(faults: Iterable[LinkFault]) -> dict[str, list[str]]:
    """Group problem descriptions by remedy, in order of first occurrence."""
    grouped: dict[str, list[str]] = {}
    for fault in faults:
        if fault.what not in grouped.setdefault(fault.remedy, []):
            grouped[fault.remedy].append(fault.what)
    return grouped


def _lacks(probe: NodeProbe) -> str:
    """Describe which gossip traffic is not delivered; "" if all of it is."""
    datagrams, streams = probe.HasField("datagram_s"), probe.HasField("stream_s")
    if datagrams and streams:
        return ""
    if not datagrams and not streams:
        return "gossip is unreachable over UDP and TCP"
    return "gossip is unreachable over TCP" if datagrams else "gossip is unreachable over UDP"


def _port_in_words(port: PortProbe) -> str:
    if port.purpose in _LOST:
        return f"{_LOST[port.purpose]} does not arrive"
    name = {"api": "API port", "cluster": "cluster port"}.get(port.purpose, "port")
    return f"{name} {port.address}: {port.error}"


_LOOK = "check that node's firewall with iptables -S and nft list ruleset"
_WORDS = {
    NAMES: "DNS query from network {about} to {address}",
    VIRTUAL: "connection from containers to service {about} at virtual IP {host}",
    PUBLISHED: "published port {address}",
}
_REMEDIES = {
    NAMES: (
        "open port 53 (UDP and TCP) from containers to their own node, at their "
        f"networks' gateway addresses; {_LOOK}"
    ),
    VIRTUAL: (
        "allow that node to forward container traffic to virtual IPs and to other "
        f"containers; {_LOOK}"
    ),
    PUBLISHED: (f"open this port on that node, and from there to the service's tasks; {_LOOK}"),
}
_OTHER_NAMES = "stop the other DNS server on that address, or restart that node's daemon"
_NOBODY = "make the service's tasks listen on the target port, and not only on 127.0.0.1"


def is_own(probe: NodeProbe) -> bool:
    """Return whether the probe covers a single node rather than a path between two nodes."""
    return probe.from_id == probe.to_id


def own_faults(probe: NodeProbe, nodes: Mapping[str, Node]) -> Iterator[LinkFault]:
    """Yield the problems with one node's DNS, virtual IPs and published ports."""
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
    """Yield a note for each node that skipped some of its local checks."""
    for probe in probes:
        if probe.untried:
            yield f"{name_of(probe.from_id, nodes)}: skipped: {'; '.join(probe.untried)}"


def _remedy(port: PortProbe) -> str:
    if port.purpose == NAMES and port.error not in {NO_ANSWER, REFUSED}:
        return _OTHER_NAMES
    if port.purpose == PUBLISHED and port.error == REFUSED:
        return _NOBODY
    return _REMEDIES[port.purpose]
