"""Fake gossip without packets: each node's updates are visible to the others immediately."""

import asyncio
import hashlib
from collections.abc import AsyncGenerator, Iterable, Mapping
from dataclasses import dataclass, field

from swarmpy.errors import NotFound
from swarmpy.gossip.swim.membership import next_incarnation
from swarmpy.interfaces import Clock, GossipSnapshot, MemberStatus, ProbeResult
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_DEAD,
    GOSSIP_STATE_LEFT,
    GOSSIP_STATE_SUSPECT,
    GossipEndpoint,
    GossipMember,
    GossipState,
    GossipVersion,
)
from swarmpy.pb.types_pb2 import GossipKeyRing

PICTURE_EVERY_S = 0.1


@dataclass(slots=True)
class _State:
    member: GossipMember
    state: GossipState.ValueType
    since: float
    certain: bool = True
    endpoints: dict[tuple[str, str], GossipEndpoint] = field(default_factory=dict)
    sequence: int = 0


class FakeGossip:
    """Shared gossip state of one cluster. Tests set which nodes fail, and how certainly."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.states: dict[str, _State] = {}
        self.changed = asyncio.Event()

    def set_state(
        self, node_id: str, state: GossipState.ValueType, *, certain: bool = True
    ) -> None:
        """Set a node's membership state as seen by all nodes."""
        node_state = self.states[node_id]
        if node_state.state != state:
            node_state.since = self.clock.monotonic()
        node_state.state, node_state.certain = state, certain
        self.wake()

    def kill(self, node_id: str, *, certain: bool = True) -> None:
        self.set_state(node_id, GOSSIP_STATE_DEAD, certain=certain)

    def revive(self, node_id: str) -> None:
        self.set_state(node_id, GOSSIP_STATE_ALIVE)

    def wake(self) -> None:
        """Notify all watchers of a change."""
        self.changed.set()
        self.changed = asyncio.Event()

    def visible(self) -> Mapping[tuple[str, str], GossipEndpoint]:
        return {
            key: endpoint
            for node_state in self.states.values()
            if node_state.state in {GOSSIP_STATE_ALIVE, GOSSIP_STATE_SUSPECT}
            for key, endpoint in node_state.endpoints.items()
        }

    def members(self) -> Mapping[str, MemberStatus]:
        now = self.clock.monotonic()
        return {
            node_id: MemberStatus(
                node_state.member, node_state.state, now - node_state.since, node_state.certain
            )
            for node_id, node_state in sorted(self.states.items())
        }

    def table_hash(self) -> int:
        texts = sorted(
            endpoint.SerializeToString(deterministic=True)
            for node_state in self.states.values()
            for endpoint in node_state.endpoints.values()
        )
        return int.from_bytes(hashlib.sha256(b"".join(texts)).digest()[:8])


class FakeNeighbours:
    """Implements `interfaces.GossipMembership` for one node, visible once it has keys."""

    def __init__(self, gossip: FakeGossip, node_id: str, address: str, epoch: int = 1) -> None:
        self.gossip = gossip
        self.keys = GossipKeyRing()
        self.joined: list[str] = []
        self._member = GossipMember(node_id=node_id, address=address, epoch=epoch)
        self._endpoints: list[GossipEndpoint] = []

    @property
    def picture(self) -> GossipSnapshot:
        if not self.keys.keys:
            return GossipSnapshot({}, {}, 0, 0, 0, {})
        gossip = self.gossip
        return GossipSnapshot(gossip.members(), gossip.visible(), gossip.table_hash(), 0, 0, {})

    async def watch(self) -> AsyncGenerator[GossipSnapshot]:
        while True:
            changed = self.gossip.changed
            yield self.picture
            await self.gossip.clock.sleep(PICTURE_EVERY_S)
            await changed.wait()

    def put_all(self, endpoints: Iterable[GossipEndpoint]) -> None:
        self._endpoints = [_copy(endpoint) for endpoint in endpoints]
        self._publish()

    def describe(self, *, api_address: str, term: int, leader_id: str) -> None:
        updated = next_incarnation(
            self._member, api_address=api_address, term=term, leader_id=leader_id
        )
        if updated is not None:
            self._member = updated
            self._publish()

    def set_keys(self, ring: GossipKeyRing) -> None:
        self.keys = ring
        self._member = next_incarnation(self._member, key_id=ring.primary_id) or self._member
        self._publish()

    def join(self, addresses: Iterable[str]) -> None:
        self.joined.extend(addresses)

    def forget(self, node_id: str) -> None:
        self.gossip.states.pop(node_id, None)
        self.gossip.wake()

    async def leave(self) -> None:
        if self._member.node_id in self.gossip.states:
            self.gossip.set_state(self._member.node_id, GOSSIP_STATE_LEFT)

    async def probe(self, node_id: str) -> ProbeResult:
        node_state = self.gossip.states.get(node_id)
        if node_state is None:
            raise NotFound(f"node {node_id} is not a gossip member")
        is_alive = node_state.state == GOSSIP_STATE_ALIVE
        return ProbeResult(0.001, 0.002) if is_alive else ProbeResult(None, None)

    def _publish(self) -> None:
        """Publish this node's member record and endpoints to the shared state."""
        if not self.keys.keys:
            return
        now = self.gossip.clock.monotonic()
        node_state = self.gossip.states.setdefault(
            self._member.node_id, _State(self._member, GOSSIP_STATE_ALIVE, now)
        )
        node_state.member = self._member
        wanted = {(each.network_id, each.task_id): each for each in self._endpoints}
        for key in [key for key in node_state.endpoints if key not in wanted]:
            del node_state.endpoints[key]
        for key, endpoint in wanted.items():
            self._put(node_state, key, endpoint)
        self.gossip.wake()

    def _put(self, node_state: _State, key: tuple[str, str], endpoint: GossipEndpoint) -> None:
        current = node_state.endpoints.get(key)
        current_content = _copy(current) if current is not None else None
        if current_content is not None:
            current_content.ClearField("version")
        updated = _copy(endpoint)
        updated.ClearField("version")
        updated.owner_id = self._member.node_id
        if updated != current_content:
            node_state.sequence += 1
            updated.version.CopyFrom(
                GossipVersion(epoch=self._member.epoch, sequence=node_state.sequence)
            )
            node_state.endpoints[key] = updated


def _copy(endpoint: GossipEndpoint) -> GossipEndpoint:
    copy = GossipEndpoint()
    copy.CopyFrom(endpoint)
    return copy
