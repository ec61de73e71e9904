"""Independent writes commit concurrently, with the same result as running them serially."""

import asyncio
import itertools
from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.errors import AlreadyExists, OutcomeUnknown
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.objects_pb2 import Config
from swarmpy.pb.specs_pb2 import ConfigSpec
from swarmpy.store.transaction import Transaction
from tests.manager.fake_quorum import FakeQuorum
from tests.manager.one_manager import leader_context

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
    """Start all writes at once. Return how many were proposed together, and each outcome."""
    proposed = quorum.proposals
    quorum.proposing = asyncio.Event()
    writes = [asyncio.create_task(ctx.write(decide)) for decide in decisions]
    for _ in range(10):
        await asyncio.sleep(0)
    together = quorum.proposals - proposed
    quorum.proposing.set()
    outcomes = await asyncio.gather(*writes, return_exceptions=True)
    return together, [type(result).__name__ for result in outcomes]


def names(ctx: ManagerContext) -> list[str]:
    return sorted(config.spec.name for config in ctx.store.view.configs)


async def test_independent_writes_are_proposed_together() -> None:
    ctx, quorum = await new_context()
    assert await write_concurrently(ctx, quorum, create("a"), create("b"), create("c")) == (
        3,
        ["NoneType"] * 3,
    )
    assert names(ctx) == ["a", "b", "c"]


@pytest.mark.parametrize(
    ("first", "second", "left"),
    [
        (create("b"), create("b"), ["a", "b"]),
        (rename("a", "b"), rename("b", "c"), ["c"]),
        (rename("a", "b"), rename("a", "c"), ["b"]),
        (rename("a", "b"), count(), ["1 and one", "b"]),
        (count(), count(), ["1 and one", "2 and one", "a"]),
    ],
    ids=["a free name", "a name that appears", "a row", "a row and its table", "a table"],
)
async def test_a_write_waits_for_a_pending_write_to_what_it_reads(
    first: Decide, second: Decide, left: list[str]
) -> None:
    ctx, quorum = await new_context()
    await ctx.write(create("a"))
    together, _ = await write_concurrently(ctx, quorum, first, second)
    assert (together, names(ctx)) == (1, left)


async def test_a_failed_write_does_not_block_later_writes() -> None:
    ctx, quorum = await new_context()
    quorum.failing = True
    with pytest.raises(OutcomeUnknown):
        await ctx.write(create("a"))
    quorum.failing = False
    await ctx.write(create("a"))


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
