"""The state that the daemon has set for gossip, kept so that it can be replayed to a new
process.
"""

import itertools
from collections import deque
from collections.abc import Iterable, Iterator
from typing import Final

from swarmpy.gossip.pipe import ENTRIES_PER_MESSAGE
from swarmpy.pb.gossip_local_pb2 import (
    GossipChanges,
    GossipClones,
    GossipDescription,
    GossipEndpointKey,
    GossipJoin,
    GossipOrder,
)
from swarmpy.pb.gossip_pb2 import GossipEndpoint, GossipMember
from swarmpy.pb.types_pb2 import GossipKeyRing

JOIN_MAX: Final = 32
"""Limit on the join addresses passed to a process."""
FORGOTTEN_MAX: Final = 256
"""Limit on the removed nodes replayed to a process. Other members have dropped the older ones."""

type Key = tuple[str, str]


class DesiredState:
    """Each setter yields the commands that bring an up-to-date process to the new state."""

    def __init__(self) -> None:
        self.keys = GossipKeyRing()
        self._endpoints: dict[Key, GossipEndpoint] | None = None
        self._description = GossipDescription()
        self._join: dict[str, None] = {}
        self._forgotten: deque[str] = deque(maxlen=FORGOTTEN_MAX)
        self._clones = GossipClones()

    def set_keys(self, ring: GossipKeyRing) -> Iterator[GossipOrder]:
        if ring != self.keys:
            self.keys = GossipKeyRing()
            self.keys.CopyFrom(ring)
            yield GossipOrder(keys=self.keys)

    def describe(self, description: GossipDescription) -> Iterator[GossipOrder]:
        if description != self._description:
            self._description = description
            yield GossipOrder(description=description)

    def join(self, addresses: Iterable[str]) -> Iterator[GossipOrder]:
        """Add join addresses. The newest are tried first and kept longest."""
        fresh = list(dict.fromkeys(addresses))[:JOIN_MAX]
        known = [address for address in self._join if address not in fresh]
        has_new = any(address not in self._join for address in fresh)
        self._join = dict.fromkeys([*fresh, *known][:JOIN_MAX])
        if has_new:
            yield _join(fresh)

    def forget(self, node_id: str) -> Iterator[GossipOrder]:
        if node_id not in self._forgotten:
            self._forgotten.append(node_id)
            yield GossipOrder(forget=node_id)

    def readmit(self, node_id: str) -> Iterator[GossipOrder]:
        if node_id in self._forgotten:
            self._forgotten.remove(node_id)
            yield GossipOrder(readmit=node_id)

    def ignore_clones(self, members: Iterable[GossipMember]) -> Iterator[GossipOrder]:
        clones = GossipClones(members=members)
        if clones != self._clones:
            self._clones = clones
            yield GossipOrder(clones=clones)

    def put_all(self, endpoints: Iterable[GossipEndpoint]) -> Iterator[GossipOrder]:
        before = self._endpoints
        desired = {
            (endpoint.network_id, endpoint.task_id): _without_version(endpoint)
            for endpoint in endpoints
        }
        put = [
            endpoint
            for key, endpoint in desired.items()
            if before is None or before.get(key) != endpoint
        ]
        gone = [key for key in before or () if key not in desired]
        self._endpoints = desired
        if before is None or put or gone:
            yield from _changes(put, gone)

    def replay(self, more_addresses: Iterable[str]) -> Iterator[GossipOrder]:
        """Yield the commands that initialize a new process, which has only the keys."""
        addresses = list(dict.fromkeys([*self._join, *more_addresses]))[:JOIN_MAX]
        if self._description != GossipDescription():
            yield GossipOrder(description=self._description)
        for node_id in self._forgotten:
            yield GossipOrder(forget=node_id)
        if self._clones.members:
            yield GossipOrder(clones=self._clones)
        if addresses:
            yield _join(addresses)
        if self._endpoints is not None:
            yield from _changes(list(self._endpoints.values()), [])


def _without_version(endpoint: GossipEndpoint) -> GossipEndpoint:
    copy = GossipEndpoint()
    copy.CopyFrom(endpoint)
    copy.ClearField("version")
    copy.ClearField("owner_id")
    return copy


def _join(addresses: Iterable[str]) -> GossipOrder:
    members = [GossipMember(address=address) for address in addresses]
    return GossipOrder(join=GossipJoin(members=members))


def _changes(put: list[GossipEndpoint], gone: list[Key]) -> Iterator[GossipOrder]:
    """Yield the changes in batches. The last batch has `whole` set."""
    items: list[GossipEndpoint | Key] = [*gone, *put]
    for start in itertools.count(0, ENTRIES_PER_MESSAGE):
        batch = items[start : start + ENTRIES_PER_MESSAGE]
        changes = GossipChanges(whole=start + ENTRIES_PER_MESSAGE >= len(items))
        for item in batch:
            if isinstance(item, GossipEndpoint):
                changes.put.append(item)
            else:
                changes.gone.append(GossipEndpointKey(network_id=item[0], task_id=item[1]))
        yield GossipOrder(changes=changes)
        if changes.whole:
            return
