"""Independent writes commit together, with the same result as running them serially."""

import asyncio
import itertools
from collections import Counter
from collections.abc import Callable
from types import NoneType

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.errors import (
    AlreadyExists,
    Conflict,
    InUse,
    InvalidInput,
    PermissionDenied,
)
from swarmpy.manager import write_size
from swarmpy.manager.context import ManagerContext, WriteSequencer
from swarmpy.pb.audit_pb2 import (
    AUDIT_OUTCOME_DENIED,
    AUDIT_OUTCOME_FAILED,
    AUDIT_OUTCOME_SUCCEEDED,
    AuditQuery,
)
from swarmpy.pb.objects_pb2 import Config, Service
from swarmpy.pb.specs_pb2 import ConfigSpec, ServiceSpec
from swarmpy.store.transaction import FULL_BYTES, Transaction
from tests.manager.fake_quorum import FakeQuorum
from tests.manager.kubernetes import swarm as kubernetes
from tests.manager.one_manager import leader_context
from tests.manager.stopped_clock import settle
from tests.support import builders

Decide = Callable[[Transaction], None]
NUMBERS = itertools.count()


def create(name: str) -> Decide:
    """Create a config, or raise AlreadyExists."""

    def decide(tx: Transaction) -> None:
        if tx.view.configs.by("name", name):
            raise AlreadyExists(f"there is a config {name!r}")
        tx.configs.create(Config(id=f"config{next(NUMBERS)}", spec=ConfigSpec(name=name)))

    return decide


def rename(old: str, new: str) -> Decide:
    def decide(tx: Transaction) -> None:
        with tx.configs.edit(tx.view.configs.resolve(old).id) as config:
            config.spec.name = new

    return decide


def drop(name: str) -> Decide:
    return lambda tx: tx.configs.delete(tx.view.configs.resolve(name).id)


def count() -> Decide:
    """Create a config whose name contains the current number of configs."""
    return lambda tx: create(f"{len(tx.view.configs)} and one")(tx)


async def new_context() -> tuple[ManagerContext, FakeQuorum]:
    quorum = FakeQuorum()
    return await leader_context(quorum=quorum), quorum


async def write_concurrently(
    ctx: ManagerContext, quorum: FakeQuorum, *decisions: Decide
) -> tuple[int, list[str]]:
    """Start all writes at once. Return the number of Raft entries, and each outcome."""
    proposed = quorum.proposals
    quorum.proposing = asyncio.Event()
    writes = await start(ctx, *decisions)
    assert quorum.proposals <= proposed + 1
    quorum.proposing.set()
    outcomes = await asyncio.gather(*writes, return_exceptions=True)
    return quorum.proposals - proposed, [type(result).__name__ for result in outcomes]


async def start(ctx: ManagerContext, *decisions: Decide) -> list[asyncio.Task[None]]:
    writes = [asyncio.create_task(ctx.write(decide)) for decide in decisions]
    await settle(10)
    return writes


def names(ctx: ManagerContext) -> list[str]:
    return sorted(config.spec.name for config in ctx.store.view.configs)


async def test_independent_writes_share_one_entry() -> None:
    ctx, quorum = await new_context()
    assert await write_concurrently(ctx, quorum, create("a"), create("b"), create("c")) == (
        1,
        ["NoneType"] * 3,
    )
    assert names(ctx) == ["a", "b", "c"]


@pytest.mark.parametrize(
    ("first", "second", "entries", "left"),
    [
        (create("b"), create("b"), 1, ["a", "b"]),
        (rename("a", "b"), rename("b", "c"), 2, ["c"]),
        (rename("a", "b"), rename("a", "c"), 1, ["b"]),
        (rename("a", "b"), count(), 2, ["1 and one", "b"]),
        (count(), count(), 2, ["1 and one", "2 and one", "a"]),
    ],
    ids=["a free name", "a name that appears", "a row", "a row and its table", "a table"],
)
async def test_a_write_waits_for_a_pending_write_to_what_it_reads(
    first: Decide, second: Decide, entries: int, left: list[str]
) -> None:
    ctx, quorum = await new_context()
    await ctx.write(create("a"))
    proposed, _ = await write_concurrently(ctx, quorum, first, second)
    assert (proposed, names(ctx)) == (entries, left)


async def test_a_lone_write_is_proposed_at_once_and_later_ones_share_the_next_entry() -> None:
    ctx, quorum = await new_context()
    proposed, quorum.proposing = quorum.proposals, asyncio.Event()
    writes = [asyncio.create_task(ctx.write(create("a")))]
    await settle(2)
    assert quorum.proposals == proposed + 1
    for name in "bcd":
        writes += await start(ctx, create(name))
    quorum.proposing.set()
    await asyncio.gather(*writes)
    assert (quorum.proposals, names(ctx)) == (proposed + 2, list("abcd"))


async def test_a_full_batch_takes_no_more_writes() -> None:
    ctx, _ = await new_context()
    large = Config(id="large", spec=ConfigSpec(name="large", data=bytes(FULL_BYTES)))
    await asyncio.gather(ctx.write(lambda tx: tx.configs.create(large)), ctx.write(create("a")))
    assert len({config.version for config in ctx.store.view.configs}) == 2


async def test_a_write_that_keeps_conflicting_does_not_fail_its_batch() -> None:
    def stale(tx: Transaction) -> None:
        with tx.clusters.edit(tx.view.cluster.id) as cluster:
            cluster.version += 1

    ctx, _ = await new_context()
    writes = await start(ctx, create("a"), stale, create("b"))
    outcomes = await asyncio.gather(*writes, return_exceptions=True)
    assert [type(result) for result in outcomes] == [NoneType, Conflict, NoneType]
    assert names(ctx) == ["a", "b"]


async def test_a_write_that_is_too_large_does_not_fail_its_batch(monkeypatch) -> None:
    monkeypatch.setattr(write_size, "SMALL_WRITE_BYTES", 1000)
    monkeypatch.setattr(write_size, "WRITE_MAX_BYTES", 1000)
    ctx, _ = await new_context()
    writes = await start(ctx, create("a"), create("b" * 1000), create("c"))
    outcomes = await asyncio.gather(*writes, return_exceptions=True)
    assert [type(result) for result in outcomes] == [NoneType, InvalidInput, NoneType]
    assert names(ctx) == ["a", "c"]


async def test_a_cancelled_write_leaves_its_batch_running_and_its_name_taken() -> None:
    ctx, quorum = await new_context()
    quorum.proposing = asyncio.Event()
    cancelled, other = await start(ctx, create("a"), create("b"))
    cancelled.cancel()
    await settle()
    [repeated] = await start(ctx, create("a"))
    quorum.proposing.set()
    await other
    with pytest.raises(AlreadyExists):
        await repeated
    assert names(ctx) == ["a", "b"]


async def test_a_batch_is_cancelled_with_its_last_write() -> None:
    ctx, quorum = await new_context()
    quorum.proposing, before = asyncio.Event(), asyncio.all_tasks()
    for write in await start(ctx, create("a"), create("b")):
        write.cancel()
    await settle()
    assert asyncio.all_tasks() == before


async def test_every_write_of_a_batch_learns_that_its_outcome_is_unknown() -> None:
    ctx, quorum = await new_context()
    quorum.failing = True
    outcome = await write_concurrently(ctx, quorum, create("a"), create("b"))
    assert outcome == (1, ["OutcomeUnknown"] * 2)


def decided(writes: WriteSequencer) -> int:
    """Count the writes that are in a batch, and the one that waits for a batch to finish."""
    return sum(batch._size for batch in writes._pending.values()) + writes._lock.locked()


def spec(name: str, port: int = 0) -> ServiceSpec:
    made = builders.service_spec(name, replicas=1)
    if port:
        made.endpoint.ports.add(target=80, published=port)
    return made


@pytest.mark.parametrize(
    ("caller", "last", "error", "outcome"),
    [
        ("admin", spec("a_x"), AlreadyExists, AUDIT_OUTCOME_FAILED),
        ("admin", spec("z", 9000), InUse, AUDIT_OUTCOME_FAILED),
        ("ed", spec("a_z"), PermissionDenied, AUDIT_OUTCOME_DENIED),
    ],
    ids=["name", "port", "quota"],
)
async def test_a_call_is_checked_against_the_open_batch_and_every_call_is_audited(
    tmp_path, caller, last, error, outcome
) -> None:
    async with kubernetes.migrated(tmp_path) as swarm:
        quota = kubernetes.new("v1", "ResourceQuota", "q", spec={"hard": {"pods": "2"}})
        await kubernetes.write(swarm.admin, quota)
        await swarm.ed.create_service(spec("a_w"))  # the swarm records the capabilities it uses
        quorum, calls = swarm.managers.quorum, []
        writes = swarm.managers.managers["m1"]._ctx._writes
        quorum.proposing = asyncio.Event()
        for client, one in (
            (swarm.admin, spec("in-flight")),
            (swarm.ed, spec("a_x")),
            (swarm.admin, spec("y", 9000)),
            (getattr(swarm, caller), last),
        ):
            calls.append(asyncio.create_task(client.create_service(one)))
            async with asyncio.timeout(10):
                while decided(writes) < len(calls):
                    await asyncio.sleep(0.001)
        quorum.proposing.set()
        _, x, y, refused = await asyncio.gather(*calls, return_exceptions=True)
        assert [type(x), type(y), type(refused)] == [Service, Service, error], (x, y)
        assert (x.spec.name, y.spec.name) == ("a_x", "y")
        assert x.version == y.version
        found = await swarm.admin.audit_entries(AuditQuery(verb="create", object="service/"))
        assert Counter((*entry.objects, entry.outcome) for entry in found.entries) == Counter(
            [(f"service/{x}", AUDIT_OUTCOME_SUCCEEDED) for x in ("a_w", "in-flight", "a_x", "y")]
            + [(f"service/{last.name}", outcome)]
        )


NAMES = st.sampled_from("abc")
DECISIONS = st.one_of(
    st.builds(create, NAMES),
    st.builds(rename, NAMES, NAMES),
    st.builds(drop, NAMES),
    st.builds(count),
)


@given(decisions=st.lists(DECISIONS, max_size=8))
def test_concurrent_writes_are_serializable(decisions: list[Decide]) -> None:
    async def outcome(*, together: bool) -> tuple[list[str], list[str]]:
        ctx, quorum = await new_context()
        if together:
            _, outcomes = await write_concurrently(ctx, quorum, *decisions)
        else:
            outcomes = [
                result
                for decision in decisions
                for result in (await write_concurrently(ctx, quorum, decision))[1]
            ]
        return names(ctx), outcomes

    assert asyncio.run(outcome(together=True)) == asyncio.run(outcome(together=False))
