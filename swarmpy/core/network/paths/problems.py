"""Turns network probe results into problem descriptions and remedies.

A probe covers either the path between two nodes, or one node's own DNS, virtual IPs and published
ports as its containers and clients see them.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from swarmpy.core.network.connectivity import NAMES, PUBLISHED, VIRTUAL
from swarmpy.core.network.node_problems import NetworkProblem, address_problems
from swarmpy.core.network.ports import (
    API,
    CLIENTS,
    CLUSTER,
    GOSSIP,
    MISROUTED,
    NO_ANSWER,
    REFUSED,
    TOO_LARGE,
    TUNNEL,
    describe_wrong_sysctl,
    sysctl_remedy,
)
from swarmpy.pb.dispatcher_pb2 import NodeProbe, PortProbe
from swarmpy.pb.objects_pb2 import Node

GOSSIP_REMEDY = "open the gossip port (--gossip-port, default 7947) for UDP and TCP"
_PORT_REMEDIES = {
    "api": "open this TCP port on managers to every node (--api-port, default 2378)",
    "cluster": ("open this TCP port on managers to every node (--cluster-port, default 2377)"),
    TUNNEL: "open UDP port 7949 between all nodes: it carries encrypted networks",
    CLIENTS: (
        "open UDP port 7948 between all nodes: it carries unencrypted networks and "
        "published-port traffic to tasks on other nodes"
    ),
    GOSSIP: GOSSIP_REMEDY,
}
_TUNNEL_TRAFFIC = {
    TUNNEL: "encrypted traffic (7949/udp)",
    CLIENTS: "unencrypted traffic (7948/udp)",
    GOSSIP: "gossip (by default 7947/udp and 7947/tcp)",
}
_MTU_REMEDY = (
    "a node that runs as root adapts within seconds; otherwise lower the MTU of its interface to "
    "that of the path"
)
ETHERNET_MTU_BYTES = 1500
MIN_MTU_BYTES = 1280
"""The minimum MTU of every path. Source: RFC 8200, section 5."""


@dataclass(frozen=True, slots=True)
class Causes:
    """Problems that explain the failures of other checks."""

    unreachable: dict[str, NetworkProblem] = field(default_factory=dict)
    """Why no traffic reaches a node, by its id."""
    tunnels: dict[frozenset[str], list[NetworkProblem]] = field(default_factory=dict)
    """Why tunnels fail, by the ids of one node or of both ends of a path."""

    def of_tunnels(self, *ends: str) -> list[NetworkProblem]:
        """Return the problems of these nodes, and of the path between them."""
        keys = dict.fromkeys(map(frozenset, (*([end] for end in ends), ends)))
        return [problem for key in keys for problem in self.tunnels.get(key, ())]


def hostname_of(node_id: str, nodes: Mapping[str, Node]) -> str:
    node = nodes.get(node_id)
    return node_id if node is None else node.description.hostname or node_id


def host_problems(probes: Sequence[NodeProbe], nodes: Mapping[str, Node]) -> Causes:
    """Find the causes that look like closed ports: sysctls, routing rules, NAT and the path MTU."""
    causes = Causes()
    for probe in probes:
        name = hostname_of(probe.from_id, nodes)
        for wrong in probe.wrong_sysctls:
            causes.tunnels.setdefault(frozenset({probe.from_id}), []).append(
                NetworkProblem(
                    f"{name}: {describe_wrong_sysctl(wrong)}", f"on {name}: {sysctl_remedy(wrong)}"
                )
            )
        for port in (port for port in probe.ports if port.error.startswith(MISROUTED)):
            ends = frozenset({probe.from_id, probe.to_id})
            causes.tunnels.setdefault(ends, []).append(_port_problem(port, name))
        if is_local(probe) and (problem := _nat_problem(probe, probes, nodes)):
            causes.unreachable[probe.from_id] = problem
        if 0 < probe.mtu_bytes < probe.used_mtu_bytes:
            causes.tunnels.setdefault(frozenset({probe.from_id, probe.to_id}), []).append(
                NetworkProblem(
                    f"{_path_name(probe, nodes)}: path MTU is {probe.mtu_bytes} bytes, but {name} "
                    f"sends packets of up to {probe.used_mtu_bytes}",
                    _MTU_REMEDY,
                )
            )
    return causes


def _nat_problem(
    local: NodeProbe, probes: Sequence[NodeProbe], nodes: Mapping[str, Node]
) -> NetworkProblem | None:
    """Return a problem if NAT explains why no other node reaches this one."""
    node = nodes.get(local.from_id)
    if node is None or not (local.private_address or local.source_address):
        return None
    name, advertised = hostname_of(node.id, nodes), node.status.address
    inbound = [probe for probe in probes if probe.to_id == node.id and not is_local(probe)]
    ports = (port for probe in inbound for port in probe.ports if port.purpose in {API, CLUSTER})
    if not inbound or any(result.HasField("stream_s") for result in (*inbound, *ports)):
        return None
    source = local.source_address
    if source not in {"", advertised, local.private_address} and not source.startswith("127."):
        return NetworkProblem(
            f"{name} is unreachable at its advertised address {advertised}; its connections come "
            f"from {source}, so it is behind NAT or advertises the wrong address",
            f"on {name}: swarmpy start --advertise-addr {source}",
        )
    if not local.private_address:
        return None
    return NetworkProblem(
        f"{name} is unreachable at its advertised address {advertised}, which is not on its host: "
        f"NAT does not forward it to {local.private_address}, or a firewall drops it",
        f"forward the swarm's ports from {advertised} to {local.private_address} and allow them "
        f"(docs/operations/ports.md), or on {name}: swarmpy start --advertise-addr ADDRESS",
    )


def path_problems(
    probe: NodeProbe, nodes: Mapping[str, Node], causes: Causes
) -> Iterator[NetworkProblem]:
    """Yield the problems on the path between two nodes. A cause replaces its symptoms."""
    path = _path_name(probe, nodes)
    ends = [node_id for node_id in (probe.from_id, probe.to_id) if node_id in nodes]
    if any(nodes[end].description.missing_addresses for end in ends):
        yield from (problem for end in ends for problem in address_problems(nodes[end]))
        return
    if nat := [causes.unreachable[end] for end in ends if end in causes.unreachable]:
        yield from nat
        return
    if failure := _gossip_failure(probe):
        yield NetworkProblem(f"{path}: {failure}", GOSSIP_REMEDY)
    explained = causes.of_tunnels(probe.from_id, probe.to_id)
    yield from explained
    for port in probe.ports:
        if not port.HasField("stream_s") and not (explained and port.purpose in _TUNNEL_TRAFFIC):
            problem = _port_problem(port, hostname_of(probe.from_id, nodes))
            yield NetworkProblem(f"{path}: {problem.description}", problem.remedy)
    if 0 < probe.mtu_bytes < MIN_MTU_BYTES:
        yield NetworkProblem(
            f"{path}: path MTU is only {probe.mtu_bytes} bytes",
            f"raise the MTU of this path to at least {MIN_MTU_BYTES} bytes",
        )


def _path_name(probe: NodeProbe, nodes: Mapping[str, Node]) -> str:
    return f"{hostname_of(probe.from_id, nodes)} → {hostname_of(probe.to_id, nodes)}"


def low_mtu_notes(probes: Sequence[NodeProbe], nodes: Mapping[str, Node]) -> Iterator[str]:
    """Yield a note for each path whose MTU is lower than that of other paths or of Ethernet."""
    max_mtu = max((probe.mtu_bytes for probe in probes), default=0)
    for probe in probes:
        path = _path_name(probe, nodes)
        if probe.mtu_bytes < probe.used_mtu_bytes:  # reported as a problem
            continue
        adapted = "; packets are limited to it" if probe.used_mtu_bytes else ""
        if MIN_MTU_BYTES <= probe.mtu_bytes < max_mtu:
            yield f"{path}: path MTU is {probe.mtu_bytes} bytes, {max_mtu} elsewhere{adapted}"
        elif MIN_MTU_BYTES <= probe.mtu_bytes < ETHERNET_MTU_BYTES:
            yield f"{path}: path MTU is {probe.mtu_bytes} bytes{adapted}"


def nat_notes(probes: Iterable[NodeProbe], nodes: Mapping[str, Node]) -> Iterator[str]:
    """Yield a note for each node that is behind NAT."""
    for probe in probes:
        if probe.private_address and probe.from_id in nodes:
            yield (
                f"{hostname_of(probe.from_id, nodes)} is behind NAT: it advertises "
                f"{nodes[probe.from_id].status.address} and binds to {probe.private_address}"
            )


def group_by_remedy(problems: Iterable[NetworkProblem]) -> dict[str, list[str]]:
    """Group problem descriptions by remedy, in order of first occurrence."""
    grouped: dict[str, list[str]] = {}
    for problem in problems:
        if problem.description not in grouped.setdefault(problem.remedy, []):
            grouped[problem.remedy].append(problem.description)
    return grouped


def _gossip_failure(probe: NodeProbe) -> str:
    """Describe which gossip traffic is not delivered; "" if all of it is."""
    datagrams, streams = probe.HasField("datagram_s"), probe.HasField("stream_s")
    if datagrams and streams:
        return ""
    if not datagrams and not streams:
        return "gossip is unreachable over UDP and TCP"
    return "gossip is unreachable over TCP" if datagrams else "gossip is unreachable over UDP"


def tunnel_problem(purpose: str, error: str, sender: str) -> NetworkProblem:
    """Return the likely cause of a probe's error. `sender` is the name of the probing node."""
    traffic = _TUNNEL_TRAFFIC.get(purpose, "traffic")
    if error == NO_ANSWER:
        description = f"{traffic} does not arrive, probably because a firewall drops it"
        return NetworkProblem(description, _PORT_REMEDIES.get(purpose, ""))
    if error == TOO_LARGE:
        description = f"full-size packets of {traffic} are lost, because the path MTU is too low"
        return NetworkProblem(description, _MTU_REMEDY)
    if error.startswith(MISROUTED):
        return NetworkProblem(
            f"{traffic} is {error} on {sender} instead of its tunnel, probably by a routing rule",
            f"on {sender}, find the rule with `ip rule`, and move it after SwarmPy's rules",
        )
    remedy = "run swarmpy net doctor for the command that corrects it"
    return NetworkProblem(f"{traffic} fails on {sender}: {error}", remedy)


def _port_problem(port: PortProbe, sender: str) -> NetworkProblem:
    if port.purpose in _TUNNEL_TRAFFIC:
        return tunnel_problem(port.purpose, port.error, sender)
    name = {"api": "API port", "cluster": "cluster port"}.get(port.purpose, "port")
    remedy = _PORT_REMEDIES.get(port.purpose, "")
    return NetworkProblem(f"{name} {port.address}: {port.error}", remedy)


_FIREWALL_HINT = "check the firewall with swarmpy doctor on that node"
_LOCAL_CHECKS = {
    NAMES: "DNS query from network {about} to {address}",
    VIRTUAL: "connection from containers to service {about} at virtual IP {host}",
    PUBLISHED: "published port {address}",
}
_LOCAL_REMEDIES = {
    NAMES: (
        "open port 53 (UDP and TCP) from containers to their own node, at their "
        f"networks' gateway addresses; {_FIREWALL_HINT}"
    ),
    VIRTUAL: (
        "allow that node to forward container traffic to virtual IPs and to other "
        f"containers; {_FIREWALL_HINT}"
    ),
    PUBLISHED: (
        f"open this port on that node, and from there to the service's tasks; {_FIREWALL_HINT}"
    ),
}
_OTHER_DNS_REMEDY = "stop the other DNS server on that address, or restart that node's daemon"
_NO_LISTENER_REMEDY = (
    "make the service's tasks listen on the target port, and not only on 127.0.0.1"
)


def is_local(probe: NodeProbe) -> bool:
    """Return whether the probe covers a single node rather than a path between two nodes."""
    return probe.from_id == probe.to_id


def local_problems(
    probe: NodeProbe, nodes: Mapping[str, Node], causes: Causes
) -> Iterator[NetworkProblem]:
    """Yield the problems with one node's DNS, virtual IPs and published ports."""
    node = nodes.get(probe.from_id)
    if node is not None and node.description.missing_addresses:
        yield from address_problems(node)
        return
    yield from causes.of_tunnels(probe.from_id)
    has_cause = bool(causes.unreachable or causes.tunnels)  # the tasks may be on any node
    for port in probe.ports:
        if not port.HasField("stream_s"):
            is_explained = has_cause and port.purpose != NAMES and port.error == NO_ANSWER
            remedy = "fix the other problems first" if is_explained else _remedy(port)
            host = port.address.rpartition(":")[0]
            subject = _LOCAL_CHECKS[port.purpose].format(
                about=port.about, address=port.address, host=host
            )
            yield NetworkProblem(
                f"{hostname_of(probe.from_id, nodes)}: {subject}: {port.error}", remedy
            )


def skipped_notes(probes: Iterable[NodeProbe], nodes: Mapping[str, Node]) -> Iterator[str]:
    """Yield a note for each node that skipped some of its local checks."""
    for probe in probes:
        if probe.untried:
            yield f"{hostname_of(probe.from_id, nodes)}: skipped: {'; '.join(probe.untried)}"


def _remedy(port: PortProbe) -> str:
    if port.purpose == NAMES and port.error not in {NO_ANSWER, REFUSED}:
        return _OTHER_DNS_REMEDY
    if port.purpose == PUBLISHED and port.error == REFUSED:
        return _NO_LISTENER_REMEDY
    return _LOCAL_REMEDIES[port.purpose]
