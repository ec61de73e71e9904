"""An entry that takes longer than an election timeout to reach the followers."""

import asyncio
from dataclasses import replace

import pytest

from swarmpy.errors import OutcomeUnknown
from tests.raft.cluster import SMALL, Cluster, simulate
from tests.support.fakes.network.memory_peers import MemoryPeerNetwork

LARGE = b"x" * 60_000
SETTINGS = replace(
    SMALL, append_bytes=5_000, large_entry_bytes=10_000, slowest_bytes_per_s=10_000
)  # LARGE may take 6 s
TRANSFER_S = 4.0


@pytest.fixture(autouse=True)
def slow_large_frames(monkeypatch: pytest.MonkeyPatch) -> None:
    """Delay each large append, and with it the frames that follow on its link."""
    send = MemoryPeerNetwork.send

    def delayed(self: MemoryPeerNetwork, peer: str, frame: bytes) -> bool:
        self._network.slow(self._host, peer, TRANSFER_S if len(frame) > len(LARGE) else 0.0)
        sent = send(self, peer, frame)
        self._network.slow(self._host, peer, 0.0)
        return sent

    monkeypatch.setattr(MemoryPeerNetwork, "send", delayed)


@pytest.mark.parametrize("seed", range(5))
def test_the_leader_keeps_its_term_and_stays_reachable(seed: int) -> None:
    async def scenario(cluster: Cluster) -> None:
        await cluster.start("abc")
        leader = await cluster.leader()
        await cluster.settle()
        term = leader.node.leadership.term
        writes = asyncio.gather(*map(leader.node.propose, (LARGE, b"small", LARGE)))
        await asyncio.sleep(TRANSFER_S - 0.5)
        assert not writes.done()
        for manager in cluster.managers.values():
            assert manager.node.leadership.leader_id == leader.name
            assert leader.name in manager.node.reachable()
        await writes
        await cluster.settle()
        assert {manager.node.leadership.term for manager in cluster.managers.values()} == {term}

    simulate(scenario, seed=seed, settings=SETTINGS)


@pytest.mark.parametrize(("fault", "within_s"), [("hang_up", 4.0), ("crash", 10.0)])
def test_a_leader_that_fails_during_the_transfer_is_replaced(fault: str, within_s: float) -> None:
    async def scenario(cluster: Cluster) -> None:
        await cluster.start("abc")
        leader = await cluster.leader()
        await cluster.settle()
        write = asyncio.ensure_future(leader.node.propose(LARGE))
        await asyncio.sleep(0.5)
        getattr(cluster.network, fault)(leader.name)
        await leader.crash()
        with pytest.raises(OutcomeUnknown):
            await write
        await cluster.until(lambda: bool(cluster.leaders()), within_s)

    simulate(scenario, settings=SETTINGS)


@pytest.mark.parametrize(("idle_s", "keeps_term"), [(10.0, True), (25.0, False)])
def test_a_stall_is_tolerated_only_for_a_while_after_a_large_entry(
    idle_s: float, keeps_term: bool
) -> None:
    async def scenario(cluster: Cluster) -> None:
        await cluster.start("abc")
        leader = await cluster.leader()
        await leader.node.propose(LARGE)
        term = leader.node.leadership.term
        await asyncio.sleep(idle_s)
        cluster.cut_off(leader.name)
        await asyncio.sleep(4.0)
        cluster.network.heal()
        await asyncio.sleep(3.0)
        assert ((await cluster.leader()).node.leadership.term == term) is keeps_term

    simulate(scenario, settings=replace(SETTINGS, busy_period_s=20.0))


def test_an_isolated_leader_steps_down_when_the_transfer_is_overdue() -> None:
    async def scenario(cluster: Cluster) -> None:
        await cluster.start("abc")
        leader = await cluster.leader()
        await cluster.settle()
        cluster.cut_off(leader.name)
        async with asyncio.timeout(8.0):
            with pytest.raises(OutcomeUnknown):
                await leader.node.propose(LARGE)

    simulate(scenario, settings=SETTINGS)


@pytest.mark.parametrize(("keep_bytes", "snapshots"), [(1 << 20, 0), (100_000, 1)])
def test_a_follower_catches_up_from_the_log_unless_it_was_too_large_to_keep(
    keep_bytes: int, snapshots: int
) -> None:
    async def scenario(cluster: Cluster) -> None:
        await cluster.start("abc")
        leader = await cluster.leader()
        await cluster.settle()
        follower = next(one for one in cluster.managers.values() if one is not leader)
        await follower.crash()
        for _ in range(4):
            await leader.node.propose(LARGE)
        await asyncio.sleep(1)
        await leader.node.propose(b"small")
        await follower.start()
        await cluster.settle()
        assert leader.is_leader
        assert follower.machine.restored == snapshots

    settings = replace(
        SETTINGS,
        snapshot_log_bytes=100_000,
        snapshot_keep_bytes=keep_bytes,
        snapshot_chunk_bytes=20_000,
    )
    simulate(scenario, settings=settings)
