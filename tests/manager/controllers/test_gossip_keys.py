from swarmpy.core.cluster.keyring import PROPAGATION_MS, ROTATION_INTERVAL_MS, URGENT_PROPAGATION_MS
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.gossip_keys import GossipKeyRotator
from swarmpy.manager.removal import record_node_removal
from tests.manager.one_manager import GOSSIP_KEY, leader_context
from tests.manager.stopped_clock import StoppedClock


def ids(ctx: ManagerContext) -> tuple[list[int], int]:
    ring = ctx.store.view.cluster.gossip_keys
    return [key.id for key in ring.keys], ring.primary_id


async def test_the_swarms_keys_are_rotated_step_by_step() -> None:
    clock = StoppedClock()
    ctx = await leader_context(clock)
    rotator, seen = GossipKeyRotator(ctx), []
    for wait_ms in (
        0,
        ROTATION_INTERVAL_MS,
        PROPAGATION_MS,
        ROTATION_INTERVAL_MS,
        PROPAGATION_MS,
        PROPAGATION_MS,
    ):
        await clock.advance(wait_ms / 1000)
        await rotator.run_once()
        seen.append(ids(ctx))
    assert seen == [
        ([1], 1),
        ([1, 2], 1),
        ([1, 2], 2),
        ([1, 2, 3], 2),
        ([1, 2, 3], 3),
        ([2, 3], 3),
    ]
    keys = [entry.key for entry in ctx.store.view.cluster.gossip_keys.keys]
    assert GOSSIP_KEY not in keys
    assert len({*keys}) == len(keys)


async def test_a_swarm_without_gossip_keys_gets_one() -> None:
    ctx = await leader_context()
    async with ctx.store.update() as tx:
        with tx.clusters.edit("c1") as cluster:
            cluster.ClearField("gossip_keys")
    await GossipKeyRotator(ctx).run_once()
    assert ids(ctx) == ([1], 1)


async def test_nothing_is_written_when_no_rotation_is_due() -> None:
    ctx = await leader_context()
    before = ctx.store.index
    await GossipKeyRotator(ctx).run_once()
    assert ctx.store.index == before


async def test_a_removed_nodes_keys_are_retired_within_minutes() -> None:
    clock = StoppedClock()
    ctx = await leader_context(clock)
    async with ctx.store.update() as tx:
        with tx.clusters.edit("c1") as cluster:
            record_node_removal(cluster, "w9")
    rotator, seen = GossipKeyRotator(ctx), []
    for wait_ms in (0, URGENT_PROPAGATION_MS, URGENT_PROPAGATION_MS):
        await clock.advance(wait_ms / 1000)
        await rotator.run_once()
        seen.append(ids(ctx))
    assert seen == [([1, 2], 1), ([1, 2], 2), ([2], 2)]
