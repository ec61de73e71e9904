"""A scriptable fake of the SWIM state machine that records its input."""

from collections.abc import Callable, Iterable, Iterator

from swarmpy.gossip.swim.context import Datagram, Outbox, StreamRequest
from swarmpy.gossip.swim.events import Event
from swarmpy.gossip.swim.gossip import Gossip, MemberView
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_ALIVE,
    GossipAck,
    GossipEndpoint,
    GossipFrame,
    GossipMember,
    GossipPacket,
)

NEVER = 1e12


class FakeCore(Gossip):
    """Acks pings. The test controls all other behavior."""

    def __init__(self, node_id: str, address: str) -> None:
        self.info = GossipMember(node_id=node_id, address=address, epoch=1)
        self.packets: list[GossipPacket] = []
        self.frames: list[GossipFrame] = []
        self.refusals: list[GossipFrame] = []
        self.ticks: list[float] = []
        self.wakes_at = NEVER
        self.datagrams: list[Datagram] = []
        self.requests: list[StreamRequest] = []
        self.pending_events: list[Event] = []
        self.addresses: dict[str, str] = {}
        self.views: dict[str, MemberView] = {}
        self.respond: Callable[[GossipFrame], Iterator[GossipFrame]] = lambda _frame: iter(())

    def join(self, members: Iterable[GossipMember], now: float, *, sync: bool = True) -> None:
        self.addresses |= {member.node_id: member.address for member in members}

    def receive(self, packet: GossipPacket, now: float) -> None:
        self.packets.append(packet)
        if packet.HasField("ping"):
            ack = GossipPacket(ack=GossipAck(number=packet.ping.number))
            self.datagrams.append(Datagram(self.addresses[packet.sender_id], ack))

    def receive_stream(self, frame: GossipFrame, now: float) -> Iterator[GossipFrame]:
        self.frames.append(frame)
        if frame.HasField("ping"):
            return iter([GossipFrame(ack=GossipAck(number=frame.ping.number))])
        return self.respond(frame)

    def refused(self, frame: GossipFrame, now: float) -> None:
        self.refusals.append(frame)

    def tick(self, now: float) -> None:
        self.ticks.append(now)
        self.wakes_at = NEVER

    @property
    def wake_at(self) -> float:
        return self.wakes_at

    def outbox(self) -> Outbox:
        box = Outbox(tuple(self.datagrams), tuple(self.requests))
        self.datagrams, self.requests = [], []
        return box

    def events(self) -> tuple[Event, ...]:
        events, self.pending_events = tuple(self.pending_events), []
        return events

    @property
    def me(self) -> GossipMember:
        return self.info

    @property
    def clone(self) -> GossipMember | None:
        return None

    def member(self, node_id: str, now: float) -> MemberView | None:
        return self.views.get(node_id)

    @property
    def table_hash(self) -> int:
        return 7

    @property
    def health(self) -> int:
        return 0

    @property
    def malformed(self) -> int:
        return 0

    def members(self, now: float) -> list[MemberView]:
        return [MemberView(self.info, GOSSIP_STATE_ALIVE, 0.0, certain=True)]

    def endpoints(self) -> Iterator[GossipEndpoint]:
        return iter(())
