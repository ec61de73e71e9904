"""Snapshots are sent in chunks, and interrupted transfers resume."""

import asyncio

import google_crc32c
import pytest

from swarmpy.pb.raft_pb2 import RaftSnapshotChunk, RaftSnapshotHeader
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.snapshot_transfer import IncomingSnapshot, OutgoingSnapshot
from swarmpy.raft.storage.snapshot_file import StoredSnapshot
from tests.raft.cluster import Cluster, Manager, simulate

STATE = bytes(range(250))
SMALL_CHUNKS = RaftSettings(snapshot_entries=50, snapshot_keep=10, snapshot_chunk_bytes=200)


def stored(state: bytes = STATE, *, index: int = 7, stored_in: int = 64) -> StoredSnapshot:
    header = RaftSnapshotHeader(
        index=index, term=2, state_bytes=len(state), state_crc32c=google_crc32c.value(state)
    )
    starts = list(range(0, len(state), stored_in))
    return StoredSnapshot(header, starts, lambda n: state[n * stored_in :][:stored_in], 1)


def transfer(outgoing: OutgoingSnapshot, incoming: IncomingSnapshot, max_chunks: int = 1000) -> int:
    """Transfer at most `max_chunks` chunks and return how many were sent."""
    count = 0
    while not outgoing.is_complete and count < max_chunks:
        outgoing.sent_at = 0.0
        outgoing.seek(incoming.add_chunk(outgoing.chunk()))
        count += 1
    return count


@pytest.mark.parametrize("stored_in", [1, 64, 999])
@pytest.mark.parametrize("chunk_bytes", [1, 10, 64, 100, 999])
def test_a_snapshot_arrives_intact_for_any_chunk_size(chunk_bytes: int, stored_in: int) -> None:
    incoming = IncomingSnapshot(1000)
    transfer(OutgoingSnapshot(stored(stored_in=stored_in), chunk_bytes), incoming)
    snapshot = incoming.finish()
    assert snapshot is not None
    assert (snapshot.index, snapshot.term, b"".join(snapshot.state)) == (7, 2, STATE)


def test_an_empty_snapshot_is_transferred() -> None:
    incoming = IncomingSnapshot(1000)
    assert transfer(OutgoingSnapshot(stored(b""), 10), incoming) == 1
    assert incoming.finish() is not None


def test_another_sender_resumes_the_transfer_of_the_same_snapshot() -> None:
    incoming = IncomingSnapshot(1000)
    transfer(OutgoingSnapshot(stored(stored_in=250), 50), incoming, max_chunks=3)
    assert transfer(OutgoingSnapshot(stored(stored_in=100), 50), incoming) == 3
    assert incoming.finish() is not None


@pytest.mark.parametrize(
    "other",
    [stored(STATE[::-1]), stored(index=8)],
    ids=["another checksum", "another index"],
)
def test_a_different_snapshot_restarts_the_transfer(other: StoredSnapshot) -> None:
    incoming = IncomingSnapshot(1000)
    transfer(OutgoingSnapshot(stored(), 50), incoming, max_chunks=3)
    assert incoming.add_chunk(OutgoingSnapshot(other, 50).chunk()) == 50


def test_duplicate_and_out_of_order_chunks_are_ignored() -> None:
    incoming = IncomingSnapshot(1000)
    outgoing = OutgoingSnapshot(stored(stored_in=100), 100)
    assert incoming.add_chunk(outgoing.chunk()) == 100
    assert incoming.add_chunk(outgoing.chunk()) == 100
    outgoing.seek(200)
    assert incoming.add_chunk(outgoing.chunk()) == 100


def test_data_beyond_the_limit_or_the_declared_size_is_rejected() -> None:
    assert transfer(OutgoingSnapshot(stored(), 100), IncomingSnapshot(150), max_chunks=9) == 9
    header = RaftSnapshotHeader(index=7, state_bytes=10)
    assert IncomingSnapshot(1000).add_chunk(RaftSnapshotChunk(header=header, data=bytes(11))) == 0


def test_a_snapshot_with_a_wrong_checksum_is_dropped() -> None:
    incoming = IncomingSnapshot(1000)
    header = RaftSnapshotHeader(index=7, state_bytes=3, state_crc32c=1)
    assert incoming.add_chunk(RaftSnapshotChunk(header=header, data=b"abc")) == 3
    assert incoming.finish() is None
    assert incoming.size == 0


async def _start_transfer(cluster: Cluster) -> tuple[Manager, Manager]:
    """Return a leader and a manager that has received part of a snapshot from it."""
    await cluster.start("abc")
    leader = await cluster.leader()
    lagging = next(m for m in cluster.managers.values() if m is not leader)
    await lagging.stop()
    for number in range(100):
        await leader.node.propose(f"{number} {'x' * 1000}".encode())
    await asyncio.sleep(1)
    await lagging.start()
    await cluster.until(lambda: _received(lagging) > 2000)
    return leader, lagging


def _received(manager: Manager) -> int:
    return manager.node._member._follower._incoming.size


async def _wait_for_install(cluster: Cluster, manager: Manager, received: int) -> None:
    """Wait until a snapshot is installed, and assert that the transfer never restarted."""

    sizes = [received]

    def installed() -> bool:
        sizes.append(_received(manager))
        return manager.machine.restored > 0

    await cluster.until(installed)
    while sizes[-1] == 0:
        sizes.pop()
    assert sizes == sorted(sizes)


def test_received_chunks_survive_a_partition() -> None:
    async def scenario(cluster: Cluster) -> None:
        leader, lagging = await _start_transfer(cluster)
        cluster.cut_off(lagging.name)
        await asyncio.sleep(0.1)
        received = _received(lagging)
        await asyncio.sleep(3)
        assert received == _received(lagging) > 2000
        cluster.network.heal()
        await _wait_for_install(cluster, lagging, received)
        await leader.node.propose(b"last")
        await cluster.settle()

    simulate(scenario, settings=SMALL_CHUNKS)


def test_another_leader_resumes_with_the_same_snapshot() -> None:
    async def scenario(cluster: Cluster) -> None:
        leader, lagging = await _start_transfer(cluster)
        await leader.crash()
        received = _received(lagging)
        assert received > 2000
        await _wait_for_install(cluster, lagging, received)
        await cluster.leader()
        await cluster.settle()

    simulate(scenario, settings=SMALL_CHUNKS)
