from collections.abc import Awaitable, Callable

import psutil
import pytest

from swarmpy.errors import Conflict, NotFound
from swarmpy.pb.objects_pb2 import Config, Event
from swarmpy.pb.transaction_pb2 import Transaction as TransactionEntry
from swarmpy.store.store import DEDUPLICATION_WINDOW, Store
from swarmpy.store.transaction import Transaction
from tests.store.lone_consensus import LoneConsensus
from tests.support.builders import node, service, task


@pytest.fixture
def consensus() -> LoneConsensus:
    return LoneConsensus()


@pytest.fixture
def store(consensus: LoneConsensus) -> Store:
    return consensus.new_store()


async def create_task(store: Store, task_id: str = "t1", slot: int = 1) -> None:
    async with store.update() as tx:
        tx.tasks.create(task(task_id, slot=slot))


def edit_t1(tx: Transaction) -> None:
    with tx.tasks.edit("t1") as row:
        row.slot = 9


def delete_t1(tx: Transaction) -> None:
    tx.tasks.delete("t1")


def create_t1(tx: Transaction) -> None:
    tx.tasks.create(task("t1", slot=9))


def check_t1(tx: Transaction) -> None:
    tx.tasks.check("t1")


async def commit(store: Store, write: Callable[[Transaction], None]) -> None:
    async with store.update() as tx:
        write(tx)


async def test_a_commit_fills_in_version_and_times(store: Store) -> None:
    await create_task(store)
    created = store.view.tasks.get("t1")
    assert (created.version, created.created_at_ms, created.updated_at_ms) == (1, 10**6, 10**6)
    await store._clock.sleep(5)
    async with store.update() as tx:
        with tx.tasks.edit("t1") as row:
            row.slot = 2
    edited = store.view.tasks.get("t1")
    assert (edited.version, edited.created_at_ms, edited.updated_at_ms) == (2, 10**6, 1005000)
    assert created.slot == 1, "a previously read row must not change"


async def test_a_transaction_reads_its_own_writes(store: Store) -> None:
    await create_task(store)
    async with store.update() as tx:
        with tx.tasks.edit("t1") as row:
            row.slot = 7
        with tx.tasks.edit("t1") as row:
            assert row.slot == 7
        tx.tasks.create(task("t2"))
        assert tx.tasks.find("t2") is not None
        tx.tasks.delete("t1")
        assert tx.tasks.find("t1") is None
        assert store.view.tasks.get("t1").slot == 1


async def test_a_block_that_raises_commits_nothing(store: Store, consensus: LoneConsensus) -> None:
    def write_and_fail(tx: Transaction) -> None:
        create_t1(tx)
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        await commit(store, write_and_fail)
    assert consensus.entries == []


async def test_an_edit_without_a_change_commits_nothing(
    store: Store, consensus: LoneConsensus
) -> None:
    await create_task(store)
    async with store.update() as tx:
        with tx.tasks.edit("t1") as row:
            row.slot = 1
    assert len(consensus.entries) == 1


async def test_creating_and_deleting_a_row_in_one_transaction_commits_nothing(
    store: Store, consensus: LoneConsensus
) -> None:
    async with store.update() as tx:
        tx.tasks.create(task("t1"))
        tx.tasks.delete("t1")
    assert consensus.entries == []


async def test_a_row_removed_in_a_transaction_cannot_be_edited_in_it(store: Store) -> None:
    await create_task(store)
    async with store.update() as tx:
        tx.tasks.delete("t1")
        with pytest.raises(NotFound), tx.tasks.edit("t1"):
            pass
        with pytest.raises(NotFound):
            tx.tasks.delete("t1")
    assert store.view.tasks.find("t1") is None


@pytest.mark.parametrize("write", [edit_t1, delete_t1])
async def test_a_missing_row_cannot_be_changed(
    store: Store, write: Callable[[Transaction], None]
) -> None:
    with pytest.raises(NotFound, match="no task is named"):
        await commit(store, write)


async def test_a_row_cannot_be_created_twice(store: Store) -> None:
    await create_task(store)
    async with store.update() as tx:
        with pytest.raises(AssertionError, match="t1 exists"):
            tx.tasks.create(task("t1"))


# --- concurrent transactions


async def commit_after(
    store: Store, decide: Callable[[Transaction], None], concurrent: Callable[[], Awaitable[None]]
) -> None:
    """Run `decide` in a transaction, and await `concurrent` before committing it."""
    async with store.update() as tx:
        tx.nodes.create(node("n1"))
        decide(tx)
        await concurrent()


@pytest.mark.parametrize("exists", [False, True], ids=["absent", "present"])
@pytest.mark.parametrize("decide", [edit_t1, delete_t1, create_t1, check_t1])
@pytest.mark.parametrize("concurrent_write", [edit_t1, delete_t1, create_t1])
async def test_a_stale_transaction_is_dropped_entirely_and_raises_conflict(
    consensus: LoneConsensus,
    exists: bool,
    decide: Callable[[Transaction], None],
    concurrent_write: Callable[[Transaction], None],
) -> None:
    if any(
        exists == (write is create_t1) and write is not check_t1
        for write in (decide, concurrent_write)
    ):
        return
    store, other = consensus.new_store(), consensus.new_store()
    if exists:
        await create_task(store)
    with pytest.raises(Conflict, match="tasks/t1 was modified concurrently") as conflict:
        await commit_after(store, decide, lambda: commit(other, concurrent_write))
    assert conflict.value.fields == {"table": "tasks", "id": "t1"}
    assert store.view.nodes.find("n1") is None
    assert [*store.as_bytes()] == [*other.as_bytes()]
    assert ("t1" in store.view.tasks) == (concurrent_write is not delete_t1)


async def test_a_conflict_is_reported_only_to_its_proposer(consensus: LoneConsensus) -> None:
    store, other = consensus.new_store(), consensus.new_store()
    await create_task(store)
    with pytest.raises(Conflict):
        await commit_after(store, delete_t1, lambda: commit(other, delete_t1))
    await create_task(other, "t2")
    assert store._dropped == other._dropped == {}
    assert store._in_flight == other._in_flight == set()


async def test_writes_to_different_rows_do_not_conflict(
    consensus: LoneConsensus,
) -> None:
    store, other = consensus.new_store(), consensus.new_store()
    async with store.update() as tx:
        tx.tasks.create(task("t1"))
        async with other.update() as concurrent_write:
            concurrent_write.services.create(service("s1"))
    assert store.view.tasks.find("t1")
    assert store.view.services.find("s1")


# --- duplicate proposals


async def test_a_transaction_that_is_proposed_twice_applies_once(
    store: Store, consensus: LoneConsensus
) -> None:
    await create_task(store)
    first = consensus.entries[0]
    async with store.update() as tx:
        tx.tasks.delete("t1")
    await consensus.propose(first)
    assert store.view.tasks.find("t1") is None
    assert store.index == 3


async def test_a_dropped_transaction_is_dropped_again_on_retry(
    store: Store, consensus: LoneConsensus
) -> None:
    stale = TransactionEntry(id="retried")
    stale.changes.task.append(task("t1"))
    stale.checks.add(table="nodes", id="n1", version=3)
    await consensus.propose(stale.SerializeToString())
    async with store.update() as tx:
        tx.nodes.create(node("n1"))
    await consensus.propose(stale.SerializeToString())
    assert store.view.tasks.find("t1") is None


async def test_the_deduplication_window_is_bounded(store: Store, consensus: LoneConsensus) -> None:
    for number in range(DEDUPLICATION_WINDOW + 10):
        store.apply(number + 1, TransactionEntry(id=str(number)).SerializeToString())
    assert len(store._recent) == DEDUPLICATION_WINDOW


async def test_an_event_does_not_keep_its_transaction_in_memory(store, consensus) -> None:
    process, rounds, size_bytes = psutil.Process(), 200, 500_000
    before_bytes = process.memory_info().rss
    for number in range(rounds):
        async with store.update() as tx:
            tx.configs.create(Config(id="c", spec={"name": "c", "data": b"x" * size_bytes}))
            tx.events.create(Event(id=f"e{number}"))
        async with store.update() as tx:
            tx.configs.delete("c")
        consensus.entries[-2] = b""
    assert len(store.view.events) == rounds
    assert process.memory_info().rss - before_bytes < rounds * size_bytes / 2
