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

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterable, Mapping
from typing import NamedTuple, TypeAlias

from swarmpy.core.model.diff import changed_keys, patched
from swarmpy.core.model.task import counts_for_service, is_ended
from swarmpy.core.network.gossip_endpoints import MESH
from swarmpy.core.network.overlay import OverlayNetwork
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_HEALTH_HEALTHY,
    GOSSIP_HEALTH_STARTING,
    GossipEndpoint,
)
from swarmpy.pb.objects_pb2 import Task

Key: TypeAlias = tuple[str, str]
"""Network id and task id."""
Place: TypeAlias = tuple[str, str]
"""Network id and address."""


class End(NamedTuple):
    """A node's tunnel endpoint."""

    node_id: str
    address: str
    key: bytes


def addresses_told(task: Task, data_address: str, tunnel_key: bytes = b"") -> list[GossipEndpoint]:
    """Return the gossip endpoints for a task's addresses.

    They are announced as soon as the task is assigned, so that other nodes can reply to its first
    packet.
    """
    if is_ended(task):
        return []
    ready = GOSSIP_HEALTH_HEALTHY if counts_for_service(task) else GOSSIP_HEALTH_STARTING
    return [
        GossipEndpoint(
            network_id=held.network_id,
            task_id=task.id,
            service_id=task.service_id,
            address=held.address.partition("/")[0],
            health=ready,
            vxlan_address=data_address,
            name=task.name,
            tunnel_key=tunnel_key,
        )
        for held in task.addresses
    ]


def found_at_start(network: OverlayNetwork) -> Iterable[GossipEndpoint]:
    """Yield the peers that a previous daemon installed for a network."""
    for address, vxlan_address in network.peers.items():
        yield GossipEndpoint(
            network_id=network.network_id,
            task_id=f"found {address}",
            address=address,
            vxlan_address=vxlan_address,
            tunnel_key=network.keys.get(vxlan_address, b""),
        )


class Whereabouts:
    """The location of each overlay address, updated incrementally."""

    def __init__(self) -> None:
        self.networks: Mapping[str, Mapping[str, GossipEndpoint]] = {}
        """Endpoints by network id and address. Changed mappings are replaced, never mutated."""
        self._heard: Mapping[Key, GossipEndpoint] = {}
        self._told: dict[Place, list[GossipEndpoint]] = {}
        """The announcements of each address. There are several only while it is being
        reassigned.
        """
        self._ends: Counter[End] = Counter()
        """The tunnel endpoints of those announcements."""
        self._kept: dict[Place, GossipEndpoint] = {}

    @property
    def ends(self) -> list[End]:
        """The nodes that host addresses, with currently announced ones last."""
        return [*dict.fromkeys(map(_end, self._kept.values())), *self._ends]

    @property
    def keys(self) -> dict[str, bytes]:
        """Public keys by data address. If two nodes have the same address, the live one wins."""
        return {end.address: end.key for end in self.ends if end.key}

    def find(self, endpoints: Iterable[GossipEndpoint]) -> None:
        """Add the endpoints that existed when the daemon started."""
        found = {_place(one): one for one in endpoints if _place(one) not in self._told}
        self._kept |= found
        self._show(found)

    def forget_found(self) -> None:
        self._forget([place for place, one in self._kept.items() if not one.owner_id])

    def hear(self, heard: Mapping[Key, GossipEndpoint], dead: Container[str]) -> None:
        """Apply the complete current gossip state. `dead` holds node ids."""
        changed = changed_keys(self._heard, heard)
        gone, come = _with_address(self._heard, changed), _with_address(heard, changed)
        self._heard = heard
        self._ends = self._ends - Counter(map(_end, gone)) + Counter(map(_end, come))
        for one in gone:
            self._told[_place(one)].remove(one)
            if not self._told[_place(one)]:
                del self._told[_place(one)]
                self._kept[_place(one)] = one
        for one in come:
            self._told.setdefault(_place(one), []).append(one)
            self._kept.pop(_place(one), None)
        kept = self._kept.items()
        self._forget([place for place, one in kept if one.owner_id and one.owner_id not in dead])
        self._show(map(_place, (*gone, *come)))

    def _forget(self, places: list[Place]) -> None:
        for place in places:
            del self._kept[place]
        self._show(places)

    def _show(self, places: Iterable[Place]) -> None:
        news: dict[str, dict[str, GossipEndpoint | None]] = {}
        for place in places:
            one = self._told[place][-1] if place in self._told else self._kept.get(place)
            news.setdefault(place[0], {})[place[1]] = one
        shown = {key: patched(self.networks.get(key, {}), news[key].items()) for key in news}
        self.networks = {key: there for key, there in {**self.networks, **shown}.items() if there}


def _with_address(heard: Mapping[Key, GossipEndpoint], keys: Iterable[Key]) -> list[GossipEndpoint]:
    return [heard[key] for key in keys if key in heard and key[0] != MESH and heard[key].address]


def _place(one: GossipEndpoint) -> Place:
    return one.network_id, one.address


def _end(one: GossipEndpoint) -> End:
    return End(one.owner_id, one.vxlan_address, one.tunnel_key)
