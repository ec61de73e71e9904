"""Computes the paths on which a node's traffic reaches the tasks of other nodes."""

from collections.abc import Collection, Iterable, Mapping
from enum import StrEnum
from typing import NamedTuple

from swarmpy.core.network.overlay import is_encrypted, overlay_of
from swarmpy.core.network.ports import CLIENTS, TUNNEL
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.gossip_pb2 import GossipEndpoint
from swarmpy.pb.objects_pb2 import Network


class Traffic(StrEnum):
    """The kinds of traffic that take different tunnels or routes."""

    ENCRYPTED_PORTS = "encrypted-ports"
    PLAIN_PORTS = "plain-ports"
    ENCRYPTED_OVERLAY = "encrypted-overlay"
    PLAIN_OVERLAY = "plain-overlay"

    @property
    def purpose(self) -> str:
        """The UDP port that carries it, as in `PortProbe.purpose`."""
        return TUNNEL if self in {self.ENCRYPTED_PORTS, self.ENCRYPTED_OVERLAY} else CLIENTS


class Path(NamedTuple):
    peer_id: str
    traffic: Traffic
    address: str


def paths_in_use(
    node_id: str,
    services: Iterable[ServiceEndpoints],
    networks: Mapping[str, Network],
    endpoints: Collection[GossipEndpoint],
) -> dict[str, set[Path]]:
    """Return the paths by peer id. An overlay counts only if both nodes have a task on it."""
    found = {
        (one.node_id, Traffic.PLAIN_PORTS if row.plaintext else Traffic.ENCRYPTED_PORTS, one.host)
        for row in services
        for frontend in row.frontends
        for one in frontend.backends
    }
    own = {one.network_id for one in endpoints if one.owner_id == node_id}
    overlays = {
        key: Traffic.ENCRYPTED_OVERLAY if is_encrypted(network.spec) else Traffic.PLAIN_OVERLAY
        for key, network in networks.items()
        if key in own and overlay_of(network, {}, {}, {}) is not None
    }
    found.update(
        (one.owner_id, overlays[one.network_id], one.vxlan_address)
        for one in endpoints
        if one.network_id in overlays
    )
    paths: dict[str, set[Path]] = {}
    for path in map(Path._make, found):
        if path.address and path.peer_id not in {"", node_id}:
            paths.setdefault(path.peer_id, set()).add(path)
    return paths
