"""The local record of one member."""

from swarmpy.core.cluster.suspicion import Suspicion
from swarmpy.gossip.swim.fingerprint import of_member, of_node
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GOSSIP_STATE_DEAD,
    GOSSIP_STATE_LEFT,
    GOSSIP_STATE_SUSPECT,
    GossipMember,
    GossipRumour,
    GossipState,
)

Version = tuple[int, int]
"""(epoch, incarnation)."""


def version_of(member: GossipMember) -> Version:
    return (member.epoch, member.incarnation)


def copy_of(info: GossipMember) -> GossipMember:
    """Return a detached copy: a reference to a submessage keeps its whole packet in memory."""
    copy = GossipMember()
    copy.CopyFrom(info)
    return copy


class Member:
    """One member's state. Mutable for speed: a simulation holds a thousand per node."""

    __slots__ = (
        "certain",
        "digest_hash",
        "info",
        "is_up",
        "recovered_at",
        "since",
        "state",
        "suspicion",
        "tag",
        "version",
    )

    def __init__(self, info: GossipMember, now: float) -> None:
        self.info = info
        """The latest record that the member itself published."""
        self.version: Version = version_of(info)
        """The highest known version. It is newer than `info` if only a suspicion or death carried
        it.
        """
        self.state: GossipState.ValueType = GOSSIP_STATE_ALIVE
        self.is_up = True
        """Alive or suspect."""
        self.since = now
        self.certain = True
        """False for an uncertain death, which is local to this node."""
        self.suspicion: Suspicion | None = None
        self.recovered_at = float("-inf")
        """When the member last recovered from an uncertain death."""
        self.tag = of_node(info.node_id)
        self.digest_hash = of_member(info, GOSSIP_STATE_ALIVE)

    @property
    def in_digest(self) -> bool:
        """Whether the digest includes it: true unless it has left or is certainly dead.

        One node's suspicions therefore do not make digests differ.
        """
        return self.is_up or not self.certain

    def to_update(self, source: str) -> GossipRumour:
        """Return the update to broadcast for its current state. A suspicion is attributed to
        `source`.
        """
        if self.state == GOSSIP_STATE_ALIVE:
            return GossipRumour(state=GOSSIP_STATE_ALIVE, member=self.info)
        epoch, incarnation = self.version
        identity = GossipMember(node_id=self.info.node_id, epoch=epoch, incarnation=incarnation)
        if self.in_digest:
            refused = self.suspicion is not None and self.suspicion.was_refused(source)
            return GossipRumour(
                state=GOSSIP_STATE_SUSPECT, member=identity, source=source, refused=refused
            )
        return GossipRumour(state=self.state, member=identity)

    def to_full_update(self, source: str) -> GossipRumour:
        """Return the update with the full member record, for peers that may not know the member."""
        update = self.to_update(source)
        if update.state != GOSSIP_STATE_LEFT:
            update.member.CopyFrom(self.info)
        if update.state == GOSSIP_STATE_DEAD:
            update.member.epoch, update.member.incarnation = self.version
        return update

    def fingerprint(self) -> int:
        """Return its fingerprint, which differs between alive, dead and left."""
        if self.in_digest:
            return of_member(self.info, GOSSIP_STATE_ALIVE)
        final_state = GOSSIP_STATE_LEFT if self.state == GOSSIP_STATE_LEFT else GOSSIP_STATE_DEAD
        epoch, incarnation = self.version
        identity = GossipMember(node_id=self.info.node_id, epoch=epoch, incarnation=incarnation)
        return of_member(identity, final_state)
