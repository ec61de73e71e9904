"""The daemon's cache of the members and endpoints that the gossip process has reported."""

from __future__ import annotations

import itertools
from dataclasses import dataclass, field

from swarmpy.interfaces import GossipPicture, Neighbour
from swarmpy.pb.gossip_local_pb2 import GossipChanges, GossipPulse, GossipReport, GossipSighting
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_SUSPECT,
    GossipEndpoint,
    GossipMember,
    GossipState,
)

ALIVE = frozenset({GOSSIP_STATE_ALIVE, GOSSIP_STATE_SUSPECT})

NOTHING = GossipPicture({}, {}, 0, 0, 0, {})


@dataclass(frozen=True, slots=True)
class _Sight:
    member: GossipMember
    state: GossipState.ValueType
    since: float
    certain: bool


@dataclass(slots=True)
class Seen:
    """The state reported by one gossip process."""

    _members: dict[str, _Sight] = field(default_factory=dict)
    _endpoints: dict[tuple[str, str], GossipEndpoint] = field(default_factory=dict)
    _shown: dict[tuple[str, str], GossipEndpoint] | None = None
    _pulse: GossipPulse = field(default_factory=GossipPulse)

    def __len__(self) -> int:
        """Return the number of members and endpoints."""
        return len(self._members) + len(self._endpoints)

    def take(self, report: GossipReport, now: float) -> bool:
        """Apply a report. Return False if it is not a state report."""
        match report.WhichOneof("report"):
            case "sighting":
                self._see(report.sighting, now)
            case "changes":
                self._change(report.changes)
            case "pulse":
                self._pulse = report.pulse
            case _:
                return False
        return True

    def _see(self, sighting: GossipSighting, now: float) -> None:
        for one in sighting.members:
            sight = _Sight(one.member, one.state, now - one.age_s, one.certain)
            self._members[one.member.node_id] = sight
        for node_id in sighting.forgotten:
            self._members.pop(node_id, None)

    def _change(self, changes: GossipChanges) -> None:
        self._shown = None
        for endpoint in changes.put:
            self._endpoints[endpoint.network_id, endpoint.task_id] = endpoint
        for key in changes.gone:
            self._endpoints.pop((key.network_id, key.task_id), None)

    def member(self, node_id: str) -> GossipMember | None:
        sight = self._members.get(node_id)
        return None if sight is None else sight.member

    def addresses(self, most: int) -> list[str]:
        """Return the addresses of up to `limit` members that were last reported alive or
        suspect.
        """
        alive = (one.member.address for one in self._members.values() if one.state in ALIVE)
        return list(itertools.islice(alive, most))

    def picture(self, now: float) -> GossipPicture:
        """Return a snapshot, with the members' ages computed at `now`."""
        if self._shown is None:
            self._shown = self._endpoints.copy()
        return GossipPicture(
            members={
                node_id: Neighbour(one.member, one.state, max(0.0, now - one.since), one.certain)
                for node_id, one in sorted(self._members.items())
            },
            endpoints=self._shown,
            table_hash=self._pulse.table_hash,
            health=self._pulse.health,
            malformed=self._pulse.malformed,
            dropped=dict(self._pulse.dropped),
        )
