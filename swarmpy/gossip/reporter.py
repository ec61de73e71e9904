"""Tracks the changes that the gossip process has not yet reported to the daemon.

Pending changes are coalesced by key, and reports are built only when the pipe has room. A slow
daemon therefore causes no growing queue and misses only intermediate states.
"""

import itertools
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from swarmpy.gossip.pipe import ENTRIES_PER_MESSAGE
from swarmpy.gossip.swim.events import (
    EndpointChanged,
    EndpointHidden,
    EndpointRemoved,
    Event,
    Key,
    MemberChanged,
    MemberDead,
    MemberJoined,
    MemberLeft,
    MemberRecovered,
    MemberSuspected,
)
from swarmpy.gossip.swim.gossip import Gossip
from swarmpy.pb.gossip_local_pb2 import (
    GossipChanges,
    GossipEndpointKey,
    GossipNeighbour,
    GossipPulse,
    GossipReport,
    GossipSighting,
)
from swarmpy.pb.gossip_pb2 import GossipEndpoint

RESYNC_INTERVAL_S: Final = 10.0
"""How often all members are reported again, because no event signals that one was dropped."""


class Reporter:
    """Builds the reports for one state machine."""

    def __init__(self, core: Gossip) -> None:
        self._core = core
        self._members: dict[str, None] = {core.me.node_id: None}
        self._endpoints: dict[Key, GossipEndpoint | None] = {}
        self._reported: set[str] = set()
        self._pulse = GossipPulse()
        self._resynced_at = 0.0

    def record_events(self, events: Iterable[Event]) -> None:
        """Mark the members and endpoints in these events as changed."""
        for event in events:
            match event:
                case MemberJoined(member) | MemberChanged(member) | MemberRecovered(member):
                    self._members[member.node_id] = None
                case MemberSuspected(node_id) | MemberDead(node_id) | MemberLeft(node_id):
                    self._members[node_id] = None
                case EndpointChanged(endpoint):
                    self._endpoints[endpoint.network_id, endpoint.task_id] = endpoint
                case EndpointHidden(key) | EndpointRemoved(key):
                    self._endpoints[key] = None

    def mark_dirty(self, node_id: str) -> None:
        """Mark a member as possibly changed or removed."""
        self._members[node_id] = None

    def reports(
        self, now: float, dropped: Mapping[str, int], sources: Mapping[str, str] | None = None
    ) -> Iterator[GossipReport]:
        """Yield the pending reports. Changes count as reported as soon as they are yielded."""
        if now - self._resynced_at > RESYNC_INTERVAL_S:
            self._resynced_at = now
            if self._reported != {self._core.me.node_id}:  # this node is never dropped
                self._members.update(dict.fromkeys(self._reported))
        has_changes = bool(self._members or self._endpoints)
        while self._members:
            yield GossipReport(sighting=self._member_batch(now))
        while self._endpoints:
            yield GossipReport(changes=self._endpoint_batch())
        pulse = GossipPulse(
            table_hash=self._core.table_hash,
            health=self._core.health,
            malformed=self._core.malformed,
            dropped=dropped,
            sources=sources,
            clone=self._core.clone,
        )
        if has_changes or pulse != self._pulse:
            self._pulse = pulse
            yield GossipReport(pulse=pulse)

    def _member_batch(self, now: float) -> GossipSighting:
        batch = GossipSighting()
        for node_id in _next_keys(self._members):
            del self._members[node_id]
            view = self._core.member(node_id, now)
            if view is not None:
                self._reported.add(node_id)
                batch.members.append(
                    GossipNeighbour(
                        member=view.member,
                        state=view.state,
                        age_s=view.age_s,
                        certain=view.certain,
                    )
                )
            elif node_id in self._reported:
                self._reported.discard(node_id)
                batch.forgotten.append(node_id)
        return batch

    def _endpoint_batch(self) -> GossipChanges:
        changes = GossipChanges()
        for key in _next_keys(self._endpoints):
            endpoint = self._endpoints.pop(key)
            if endpoint is None:
                changes.gone.append(GossipEndpointKey(network_id=key[0], task_id=key[1]))
            else:
                changes.put.append(endpoint)
        return changes


def _next_keys[K](pending: Mapping[K, object]) -> list[K]:
    return list(itertools.islice(pending, ENTRIES_PER_MESSAGE))
