"""The overlay peer table: which node hosts each task address, according to gossip.

When a node's agent dies, its gossip stops but its containers keep running, so their last known
locations are kept.

    the owner announces the address                 use the announcement
    the owner is alive and no longer announces it   remove it
    the owner has left                              remove it
    the owner is dead                               keep the last location
    the owner is unknown (found at daemon start)    keep the last location

In every case, a new announcement of the same address takes precedence.
"""

from collections import Counter
from collections.abc import Container, Iterable, Mapping
from typing import NamedTuple

from swarmpy.core.model.diff import changed_keys, patched
from swarmpy.core.model.task import is_serving, is_terminated
from swarmpy.core.network.gossip_endpoints import MESH
from swarmpy.core.network.overlay import OverlayNetwork
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_HEALTH_HEALTHY,
    GOSSIP_HEALTH_STARTING,
    GossipEndpoint,
)
from swarmpy.pb.objects_pb2 import Task

type Key = tuple[str, str]
"""Network id and task id."""
type NetworkAddressKey = tuple[str, str]
"""Network id and address."""


class TunnelEndpoint(NamedTuple):
    """A node's tunnel endpoint."""

    node_id: str
    address: str
    key: bytes


def address_announcements(
    task: Task, data_address: str, tunnel_key: bytes = b""
) -> list[GossipEndpoint]:
    """Return the gossip endpoints for a task's addresses.

    They are announced as soon as the task is assigned, so that other nodes can reply to its first
    packet.
    """
    if is_terminated(task):
        return []
    ready = GOSSIP_HEALTH_HEALTHY if is_serving(task) else GOSSIP_HEALTH_STARTING
    return [
        GossipEndpoint(
            network_id=assigned.network_id,
            task_id=task.id,
            service_id=task.service_id,
            address=assigned.address.partition("/")[0],
            health=ready,
            vxlan_address=data_address,
            name=task.name,
            tunnel_key=tunnel_key,
        )
        for assigned in task.addresses
    ]


def existing_peers(network: OverlayNetwork) -> Iterable[GossipEndpoint]:
    """Yield the peers that a previous daemon installed for a network."""
    for address, vxlan_address in network.peers.items():
        yield GossipEndpoint(
            network_id=network.network_id,
            task_id=f"found {address}",
            address=address,
            vxlan_address=vxlan_address,
            tunnel_key=network.keys.get(vxlan_address, b""),
        )


class PeerTable:
    """The location of each overlay address, updated incrementally."""

    def __init__(self) -> None:
        self.networks: Mapping[str, Mapping[str, GossipEndpoint]] = {}
        """Endpoints by network id and address. Changed mappings are replaced, never mutated."""
        self._gossiped: Mapping[Key, GossipEndpoint] = {}
        self._announced: dict[NetworkAddressKey, list[GossipEndpoint]] = {}
        """The announcements of each address. There are several only while it is being
        reassigned.
        """
        self._tunnel_counts: Counter[TunnelEndpoint] = Counter()
        """The tunnel endpoints of those announcements."""
        self._retained: dict[NetworkAddressKey, GossipEndpoint] = {}

    @property
    def tunnel_endpoints(self) -> list[TunnelEndpoint]:
        """The nodes that host addresses, with currently announced ones last."""
        return [
            *dict.fromkeys(map(_tunnel_endpoint, self._retained.values())),
            *self._tunnel_counts,
        ]

    @property
    def keys(self) -> dict[str, bytes]:
        """Public keys by data address. If two nodes have the same address, the live one wins."""
        return {tunnel.address: tunnel.key for tunnel in self.tunnel_endpoints if tunnel.key}

    def add_existing(self, endpoints: Iterable[GossipEndpoint]) -> None:
        """Add the endpoints that existed when the daemon started."""
        found = {
            _address_key(endpoint): endpoint
            for endpoint in endpoints
            if _address_key(endpoint) not in self._announced
        }
        self._retained |= found
        self._publish(found)

    def drop_existing(self) -> None:
        self._forget(
            [
                address_key
                for address_key, endpoint in self._retained.items()
                if not endpoint.owner_id
            ]
        )

    def apply_gossip(self, gossiped: Mapping[Key, GossipEndpoint], dead: Container[str]) -> None:
        """Apply the complete current gossip state. `dead` holds node ids."""
        changed = changed_keys(self._gossiped, gossiped)
        removed, added = _with_address(self._gossiped, changed), _with_address(gossiped, changed)
        self._gossiped = gossiped
        self._tunnel_counts = (
            self._tunnel_counts
            - Counter(map(_tunnel_endpoint, removed))
            + Counter(map(_tunnel_endpoint, added))
        )
        for endpoint in removed:
            self._announced[_address_key(endpoint)].remove(endpoint)
            if not self._announced[_address_key(endpoint)]:
                del self._announced[_address_key(endpoint)]
                self._retained[_address_key(endpoint)] = endpoint
        for endpoint in added:
            self._announced.setdefault(_address_key(endpoint), []).append(endpoint)
            self._retained.pop(_address_key(endpoint), None)
        kept = self._retained.items()
        self._forget(
            [
                address_key
                for address_key, endpoint in kept
                if endpoint.owner_id and endpoint.owner_id not in dead
            ]
        )
        self._publish(map(_address_key, (*removed, *added)))

    def _forget(self, address_keys: list[NetworkAddressKey]) -> None:
        for address_key in address_keys:
            del self._retained[address_key]
        self._publish(address_keys)

    def _publish(self, address_keys: Iterable[NetworkAddressKey]) -> None:
        updates: dict[str, dict[str, GossipEndpoint | None]] = {}
        for address_key in address_keys:
            endpoint = (
                self._announced[address_key][-1]
                if address_key in self._announced
                else self._retained.get(address_key)
            )
            updates.setdefault(address_key[0], {})[address_key[1]] = endpoint
        updated = {
            key: patched(self.networks.get(key, {}), updates[key].items()) for key in updates
        }
        self.networks = {key: peers for key, peers in {**self.networks, **updated}.items() if peers}


def _with_address(
    gossiped: Mapping[Key, GossipEndpoint], keys: Iterable[Key]
) -> list[GossipEndpoint]:
    return [
        gossiped[key]
        for key in keys
        if key in gossiped and key[0] != MESH and gossiped[key].address
    ]


def _address_key(endpoint: GossipEndpoint) -> NetworkAddressKey:
    return endpoint.network_id, endpoint.address


def _tunnel_endpoint(endpoint: GossipEndpoint) -> TunnelEndpoint:
    return TunnelEndpoint(endpoint.owner_id, endpoint.vxlan_address, endpoint.tunnel_key)
