"""The state shared by all components of the state machine, and its outgoing message types."""

from collections.abc import MutableSequence
from dataclasses import dataclass
from typing import Any, Final, Protocol

from swarmpy.core.cluster.gossip_profile import Profile
from swarmpy.gossip.swim.broadcasts import BroadcastQueue
from swarmpy.gossip.swim.events import Event
from swarmpy.gossip.swim.local_health import LocalHealth
from swarmpy.pb.gossip_pb2 import (
    GossipEndpoint,
    GossipFrame,
    GossipMember,
    GossipPacket,
    GossipRumour,
)


class Rng(Protocol):
    """The subset of `random.Random` that gossip uses. It is injected so that a seed
    replays a run.
    """

    def random(self) -> float:
        """Return a number in [0, 1)."""

    def shuffle(self, x: MutableSequence[Any], /) -> None:
        """Shuffle `x` in place."""


@dataclass(slots=True)
class Datagram:
    """A packet to send over UDP. It may be lost."""

    address: Final[str]
    packet: Final[GossipPacket]


@dataclass(frozen=True, slots=True)
class StreamRequest:
    """A frame to send on a new stream.

    Pass each response to `Gossip.receive_stream` and send the frames that it returns on the same
    stream, until the exchange ends or times out. Failures need not be reported.
    """

    address: str
    frame: GossipFrame


@dataclass(slots=True)
class Outbox:
    """The messages to send now, in order."""

    datagrams: Final[tuple[Datagram, ...]]
    streams: Final[tuple[StreamRequest, ...]]


OVERHEAD_BYTES = 29 + 28
"""Per-packet overhead: encryption, and the UDP and IP headers."""
PACKET_BYTES = 1400 - OVERHEAD_BYTES
"""The largest payload. It fits every common MTU, including those of tunnels."""


class SwimContext:
    """The profile, RNG, broadcast queues and output buffers that all components share."""

    def __init__(self, me: GossipMember, profile: Profile, rng: Rng, now: float) -> None:
        self.me = me
        """Replaced on each change and never mutated, because outgoing messages refer to it."""
        self.profile = profile
        self.rng = rng
        self.health = LocalHealth(profile.health_max)
        self.events: list[Event] = []
        self.datagrams: list[Datagram] = []
        self.streams: list[StreamRequest] = []
        capacity, threshold, retransmits = (
            profile.broadcast_queue_size,
            profile.burst_threshold,
            profile.burst_retransmits,
        )
        self.member_broadcasts: BroadcastQueue[GossipRumour] = BroadcastQueue(
            capacity, threshold, retransmits
        )
        self.endpoint_broadcasts: BroadcastQueue[GossipEndpoint] = BroadcastQueue(
            capacity, threshold, retransmits
        )
        self.changed_at = now
        """When the tables last changed or were found to differ from a peer's."""
        self.malformed = 0

    def is_busy(self, now: float) -> bool:
        """Return whether the state changed recently, in which case digests are sent more often."""
        return now - self.changed_at < self.profile.busy_s

    def has_broadcasts(self) -> bool:
        """Return whether any broadcast is queued."""
        return bool(self.member_broadcasts.queued or self.endpoint_broadcasts.queued)

    def piggyback(self, packet: GossipPacket, alive: int) -> bool:
        """Piggyback queued broadcasts on a packet, and return whether any were added.

        Half of the space is reserved for endpoints, which member updates would starve in a large
        swarm.
        """
        if not self.has_broadcasts():
            return False
        space = PACKET_BYTES - packet.ByteSize()
        limit = self.profile.retransmit_limit(alive)
        for_members = space // 2 if len(self.endpoint_broadcasts) else space
        updates, used = self.member_broadcasts.take(for_members, limit)
        if updates:
            packet.rumours.extend(updates)
        endpoints, _ = self.endpoint_broadcasts.take(space - used, limit)
        if endpoints:
            packet.endpoints.extend(endpoints)
        return bool(updates or endpoints)

    def send(self, address: str, packet: GossipPacket) -> None:
        """Send a datagram."""
        self.datagrams.append(Datagram(address, packet))

    def open_stream(self, address: str, frame: GossipFrame) -> None:
        """Send a request on a stream."""
        self.streams.append(StreamRequest(address, frame))
