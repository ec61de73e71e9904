from __future__ import annotations

from swarmpy.core.cluster.keyring import ROTATE_EVERY_MS, SPREAD_MS, SPREAD_SOON_MS
from swarmpy.manager.context import Seat
from swarmpy.manager.controllers.gossip_keys import GossipKeyDuty
from swarmpy.manager.removal import remember_removed
from tests.manager.one_manager import GOSSIP_KEY, leading_seat
from tests.manager.stopped_clock import StoppedClock


def ids(seat: Seat) -> tuple[list[int], int]:
    ring = seat.store.view.cluster.gossip_keys
    return [key.id for key in ring.keys], ring.primary_id


async def test_the_swarms_keys_are_rotated_step_by_step() -> None:
    clock = StoppedClock()
    seat = await leading_seat(clock)
    duty, seen = GossipKeyDuty(seat), []
    for wait_ms in (0, ROTATE_EVERY_MS, SPREAD_MS, ROTATE_EVERY_MS, SPREAD_MS, SPREAD_MS):
        await clock.advance(wait_ms / 1000)
        await duty.look()
        seen.append(ids(seat))
    assert seen == [
        ([1], 1),
        ([1, 2], 1),
        ([1, 2], 2),
        ([1, 2, 3], 2),
        ([1, 2, 3], 3),
        ([2, 3], 3),
    ]
    keys = [one.key for one in seat.store.view.cluster.gossip_keys.keys]
    assert GOSSIP_KEY not in keys
    assert len({*keys}) == len(keys)


async def test_a_swarm_without_gossip_keys_gets_one() -> None:
    seat = await leading_seat()
    async with seat.store.update() as tx:
        with tx.clusters.edit("c1") as cluster:
            cluster.ClearField("gossip_keys")
    await GossipKeyDuty(seat).look()
    assert ids(seat) == ([1], 1)


async def test_nothing_is_written_when_no_rotation_is_due() -> None:
    seat = await leading_seat()
    before = seat.store.index
    await GossipKeyDuty(seat).look()
    assert seat.store.index == before


async def test_a_removed_nodes_keys_are_retired_within_minutes() -> None:
    clock = StoppedClock()
    seat = await leading_seat(clock)
    async with seat.store.update() as tx:
        with tx.clusters.edit("c1") as cluster:
            remember_removed(cluster, "w9")
    duty, seen = GossipKeyDuty(seat), []
    for wait_ms in (0, SPREAD_SOON_MS, SPREAD_SOON_MS):
        await clock.advance(wait_ms / 1000)
        await duty.look()
        seen.append(ids(seat))
    assert seen == [([1, 2], 1), ([1, 2], 2), ([2], 2)]
