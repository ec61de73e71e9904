"""The local node's endpoints, which are the only ones that it may write."""

from swarmpy.gossip.swim import validate
from swarmpy.gossip.swim.context import SwimContext
from swarmpy.gossip.swim.events import Key
from swarmpy.gossip.swim.table import EndpointTable, key_of, tombstone, versioned
from swarmpy.pb.gossip_pb2 import GossipEndpoint


class LocalEndpoints:
    """The endpoints published in the current epoch, and their sequence counter."""

    def __init__(self, ctx: SwimContext, table: EndpointTable) -> None:
        self._ctx = ctx
        self._table = table
        self._published: dict[Key, GossipEndpoint] = {}
        self._epoch = ctx.me.epoch
        self._sequence = 0
        self._is_settled = False

    def put(self, endpoint: GossipEndpoint, now: float) -> None:
        """Write an endpoint, unless its content is unchanged."""
        key = key_of(endpoint)
        desired = versioned(endpoint, self._ctx.me.node_id, 0, 0)
        desired.removed = False
        assert validate.is_endpoint(versioned(desired, desired.owner_id, 1, 1))
        if self._published.get(key) == desired:
            return
        self._published[key] = desired
        self._write(desired, now)

    def remove(self, key: Key, now: float) -> None:
        """Write a tombstone if this node owns a live entry with this key."""
        self._published.pop(key, None)
        known = self._table.get(key)
        me = self._ctx.me.node_id
        if known is not None and not known.removed and known.owner_id == me:
            self._write(tombstone(key, me), now)

    def settle(self, now: float) -> None:
        """Write tombstones for endpoints of earlier epochs that have not been published again."""
        self._is_settled = True
        for endpoint in self._table.of_owner(self._ctx.me.node_id):
            if not endpoint.removed and key_of(endpoint) not in self._published:
                self.remove(key_of(endpoint), now)

    def leave(self, now: float) -> None:
        """Write tombstones for all of this node's endpoints."""
        self._published.clear()
        self.settle(now)

    def refute(self, received: GossipEndpoint, now: float) -> None:
        """Overwrite an entry that a peer sent in this node's name with a higher version.

        This removes entries left over from an earlier epoch or an expired tombstone.
        """
        key = key_of(received)
        version = (received.version.epoch, received.version.sequence)
        if version[0] > self._epoch:
            self._begin_epoch(version[0] + 1, now)
        elif version[0] == self._epoch:
            self._sequence = max(self._sequence, version[1])
        if key in self._published:
            self._write(self._published[key], now)
        elif self._is_settled and not received.removed:
            self._write(tombstone(key, received.owner_id), now)

    def follow_epoch(self, now: float) -> None:
        """Republish all endpoints if this node's epoch was raised to refute a higher one."""
        if self._ctx.me.epoch > self._epoch:
            self._begin_epoch(self._ctx.me.epoch, now)

    def _begin_epoch(self, epoch: int, now: float) -> None:
        self._epoch, self._sequence = epoch, 0
        for endpoint in list(self._published.values()):
            self._write(endpoint, now)

    def _write(self, endpoint: GossipEndpoint, now: float) -> None:
        self._sequence += 1
        written = versioned(endpoint, self._ctx.me.node_id, self._epoch, self._sequence)
        if self._table.merge(written, now):
            self._ctx.endpoint_broadcasts.add(key_of(written), written)
