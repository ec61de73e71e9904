"""The ports on which nodes listen, and the ports that only a cluster administrator may publish."""

import re
from collections.abc import Iterable, Iterator
from functools import cached_property
from typing import Final, NamedTuple

from swarmpy.core.model.protocol import PROTOCOLS
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.specs_pb2 import LoadBalancerSpec, ServiceSpec
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, PROTOCOL_UDP, PUBLISH_MODE_MESH, PUBLISH_MODE_ROUTED

type PortKey = tuple[int, int]
"""Protocol and port."""

SSH_PORT: Final = 22
DNS_PORT: Final = 53
DNS_SERVER_PORT: Final = 7951
"""Where the DNS server of containers listens on the gateways. Their port 53 is redirected to it."""
VXLAN_PORT: Final = 7948
WIREGUARD_PORT: Final = 7949
TRANSFER_PORT: Final = 7950
"""The default."""

# What a port is for. Each follows "for" in messages.
RAFT: Final = "Raft and joining"
CONTROL_API: Final = "the control API"
KUBERNETES_API: Final = "the Kubernetes API"
DOCKER_API: Final = "the Docker API"
DASHBOARD: Final = "the dashboard"
GOSSIP: Final = "gossip"
TRANSFERS: Final = "image and volume transfers"
METRICS: Final = "metrics"
OVERLAYS: Final = "overlay networks"
CONTAINER_DNS: Final = "the DNS server of containers"
HOST_DNS: Final = "the DNS server of the hosts"

# `ClosedPort.conflict` is one of these, or a purpose. Nodes send them, so they must not change.
RESOLVED: Final = "systemd-resolved"
SWARMPY: Final = "SwarmPy"
INGRESS_CONFLICT: Final = "ingress"
ENGINE_CONFLICT: Final = "engine"
"""The node cannot reach the containers of a remote or rootless engine."""
OTHER_CONFLICT: Final = "other"

_RANGE = re.compile(r"([1-9][0-9]{0,4})(?:-([1-9][0-9]{0,4}))?(?:/(tcp|udp|sctp))?")
RANGE_SYNTAX: Final = "a port or range with an optional protocol, such as 5432 or 9100-9110/tcp"


class PortRange(NamedTuple):
    """An entry of the cluster setting `reserved_ports`."""

    first: int
    last: int
    protocol: int | None
    """None stands for all protocols."""

    def covers(self, key: PortKey) -> bool:
        return self.protocol in {None, key[0]} and self.first <= key[1] <= self.last


def parse_range(text: str) -> PortRange | None:
    """Return the range, or None if the text does not have RANGE_SYNTAX."""
    if not (match := _RANGE.fullmatch(text)):
        return None
    first, last = int(match[1]), int(match[2] or match[1])
    return PortRange(first, last, PROTOCOLS.get(match[3])) if first <= last <= 65535 else None


def listeners_of(node: Node) -> dict[PortKey, str]:
    """Return the ports on which a node listens for SwarmPy, and what for.

    The ingress is not among them, because it leaves its ports to a service that publishes them.
    """
    manager, description = node.manager, node.description
    found: dict[PortKey, str] = {
        (one.protocol, one.port): one.purpose for one in description.listeners
    }
    for protocol, address, purpose in (
        (PROTOCOL_TCP, manager.docker_address, DOCKER_API),
        (PROTOCOL_TCP, manager.kubernetes_address, KUBERNETES_API),
        (PROTOCOL_TCP, manager.api_address, CONTROL_API),
        (PROTOCOL_TCP, manager.raft_address, RAFT),
    ):
        if (port := address.rpartition(":")[2]).isdecimal():
            found[protocol, int(port)] = purpose
    return found


class ReservedPorts:
    """The reserved ports of a swarm. The nodes are read on first use."""

    def __init__(
        self, nodes: Iterable[Node] = (), setting: Iterable[str] = (), dashboard_port: int = 0
    ) -> None:
        self._nodes = nodes
        self._ranges = list(filter(None, map(parse_range, setting)))
        self._dashboard_port = dashboard_port

    def purpose(self, key: PortKey) -> str:
        """Return what a port is reserved for, or "" if every account may publish it."""
        is_set = any(one.covers(key) for one in self._ranges)
        return self._listeners.get(key) or ("the hosts, by a cluster setting" if is_set else "")

    @cached_property
    def _listeners(self) -> dict[PortKey, str]:
        found: dict[PortKey, str] = {
            (PROTOCOL_TCP, SSH_PORT): "SSH",
            (PROTOCOL_TCP, DNS_PORT): HOST_DNS,
            (PROTOCOL_UDP, DNS_PORT): HOST_DNS,
            (PROTOCOL_TCP, DNS_SERVER_PORT): CONTAINER_DNS,
            (PROTOCOL_UDP, DNS_SERVER_PORT): CONTAINER_DNS,
            (PROTOCOL_UDP, VXLAN_PORT): OVERLAYS,
            (PROTOCOL_UDP, WIREGUARD_PORT): OVERLAYS,
        }
        for node in self._nodes:
            if not node.description.listeners:
                found.setdefault((PROTOCOL_TCP, TRANSFER_PORT), TRANSFERS)
            found |= listeners_of(node)
        if self._dashboard_port:
            found[PROTOCOL_TCP, self._dashboard_port] = DASHBOARD
        return found


ALWAYS_RESERVED: Final = ReservedPorts()
"""Only the ports that are reserved in every swarm."""


class PortClaim(NamedTuple):
    """A port of the nodes that a spec asks for by its number."""

    key: PortKey
    address: str = ""
    mode: int = PUBLISH_MODE_MESH


def port_claims(spec: ServiceSpec | LoadBalancerSpec) -> Iterator[PortClaim]:
    """Yield the ports that a spec publishes, including those on external addresses."""
    if isinstance(spec, ServiceSpec):
        for port in (*spec.endpoint.ports, *spec.endpoint.loopback_ports):
            if port.published and port.mode != PUBLISH_MODE_ROUTED:
                yield PortClaim((port.protocol, port.published), port.address, port.mode)
        return
    for balanced in spec.ports:
        if balanced.published:
            yield PortClaim((balanced.protocol, balanced.published))
        for address in (*spec.external_addresses, *balanced.addresses):
            yield PortClaim((balanced.protocol, balanced.port), address)
