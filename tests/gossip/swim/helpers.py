"""Builders and helpers for the SWIM tests."""

import random

from swarmpy.core.cluster.gossip_profile import DEFAULT, Profile
from swarmpy.gossip.swim.gossip import Gossip
from swarmpy.pb.gossip_pb2 import (
    GossipEndpoint,
    GossipMember,
    GossipPacket,
    GossipRumour,
    GossipState,
    GossipVersion,
)


def member_info(name: str, epoch: int = 1, incarnation: int = 0) -> GossipMember:
    """Return a member record whose address is its name."""
    return GossipMember(node_id=name, address=name, epoch=epoch, incarnation=incarnation)


def node(
    *known: str, me: str = "me", epoch: int = 5, profile: Profile = DEFAULT, seed: int = 1
) -> Gossip:
    """Return a node at time 0 that knows these members, with its outbox and events drained."""
    gossip = Gossip(member_info(me, epoch), profile, random.Random(seed), 0.0)
    gossip.join([member_info(name) for name in known], 0.0, sync=False)
    gossip.outbox()
    gossip.events()
    return gossip


def update_for(
    state: GossipState.ValueType,
    name: str,
    epoch: int = 1,
    incarnation: int = 0,
    source: str = "",
    *,
    refused: bool = False,
) -> GossipRumour:
    """Return a membership update."""
    member = GossipMember(node_id=name, epoch=epoch, incarnation=incarnation)
    if state == GossipState.GOSSIP_STATE_ALIVE:
        member.address = name
    return GossipRumour(state=state, member=member, source=source, refused=refused)


def packet(*updates: GossipRumour, sender: str = "a") -> GossipPacket:
    return GossipPacket(sender_id=sender, rumours=updates)


def entry(
    task: str, owner: str = "a", epoch: int = 1, sequence: int = 1, *, removed: bool = False
) -> GossipEndpoint:
    """Return an endpoint, or a tombstone, as its owner wrote it."""
    return GossipEndpoint(
        network_id="net",
        task_id=task,
        owner_id=owner,
        version=GossipVersion(epoch=epoch, sequence=sequence),
        removed=removed,
        address="" if removed else f"10.0.0.{sequence % 250}",
    )


def run(gossip: Gossip, start: float, end: float) -> list[GossipPacket]:
    """Advance time without incoming messages, and return the packets sent."""
    packets = []
    now = start
    for _ in range(10_000):
        packets += [datagram.packet for datagram in gossip.outbox().datagrams]
        now = max(now, gossip.wake_at)
        if now > end:
            return packets
        gossip.tick(now)
    raise AssertionError("the state machine never becomes idle")


def state_of(gossip: Gossip, name: str) -> GossipState.ValueType | None:
    view = gossip.member(name, 0.0)
    return view.state if view is not None else None
