"""Runs the `GossipMembership` conformance suite on the fake."""

import asyncio
import random

import pytest

from swarmpy.pb.types_pb2 import GossipKey, GossipKeyRing
from tests.support.conformance.neighbours import PROMISES, Promise, Side
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.neighbours import FakeGossip, FakeNeighbours
from tests.support.fakes.virtual_loop import run


@pytest.mark.parametrize("promise", PROMISES, ids=lambda promise: promise.__name__)
def test_fake_membership(promise: Promise) -> None:
    async def main(_rng: random.Random) -> None:
        gossip = FakeGossip(VirtualClock(asyncio.get_running_loop()))

        def side(node_id: str) -> Side:
            membership = FakeNeighbours(gossip, node_id, f"{node_id}:7947")
            membership.set_keys(GossipKeyRing(keys=[GossipKey(id=1, key=bytes(32))], primary_id=1))
            return Side(node_id, membership)

        await promise(side("n1"), side("n2"))

    run(main, seed=1)
