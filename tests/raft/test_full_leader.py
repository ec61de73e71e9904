"""A leader whose disk is full transfers leadership if, and only if, that lets writes resume."""

import asyncio

import pytest
from structlog.testing import capture_logs

from swarmpy.errors import StorageFull
from tests.raft.cluster import DIRECTORY, NO_PREALLOCATION, SMALL, Cluster, Manager, simulate

pytestmark = pytest.mark.slow


def seeds(default: int, long: int) -> list:
    return [pytest.param(n, marks=() if n < default else pytest.mark.long) for n in range(long)]


async def start(cluster: Cluster, names: str) -> tuple[Manager, list[Manager]]:
    await cluster.start(names)
    leader = await cluster.leader()
    await asyncio.sleep(5)  # the leader records the members' log ids
    await cluster.settle()
    return leader, [item for item in cluster.managers.values() if item is not leader]


async def fill(leader: Manager) -> StorageFull:
    leader.disk.fill()
    with pytest.raises(StorageFull) as refused:
        await leader.node.propose(bytes(2 * SMALL.log_ahead_bytes))
    return refused.value


def terms(cluster: Cluster) -> set[int]:
    return {item.node.leadership.term for item in cluster.managers.values() if item.is_up}


@pytest.mark.parametrize("settings", [SMALL, NO_PREALLOCATION], ids=["votes fit", "nothing fits"])
@pytest.mark.parametrize("names", ["abc", "abcde"])
@pytest.mark.parametrize("seed", seeds(1, 3))
def test_writes_resume_within_a_second_and_the_old_leader_catches_up(seed, names, settings):
    async def scenario(cluster: Cluster) -> None:
        full, others = await start(cluster, names)
        await fill(full)
        await cluster.until(lambda: any(item.is_leader for item in others), limit_s=1)
        successor = await cluster.leader()
        for number in range(3 * settings.snapshot_entries):
            await successor.node.propose(b"%d" % number)
            await asyncio.sleep(0.1)
        assert cluster.leaders() == [successor]
        full.disk.free()
        await cluster.until(lambda: full.machine.words == successor.machine.words, limit_s=5)
        assert full.disk.list_dir(DIRECTORY) == ["log", "snapshots"]
        await successor.crash()
        await (await cluster.leader()).node.propose(b"needs the old leader's disk")

    simulate(scenario, seed=seed, settings=settings)


def test_the_error_and_the_logs_of_both_leaders_name_the_node():
    async def scenario(cluster: Cluster) -> None:
        full, _ = await start(cluster, "abc")
        with capture_logs() as logs:
            error = await fill(full)
            await asyncio.sleep(10)
        assert f"manager {full.name}: its disk is full" in error.message
        assert error.fields["node"] == full.name
        events = [(item["event"], item.get("node") or item.get("peer")) for item in logs]
        for event in ("raft_disk_full", "raft_leadership_transfer", "raft_follower_stalled"):
            assert events.count((event, full.name)) == 1

    simulate(scenario, settings=NO_PREALLOCATION)


@pytest.mark.parametrize("seed", seeds(3, 10))
def test_a_full_member_wins_no_election_and_no_transfer(seed):
    async def scenario(cluster: Cluster) -> None:
        full, _ = await start(cluster, "abcde")
        await fill(full)
        full.disk.fill(100_000)  # enough for votes, but not for the largest proposal
        for _ in range(3):
            await asyncio.sleep(2)
            leader = await cluster.leader()
            assert leader is not full
            await leader.node.transfer_leadership()
            leader = await cluster.leader()
            assert leader is not full
            await leader.crash()
            assert await cluster.leader() is not full
            await leader.start()

    simulate(scenario, seed=seed)


@pytest.mark.parametrize("settings", [SMALL, NO_PREALLOCATION], ids=["votes fit", "nothing fits"])
@pytest.mark.parametrize(
    ("names", "also_full", "down"),
    [("a", 0, 0), ("ab", 0, 0), ("abc", 2, 0), ("abc", 1, 0), ("abc", 0, 1), ("abcde", 1, 1)],
)
@pytest.mark.sample(3)
def test_without_a_healthy_quorum_the_leader_stays_and_refuses(names, also_full, down, settings):
    async def scenario(cluster: Cluster) -> None:
        leader, others = await start(cluster, names)
        for other in others[:also_full]:
            other.disk.fill()
        for other in others[also_full : also_full + down]:
            await other.crash()
        before = terms(cluster)
        for _ in range(30):
            await fill(leader)
            await leader.node.read_barrier()
            await asyncio.sleep(1)
        assert terms(cluster) == before
        for manager in cluster.managers.values():
            manager.disk.free()
        await leader.node.propose(b"after")

    simulate(scenario, settings=settings)


def test_the_transfer_happens_once_a_quorum_has_space():
    async def scenario(cluster: Cluster) -> None:
        full, others = await start(cluster, "abc")
        others[0].disk.fill()
        await fill(full)
        await asyncio.sleep(10)
        others[0].disk.free()
        await cluster.until(lambda: any(item.is_leader for item in others), limit_s=3)
        await (await cluster.leader()).node.propose(b"after")

    simulate(scenario, settings=NO_PREALLOCATION)


@pytest.mark.parametrize("full_count", [1, 2])
def test_members_that_cannot_store_a_vote_cause_no_election_storm(full_count):
    async def scenario(cluster: Cluster) -> None:
        leader, others = await start(cluster, "abc")
        term = leader.node.leadership.term
        for other in others[:full_count]:
            other.disk.fill()
        await leader.crash()
        await asyncio.sleep(120)
        assert max(terms(cluster)) <= term + 2

    simulate(scenario, settings=NO_PREALLOCATION)


def test_a_full_member_leads_when_no_other_member_can():
    async def scenario(cluster: Cluster) -> None:
        full, (behind, lost) = await start(cluster, "abc")
        await behind.crash()
        await full.node.propose(b"only two members have this")
        await lost.crash()
        await fill(full)
        full.disk.fill(100_000)
        await cluster.until(lambda: not full.is_leader)
        await behind.start()
        assert await cluster.leader() is full

    simulate(scenario)
