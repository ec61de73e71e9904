"""Reads see every write that was acknowledged before them, or are refused."""

import asyncio

from tests.raft.cluster import Cluster, simulate


def test_reads_succeed_when_the_round_trip_exceeds_the_heartbeat_interval() -> None:
    async def scenario(cluster: Cluster) -> None:
        await cluster.start("abc")
        leader = await cluster.leader()
        await cluster.settle()
        for other in "abc":
            if other != leader.name:
                cluster.network.slow(leader.name, other, 0.12)
        async with asyncio.timeout(5):
            await leader.node.read_barrier()
        assert leader.is_leader

    simulate(scenario)
