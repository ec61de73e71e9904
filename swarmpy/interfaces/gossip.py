"""The interface between a node's daemon and its gossip process."""

from collections.abc import AsyncGenerator, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from swarmpy.pb.gossip_pb2 import GossipEndpoint, GossipMember, GossipState
from swarmpy.pb.types_pb2 import GossipKeyRing


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """The state of one member, according to gossip."""

    member: GossipMember
    state: GossipState.ValueType
    age_s: float
    """How long the member has been in this state."""
    certain: bool
    """False if the member is presumed dead, but only routing may act on that."""


@dataclass(frozen=True, slots=True)
class GossipSnapshot:
    """The complete gossip state at one moment."""

    members: Mapping[str, MemberStatus]
    """By node id, including this node. Empty until gossip is running."""
    endpoints: Mapping[tuple[str, str], GossipEndpoint]
    """The endpoints of alive and suspect members, by (network id, task id). Read-only."""
    table_hash: int
    """Equal on nodes that have the same endpoints, including hidden ones."""
    health: int
    """Lifeguard local health score: 0 if this node keeps up, higher if it is running late."""
    malformed: int
    """The number of packets and entries that were authenticated but invalid."""
    dropped: Mapping[str, int]
    """The number of dropped packets by reason: "foreign", "replayed", "rate", ..."""
    sources: Mapping[str, str] = field(default_factory=dict)
    """By node id: where its authenticated packets come from, if NAT or routing changes that."""
    clone: GossipMember | None = None
    """The last record that another host has published with this node's id."""


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """Round-trip times to a node; None if it did not respond in time."""

    datagram_s: float | None
    stream_s: float | None


class GossipMembership(Protocol):
    """A node's gossip membership, which works without managers.

    The effects of the synchronous calls are stored, and replayed whenever gossip restarts.
    """

    @property
    def picture(self) -> GossipSnapshot: ...

    @property
    def keys(self) -> GossipKeyRing:
        """The key ring last passed to `set_keys`. Read-only."""

    def watch(self) -> AsyncGenerator[GossipSnapshot]:
        """Yield the current snapshot, then one after each change, at most ten times a second.

        A slow consumer skips snapshots but always receives the latest.
        """

    def put_all(self, endpoints: Iterable[GossipEndpoint]) -> None:
        """Replace all endpoints of this node. Their owner and version are filled in."""

    def describe(self, *, api_address: str, term: int, leader_id: str) -> None:
        """Announce the known leader and term, and this node's API address if it is a manager."""

    def set_keys(self, ring: GossipKeyRing) -> None:
        """Encrypt and decrypt packets with these keys, and announce which one is primary.

        Nothing is sent without keys.
        """

    def join(self, addresses: Iterable[str]) -> None:
        """Join through these addresses (host:port), which may include this node's own."""

    def forget(self, node_id: str) -> None:
        """Permanently drop a node that was removed from the swarm, and its endpoints."""

    async def leave(self) -> None:
        """Announce that this node is leaving. Gives up after two seconds."""

    async def probe(self, node_id: str) -> ProbeResult:
        """Ping a member by datagram and by stream. Takes at most three seconds.

        Raises:
            NotFound: gossip has no such member.
            Unavailable: gossip is not running on this node.
        """
