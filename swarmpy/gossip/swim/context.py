"""What all parts of one node's gossip share: settings, chance, and the trays for what goes out.

What gossip wants sent: datagrams, and requests that open a stream.

Where gossip's choices come from: outside, so that a seed replays them.
"""

from __future__ import annotations

from collections.abc import MutableSequence
from dataclasses import dataclass
from typing import Any, Protocol

from swarmpy.core.cluster.gossip_profile import Profile
from swarmpy.gossip.swim.broadcasts import Rumours
from swarmpy.gossip.swim.events import Event
from swarmpy.gossip.swim.local_health import Health
from swarmpy.pb.gossip_pb2 import (
    GossipEndpoint,
    GossipFrame,
    GossipMember,
    GossipPacket,
    GossipRumour,
)


class Chance(Protocol):
    """Part of `random.Random`."""

    def random(self) -> float:
        """Return a number in [0, 1)."""

    def shuffle(self, x: MutableSequence[Any], /) -> None:
        """Put `x` into a random order, in place."""


@dataclass(frozen=True, slots=True)
class Datagram:
    """One packet to one address; may be lost."""

    address: str
    packet: GossipPacket


@dataclass(frozen=True, slots=True)
class StreamRequest:
    """One frame to be sent on a stream to an address.

    Every frame that comes back on it goes to `Gossip.receive_stream`, and what that returns
    back on the stream, until either side has nothing more to say or some seconds passed.
    That the stream fails needs no telling.
    """

    address: str
    frame: GossipFrame


@dataclass(frozen=True, slots=True)
class Outbox:
    """All that is to be sent now, in order."""

    datagrams: tuple[Datagram, ...]
    streams: tuple[StreamRequest, ...]


OVERHEAD_BYTES = 29 + 28
"""Of a packet: what seals it, and the headers of UDP and IP."""
PACKET_BYTES = 1400 - OVERHEAD_BYTES
"""What a packet may have; so it fits into every common MTU, tunnels included."""


class Desk:
    """Parts tell each other nothing but through here and through the tables."""

    def __init__(self, me: GossipMember, profile: Profile, chance: Chance, now: float) -> None:
        self.me = me
        """Replaced when it changes, never changed: it travels."""
        self.profile = profile
        self.chance = chance
        self.health = Health(profile.health_max)
        self.events: list[Event] = []
        self.datagrams: list[Datagram] = []
        self.streams: list[StreamRequest] = []
        most, lone, crowd = profile.rumours_waiting, profile.lone_rumours, profile.crowd_sends
        self.rumours: Rumours[GossipRumour] = Rumours(most, lone, crowd)
        self.endpoints: Rumours[GossipEndpoint] = Rumours(most, lone, crowd)
        self.changed_at = now
        """When anything in the tables changed last, or was found to differ."""
        self.malformed = 0

    def is_busy(self, now: float) -> bool:
        """Whether something changes, so that digests are worth more."""
        return now - self.changed_at < self.profile.busy_s

    def has_news(self) -> bool:
        """Whether any rumour waits."""
        return len(self.rumours) > 0 or len(self.endpoints) > 0

    def fill(self, packet: GossipPacket, alive: int) -> bool:
        """Put rumours into what is free of a packet; return whether there were any.

        Endpoints are left half of it: members alone would keep them waiting in a big swarm.
        """
        if not self.has_news():
            return False
        space = PACKET_BYTES - packet.ByteSize()
        sends = self.profile.sends(alive)
        for_members = space // 2 if len(self.endpoints) else space
        rumours, used = self.rumours.take(for_members, sends)
        if rumours:
            packet.rumours.extend(rumours)
        endpoints, _ = self.endpoints.take(space - used, sends)
        if endpoints:
            packet.endpoints.extend(endpoints)
        return bool(rumours or endpoints)

    def send(self, address: str, packet: GossipPacket) -> None:
        """Send a datagram."""
        self.datagrams.append(Datagram(address, packet))

    def open_stream(self, address: str, frame: GossipFrame) -> None:
        """Send a request on a stream."""
        self.streams.append(StreamRequest(address, frame))
