"""The daemon's cache of the members and endpoints that the gossip process has reported."""

import itertools
from dataclasses import dataclass, field

from swarmpy.interfaces import GossipSnapshot, MemberStatus
from swarmpy.pb.gossip_local_pb2 import GossipChanges, GossipPulse, GossipReport, GossipSighting
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_SUSPECT,
    GossipEndpoint,
    GossipMember,
    GossipState,
)

ALIVE = frozenset({GOSSIP_STATE_ALIVE, GOSSIP_STATE_SUSPECT})

EMPTY_SNAPSHOT = GossipSnapshot({}, {}, 0, 0, 0, {})


@dataclass(frozen=True, slots=True)
class _CachedMember:
    member: GossipMember
    state: GossipState.ValueType
    since: float
    certain: bool


@dataclass(slots=True)
class MembershipCache:
    """The state reported by one gossip process."""

    _members: dict[str, _CachedMember] = field(default_factory=dict)
    _endpoints: dict[tuple[str, str], GossipEndpoint] = field(default_factory=dict)
    _endpoint_snapshot: dict[tuple[str, str], GossipEndpoint] | None = None
    _pulse: GossipPulse = field(default_factory=GossipPulse)

    def __len__(self) -> int:
        """Return the number of members and endpoints."""
        return len(self._members) + len(self._endpoints)

    def apply(self, report: GossipReport, now: float) -> bool:
        """Apply a report. Return False if it is not a state report."""
        match report.WhichOneof("report"):
            case "sighting":
                self._apply_members(report.sighting, now)
            case "changes":
                self._apply_endpoints(report.changes)
            case "pulse":
                self._pulse = report.pulse
            case _:
                return False
        return True

    def _apply_members(self, batch: GossipSighting, now: float) -> None:
        for entry in batch.members:
            cached = _CachedMember(entry.member, entry.state, now - entry.age_s, entry.certain)
            self._members[entry.member.node_id] = cached
        for node_id in batch.forgotten:
            self._members.pop(node_id, None)

    def _apply_endpoints(self, changes: GossipChanges) -> None:
        self._endpoint_snapshot = None
        for endpoint in changes.put:
            self._endpoints[endpoint.network_id, endpoint.task_id] = endpoint
        for key in changes.gone:
            self._endpoints.pop((key.network_id, key.task_id), None)

    def member(self, node_id: str) -> GossipMember | None:
        cached = self._members.get(node_id)
        return None if cached is None else cached.member

    def addresses(self, limit: int) -> list[str]:
        """Return the addresses of up to `limit` members that were last reported alive or
        suspect.
        """
        alive = (entry.member.address for entry in self._members.values() if entry.state in ALIVE)
        return list(itertools.islice(alive, limit))

    def snapshot(self, now: float) -> GossipSnapshot:
        """Return a snapshot, with the members' ages computed at `now`."""
        if self._endpoint_snapshot is None:
            self._endpoint_snapshot = self._endpoints.copy()
        return GossipSnapshot(
            members={
                node_id: MemberStatus(
                    entry.member, entry.state, max(0.0, now - entry.since), entry.certain
                )
                for node_id, entry in sorted(self._members.items())
            },
            endpoints=self._endpoint_snapshot,
            table_hash=self._pulse.table_hash,
            health=self._pulse.health,
            malformed=self._pulse.malformed,
            dropped=dict(self._pulse.dropped),
            sources=dict(self._pulse.sources),
            clone=self._pulse.clone if self._pulse.HasField("clone") else None,
        )
