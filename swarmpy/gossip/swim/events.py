"""The events that the state machine emits, in order.

Events are only notifications. The current state is in `Gossip.members()` and `Gossip.endpoints()`.
"""

from dataclasses import dataclass

from swarmpy.pb.gossip_pb2 import GossipEndpoint, GossipMember

type Key = tuple[str, str]
"""(network id, task id) of an endpoint."""


@dataclass(frozen=True, slots=True)
class MemberJoined:
    """A member was seen for the first time."""

    member: GossipMember


@dataclass(frozen=True, slots=True)
class MemberChanged:
    """A live member changed its address, term, leader or epoch."""

    member: GossipMember


@dataclass(frozen=True, slots=True)
class MemberSuspected:
    """A member failed a probe. Its endpoints stay visible."""

    node_id: str
    source_id: str


@dataclass(frozen=True, slots=True)
class MemberDead:
    """A member was declared dead, and its endpoints are hidden.

    The event is emitted a second time if an uncertain death becomes certain.
    """

    node_id: str
    certain: bool
    """False if the suspicion was not confirmed, or so many members failed at once that the problem
    may be local. An uncertain death should affect only routing.
    """


@dataclass(frozen=True, slots=True)
class MemberLeft:
    """A member left gracefully."""

    node_id: str


@dataclass(frozen=True, slots=True)
class MemberRecovered:
    """A member that was suspect, dead or left is alive again."""

    member: GossipMember


@dataclass(frozen=True, slots=True)
class EndpointChanged:
    """An endpoint was added, changed or made visible again."""

    endpoint: GossipEndpoint


@dataclass(frozen=True, slots=True)
class EndpointHidden:
    """An endpoint's owner is down. The endpoint is shown again when the owner returns."""

    key: Key


@dataclass(frozen=True, slots=True)
class EndpointRemoved:
    """An endpoint was removed by its owner, or its owner was dropped."""

    key: Key


type Event = (
    MemberJoined
    | MemberChanged
    | MemberSuspected
    | MemberDead
    | MemberLeft
    | MemberRecovered
    | EndpointChanged
    | EndpointHidden
    | EndpointRemoved
)
