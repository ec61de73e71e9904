"""Runs the `GossipMembership` conformance suite on real gossip processes over loopback."""

import asyncio
import random
from pathlib import Path

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.gossip.epoch import EpochFile
from swarmpy.gossip.supervisor import GossipConfig, GossipSupervisor
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER, GossipKey, GossipKeyRing
from swarmpy.raft.storage.disk import LocalDisk
from tests.conformance.identities import CLUSTER_ID, SwarmIdentities
from tests.gossip.ports import free_address
from tests.support.conformance.neighbours import PROMISES, Promise, Side

pytestmark = pytest.mark.slow

RING = GossipKeyRing(keys=[GossipKey(id=1, key=bytes(range(32)))], primary_id=1)


@pytest.mark.parametrize("promise", PROMISES, ids=lambda promise: promise.__name__)
async def test_process_membership(promise: Promise, tmp_path: Path) -> None:
    identities = SwarmIdentities()
    addresses = {node_id: free_address() for node_id in ("n1", "n2")}
    async with asyncio.TaskGroup() as group:
        tasks: list[asyncio.Task[None]] = []

        def side(node_id: str) -> Side:
            identity = identities.of(node_id, NODE_ROLE_WORKER)
            clock = SystemClock()
            membership = GossipSupervisor(
                GossipConfig(node_id, CLUSTER_ID, addresses[node_id]),
                lambda: identity,
                EpochFile(LocalDisk(), tmp_path / node_id, clock),
                clock,
                random.Random(1),
            )
            membership.set_keys(RING)
            membership.join(addresses.values())
            tasks.append(group.create_task(membership.run()))
            return Side(node_id, membership)

        await promise(side("n1"), side("n2"))
        for task in tasks:
            task.cancel()
