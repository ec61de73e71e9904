"""What a node's containers, and clients of its published ports, do not get there; what to do."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from swarmpy.cli.diagnose.faults import LinkFault, address_faults, name_of
from swarmpy.core.network.connectivity import NAMES, PUBLISHED, VIRTUAL
from swarmpy.core.network.ports import NO_ANSWER, REFUSED
from swarmpy.pb.dispatcher_pb2 import NodeProbe, PortProbe
from swarmpy.pb.objects_pb2 import Node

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
