"""Independent writes commit concurrently, with the same result as running them serially."""

import asyncio
import itertools
from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.errors import AlreadyExists, OutcomeUnknown
from swarmpy.manager.context import Seat
from swarmpy.pb.objects_pb2 import Config
from swarmpy.pb.specs_pb2 import ConfigSpec
from swarmpy.store.transaction import Editor
from tests.manager.fake_quorum import FakeQuorum
from tests.manager.one_manager import leading_seat

Decide = Callable[[Editor], None]
NUMBERS = itertools.count()


def create(name: str) -> Decide:
    """Create a config, or raise AlreadyExists."""

    def decide(tx: Editor) -> None:
        if tx.view.configs.by("name", name):
            raise AlreadyExists(f"there is a config {name!r}")
        tx.configs.create(Config(id=f"config{next(NUMBERS)}", spec=ConfigSpec(name=name)))

    return decide


def rename(old: str, new: str) -> Decide:
    def decide(tx: Editor) -> None:
        with tx.configs.edit(tx.view.configs.resolve(old).id) as config:
            config.spec.name = new

    return decide


def drop(name: str) -> Decide:
    return lambda tx: tx.configs.delete(tx.view.configs.resolve(name).id)


def count() -> Decide:
    """Create a config whose name contains the current number of configs."""
    return lambda tx: create(f"{len(tx.view.configs)} and one")(tx)


async def new_seat() -> tuple[Seat, FakeQuorum]:
    quorum = FakeQuorum()
    return await leading_seat(quorum=quorum), quorum


async def ask(seat: Seat, quorum: FakeQuorum, *decisions: Decide) -> tuple[int, list[str]]:
    """Start all writes at once. Return how many were proposed together, and each outcome."""
    proposed = quorum.proposals
    quorum.proposing = asyncio.Event()
    writes = [asyncio.create_task(seat.write(decide)) for decide in decisions]
    for _ in range(10):
        await asyncio.sleep(0)
    together = quorum.proposals - proposed
    quorum.proposing.set()
    ends = await asyncio.gather(*writes, return_exceptions=True)
    return together, [type(end).__name__ for end in ends]


def names(seat: Seat) -> list[str]:
    return sorted(config.spec.name for config in seat.store.view.configs)


async def test_independent_writes_are_proposed_together() -> None:
    seat, quorum = await new_seat()
    assert await ask(seat, quorum, create("a"), create("b"), create("c")) == (3, ["NoneType"] * 3)
    assert names(seat) == ["a", "b", "c"]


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
    seat, quorum = await new_seat()
    await seat.write(create("a"))
    together, _ = await ask(seat, quorum, first, second)
    assert (together, names(seat)) == (1, left)


async def test_a_failed_write_does_not_block_later_writes() -> None:
    seat, quorum = await new_seat()
    quorum.failing = True
    with pytest.raises(OutcomeUnknown):
        await seat.write(create("a"))
    quorum.failing = False
    await seat.write(create("a"))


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
        seat, quorum = await new_seat()
        if together:
            _, ends = await ask(seat, quorum, *decisions)
        else:
            ends = [end for one in decisions for end in (await ask(seat, quorum, one))[1]]
        return names(seat), ends

    assert asyncio.run(outcome(together=True)) == asyncio.run(outcome(together=False))
