"""The state shared by all components of the state machine, and its outgoing message types."""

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
    """The subset of `random.Random` that gossip uses. It is injected so that a seed
    replays a run.
    """

    def random(self) -> float:
        """Return a number in [0, 1)."""

    def shuffle(self, x: MutableSequence[Any], /) -> None:
        """Shuffle `x` in place."""


@dataclass(frozen=True, slots=True)
class Datagram:
    """A packet to send over UDP. It may be lost."""

    address: str
    packet: GossipPacket


@dataclass(frozen=True, slots=True)
class StreamRequest:
    """A frame to send on a new stream.

    Pass each response to `Gossip.receive_stream` and send the frames that it returns on the same
    stream, until the exchange ends or times out. Failures need not be reported.
    """

    address: str
    frame: GossipFrame


@dataclass(frozen=True, slots=True)
class Outbox:
    """The messages to send now, in order."""

    datagrams: tuple[Datagram, ...]
    streams: tuple[StreamRequest, ...]


OVERHEAD_BYTES = 29 + 28
"""Per-packet overhead: encryption, and the UDP and IP headers."""
PACKET_BYTES = 1400 - OVERHEAD_BYTES
"""The largest payload. It fits every common MTU, including those of tunnels."""


class Desk:
    """The profile, RNG, broadcast queues and output buffers that all components share."""

    def __init__(self, me: GossipMember, profile: Profile, chance: Chance, now: float) -> None:
        self.me = me
        """Replaced on each change and never mutated, because outgoing messages refer to it."""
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
        """When the tables last changed or were found to differ from a peer's."""
        self.malformed = 0

    def is_busy(self, now: float) -> bool:
        """Return whether the state changed recently, in which case digests are sent more often."""
        return now - self.changed_at < self.profile.busy_s

    def has_news(self) -> bool:
        """Return whether any broadcast is queued."""
        return len(self.rumours) > 0 or len(self.endpoints) > 0

    def fill(self, packet: GossipPacket, alive: int) -> bool:
        """Piggyback queued broadcasts on a packet, and return whether any were added.

        Half of the space is reserved for endpoints, which member updates would starve in a large
        swarm.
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
