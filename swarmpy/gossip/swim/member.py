"""What one node believes of one member.

Numbers that stand for what is known: equal on every node for equal content.

Tables are compared by the XOR of 64-bit fingerprints, their entries by the lower 32 bits. Two
entries share those once in 4e9: the lists then miss a difference, which owners' sums find.
"""

from __future__ import annotations

from functools import lru_cache
from hashlib import blake2b

from swarmpy.core.cluster.suspicion import Suspicion
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_DEAD,
    GOSSIP_STATE_LEFT,
    GOSSIP_STATE_SUSPECT,
    GossipEndpoint,
    GossipMember,
    GossipRumour,
    GossipState,
)

SHORT = 0xFFFFFFFF


@lru_cache(maxsize=1 << 14)
def of_node(node_id: str) -> int:
    """Return 32 bits for a node id."""
    return int.from_bytes(blake2b(node_id.encode(), digest_size=4).digest(), "little")


def of_member(member: GossipMember, state: GossipState.ValueType) -> int:
    """Return 64 bits for what a member said of itself last, and for its end."""
    return _of_statement(member.node_id, member.epoch, member.incarnation, state)


@lru_cache(maxsize=1 << 14)
def _of_statement(node_id: str, epoch: int, incarnation: int, state: int) -> int:
    text = f"{node_id} {epoch} {incarnation} {state}"
    return int.from_bytes(blake2b(text.encode(), digest_size=8).digest(), "little")


def of_endpoint(endpoint: GossipEndpoint) -> int:
    """Return 64 bits for the whole content of an endpoint."""
    content = endpoint.SerializeToString(deterministic=True)
    return int.from_bytes(blake2b(content, digest_size=8).digest(), "little")


Version = tuple[int, int]
"""(epoch, incarnation)."""


def version_of(member: GossipMember) -> Version:
    return (member.epoch, member.incarnation)


def copy_of(said: GossipMember) -> GossipMember:
    """Return a message of its own: parts of a packet keep the whole packet in memory."""
    copy = GossipMember()
    copy.CopyFrom(said)
    return copy


class Member:
    """Mutable: a thousand nodes keep a thousand each when they are simulated."""

    __slots__ = (
        "certain",
        "found_back_at",
        "is_up",
        "print",
        "said",
        "since",
        "state",
        "suspicion",
        "tag",
        "version",
    )

    def __init__(self, said: GossipMember, now: float) -> None:
        self.said = said
        """What it said of itself last."""
        self.version: Version = version_of(said)
        """Of the newest that is known of it; newer than `said` when others told of its end."""
        self.state: GossipState.ValueType = GOSSIP_STATE_ALIVE
        self.is_up = True
        """Alive or suspect."""
        self.since = now
        self.certain = True
        """False for a death that is believed here alone."""
        self.suspicion: Suspicion | None = None
        self.found_back_at = float("-inf")
        """When it spoke to us although it was uncertainly dead."""
        self.tag = of_node(said.node_id)
        self.print = of_member(said, GOSSIP_STATE_ALIVE)

    @property
    def counts(self) -> bool:
        """Whether the digest counts it: everybody but the certainly dead and the gone.

        Doubts of one node are no difference between tables.
        """
        return self.is_up or not self.certain

    def rumour(self, source: str) -> GossipRumour:
        """Return what is told of it now; doubts are `source`'s."""
        if self.state == GOSSIP_STATE_ALIVE:
            return GossipRumour(state=GOSSIP_STATE_ALIVE, member=self.said)
        epoch, incarnation = self.version
        who = GossipMember(node_id=self.said.node_id, epoch=epoch, incarnation=incarnation)
        if self.counts:
            refused = self.suspicion is not None and self.suspicion.was_refused(source)
            return GossipRumour(
                state=GOSSIP_STATE_SUSPECT, member=who, source=source, refused=refused
            )
        return GossipRumour(state=self.state, member=who)

    def record(self, source: str) -> GossipRumour:
        """Return the same with all it said of itself, for who may never have heard of it."""
        rumour = self.rumour(source)
        if rumour.state != GOSSIP_STATE_LEFT:
            rumour.member.CopyFrom(self.said)
        if rumour.state == GOSSIP_STATE_DEAD:
            rumour.member.epoch, rumour.member.incarnation = self.version
        return rumour

    def fingerprint(self) -> int:
        """Return what stands for it in lists: other numbers for other ends."""
        if self.counts:
            return of_member(self.said, GOSSIP_STATE_ALIVE)
        ending = GOSSIP_STATE_LEFT if self.state == GOSSIP_STATE_LEFT else GOSSIP_STATE_DEAD
        epoch, incarnation = self.version
        who = GossipMember(node_id=self.said.node_id, epoch=epoch, incarnation=incarnation)
        return of_member(who, ending)
