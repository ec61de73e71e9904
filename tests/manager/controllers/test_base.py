"""A controller reconciles the current state after a change or at a requeue time."""

import asyncio
import random
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager

import pytest

from swarmpy.core.model.actions import CreateTask, Decision, SetDesiredState
from swarmpy.errors import Conflict, NotLeader, OutcomeUnknown, SwarmPyError, WrongState
from swarmpy.manager.controllers.base import (
    MAX_KEYS_PER_PASS,
    MAX_PASS_INTERVAL_S,
    MAX_STALE_REQUEUES,
    PASS_BURST,
    PASS_INTERVAL_S,
    REFUSED_RETRY_S,
    Controller,
    rerun_if_refused,
)
from swarmpy.pb.types_pb2 import TASK_STATE_REMOVE
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange
from tests.manager.manual_clock import ManualClock, settle
from tests.support.builders import service, task


class Log:
    """Applies proposals immediately, after first raising any errors in `failures`."""

    def __init__(self, store: Store) -> None:
        self.entries = 0
        self.failures: list[SwarmPyError] = []
        self._store = store
        store.connect(self.propose)

    async def propose(self, entry: bytes) -> int:
        if self.failures:
            raise self.failures.pop(0)
        self.entries += 1
        self._store.apply(self.entries, entry)
        return self.entries


class Recorder(Controller):
    """One key per service. Returns each of the test's `decisions` once."""

    tables = ("services",)

    def __init__(self, store: Store, clock: ManualClock) -> None:
        super().__init__(store, clock, IdSource(random.Random(1)))
        self.decisions: dict[str, list[Decision]] = {}
        self.calls: list[tuple[str, int]] = []

    def keys(self, view: View) -> Iterable[str]:
        return [row.id for row in view.services]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        return [change.id]

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        self.calls.append((key, now_ms))
        planned = self.decisions.get(key)
        return planned.pop(0) if planned else Decision()


class Harness:
    """A store, a log and a controller."""

    def __init__(self, clock: ManualClock | None = None) -> None:
        self.clock = clock or ManualClock()
        self.store = Store(self.clock, IdSource(random.Random(2)), guarded=True)
        self.log = Log(self.store)
        self.controller = Recorder(self.store, self.clock)

    async def put(self, *service_ids: str) -> None:
        async with self.store.update() as tx:
            for service_id in service_ids:
                tx.services.create(service(service_id))

    async def touch(self, service_id: str) -> None:
        async with self.store.update() as tx:
            with tx.services.edit(service_id) as row:
                row.job_iteration += 1

    def reconciled(self) -> list[str]:
        """Return the keys that were reconciled since the last call."""
        keys = [key for key, _ in self.controller.calls]
        self.controller.calls.clear()
        return keys

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        async with asyncio.TaskGroup() as group:
            running = group.create_task(self.controller.run())
            await settle()
            yield
            running.cancel()


async def test_all_keys_are_reconciled_at_start_and_then_only_changed_ones() -> None:
    harness = Harness()
    await harness.put("a", "b")
    async with harness.running():
        assert harness.reconciled() == ["a", "b"]
        await harness.touch("b")
        await settle()
        assert harness.reconciled() == ["b"]
        await harness.clock.advance(3600)
        assert harness.reconciled() == [], "without a change or a requeue it sleeps"


async def test_actions_of_several_keys_are_committed_in_one_transaction() -> None:
    harness = Harness()
    await harness.put("a", "b")
    for key in ("a", "b"):
        harness.controller.decisions[key] = [Decision((CreateTask(task("", of=service(key))),))]
    async with harness.running():
        assert {row.service_id for row in harness.store.view.tasks} == {"a", "b"}
        assert harness.log.entries == 2


async def test_a_decision_can_requeue_its_key() -> None:
    harness = Harness()
    await harness.put("a")
    harness.controller.decisions["a"] = [Decision(requeue_at_ms=harness.clock.now_ms + 500)]
    async with harness.running():
        assert harness.reconciled() == ["a"]
        await harness.clock.advance(0.499)
        assert harness.reconciled() == []
        await harness.clock.advance(0.001)
        assert harness.reconciled() == ["a"]
        await harness.clock.advance(10)
        assert harness.reconciled() == []


async def test_a_commit_wakes_the_controller_while_a_requeue_is_pending() -> None:
    harness = Harness()
    await harness.put("a", "b")
    harness.controller.decisions["a"] = [Decision(requeue_at_ms=harness.clock.now_ms + 500)]
    async with harness.running():
        harness.reconciled()
        await harness.touch("b")
        await settle()
        assert harness.reconciled() == ["b"]
        await harness.clock.advance(0.5)
        assert harness.reconciled() == ["a"]


async def test_the_latest_decision_replaces_the_requeue_time() -> None:
    harness = Harness()
    await harness.put("a")
    now_ms = harness.clock.now_ms
    harness.controller.decisions["a"] = [
        Decision(requeue_at_ms=now_ms + 500),
        Decision(requeue_at_ms=now_ms + 900),
        Decision(),
    ]
    async with harness.running():
        await harness.touch("a")
        await harness.clock.advance(0.5)
        assert harness.reconciled() == ["a", "a"], "the first requeue was replaced"
        await harness.clock.advance(0.4)
        assert harness.reconciled() == ["a"]


@pytest.mark.parametrize("now_ms", [1001, 1_754_200_001_002, 1_754_200_001_005])
async def test_a_requeue_fires_at_its_millisecond_despite_float_rounding(now_ms: int) -> None:
    harness = Harness(ManualClock((now_ms - 7) / 1000))
    await harness.put("a")
    harness.controller.decisions["a"] = [Decision(requeue_at_ms=now_ms)]
    async with harness.running():
        await harness.clock.advance(0.007)
        assert harness.controller.calls[1:] == [("a", now_ms)]


async def test_an_immediate_requeue_lets_other_work_run_in_between() -> None:
    harness = Harness()
    await harness.put("a")
    harness.controller.decisions["a"] = [Decision(requeue_at_ms=0)] * 10
    async with harness.running():
        assert harness.reconciled() == ["a"]
        await harness.clock.advance(0.001)
        assert harness.reconciled() == ["a"]


@pytest.mark.slow
async def test_superseded_requeues_do_not_accumulate() -> None:
    harness = Harness()
    await harness.put("a")
    far_ms = harness.clock.now_ms + 10_000_000
    harness.controller.decisions["a"] = [
        Decision(requeue_at_ms=far_ms + i) for i in range(MAX_STALE_REQUEUES * 2)
    ]
    async with harness.running():
        while harness.controller.decisions["a"]:
            await harness.touch("a")
            await harness.clock.jump(PASS_INTERVAL_S)
        assert len(harness.controller._requeue_heap) <= MAX_STALE_REQUEUES + 2
        harness.reconciled()
        await harness.clock.advance(20_000)
        assert harness.reconciled() == ["a"]


@pytest.mark.parametrize("error", [Conflict("changed"), OutcomeUnknown("leader lost")])
async def test_a_failed_commit_is_decided_again(error: SwarmPyError) -> None:
    harness = Harness()
    await harness.put("a")
    planned = Decision((CreateTask(task("", of=service("a"))),))
    harness.controller.decisions["a"] = [planned, planned]
    harness.log.failures = [error]
    async with harness.running():
        assert harness.reconciled() == ["a", "a"]
        assert len(harness.store.view.tasks) == 1


async def test_losing_leadership_stops_the_controller() -> None:
    harness = Harness()
    await harness.put("a")
    harness.controller.decisions["a"] = [Decision((CreateTask(task("", of=service("a"))),))]
    harness.log.failures = [NotLeader.ask("other:1")]
    with pytest.raises(NotLeader):
        await harness.controller.run()


async def test_a_decision_on_a_stale_object_is_discarded_and_repeated() -> None:
    harness = Harness()
    await harness.put("a")
    async with harness.store.update() as tx:
        tx.tasks.create(task("t1", of=service("a")))
    stop = Decision((SetDesiredState("t1", TASK_STATE_REMOVE),))
    harness.controller.decisions["a"] = [stop, stop]
    applied = harness.log.propose

    async def slow(entry: bytes) -> int:
        harness.store.connect(applied)
        async with harness.store.update() as tx:
            with tx.tasks.edit("t1") as row:
                row.pending_reason = "concurrent write"
        return await applied(entry)

    harness.store.connect(slow)
    async with harness.running():
        assert harness.reconciled() == ["a", "a"]
    row = harness.store.view.tasks.get("t1")
    assert row.desired_state == TASK_STATE_REMOVE
    assert row.pending_reason == "concurrent write"


async def test_a_bug_in_a_decision_is_not_swallowed() -> None:
    harness = Harness()
    await harness.put("a")

    def broken(view: View, key: str, now_ms: int) -> Decision:
        raise AssertionError("a bug")

    harness.controller.decide = broken  # type: ignore[method-assign]
    with pytest.raises(AssertionError, match="a bug"):
        await harness.controller.run()


async def test_a_stream_of_commits_is_handled_in_few_passes() -> None:
    harness = Harness()
    await harness.put("a")
    async with harness.running():
        for _ in range(PASS_BURST):
            await harness.touch("a")
            await settle()
        assert len(harness.reconciled()) == PASS_BURST, "a burst is not delayed"
        for _ in range(100):
            await harness.touch("a")
            await settle()
        assert harness.reconciled() == []
        await harness.clock.advance(PASS_INTERVAL_S)
        assert harness.reconciled() == ["a"]
        await harness.touch("a")
        await harness.clock.advance(PASS_INTERVAL_S)
        assert harness.reconciled() == [], "a pass of many commits lengthens the interval"
        await harness.clock.advance(MAX_PASS_INTERVAL_S)
        assert harness.reconciled() == ["a"]


async def test_a_change_is_reconciled_before_the_rest_of_a_resync() -> None:
    harness = Harness()
    await harness.put(*(f"s{number}" for number in range(2 * MAX_KEYS_PER_PASS)))
    running = asyncio.create_task(harness.controller.run())
    await asyncio.sleep(0)
    harness.reconciled()
    await harness.put("new")
    await settle()
    first, *others = harness.reconciled()
    assert (first, len(others)) == ("new", MAX_KEYS_PER_PASS)
    running.cancel()
    await asyncio.wait([running])


async def test_other_tasks_run_while_many_keys_are_reconciled() -> None:
    harness = Harness()
    await harness.put(*(f"s{number}" for number in range(MAX_KEYS_PER_PASS + 1)))
    running = asyncio.create_task(harness.controller.run())
    await asyncio.sleep(0)
    assert len(harness.reconciled()) == MAX_KEYS_PER_PASS
    await settle()
    assert harness.reconciled() == [f"s{MAX_KEYS_PER_PASS}"]
    running.cancel()
    await asyncio.wait([running])


async def test_a_refused_key_is_retried_and_does_not_hold_back_the_others() -> None:
    harness = Harness()
    await harness.put("a", "b", "c")
    for key in "abc":
        planned = Decision((CreateTask(task("", of=service(key))),))
        harness.controller.decisions[key] = [planned] * 3

    def refuse_b(tx) -> None:
        if any(row.service_id == "b" for _, row in tx.tasks.written()):
            raise WrongState("a manager lacks a capability")

    harness.store.check = refuse_b
    async with harness.running():
        assert sorted(row.service_id for row in harness.store.view.tasks) == ["a", "c"]
        harness.store.check = lambda _tx: None
        await harness.clock.advance(REFUSED_RETRY_S)
        assert sorted(row.service_id for row in harness.store.view.tasks) == ["a", "b", "c"]


async def test_a_job_is_rerun_after_a_refusal_but_not_after_another_error() -> None:
    clock = ManualClock()
    errors = [ExceptionGroup("", [WrongState("refused")]), NotLeader("not the leader")]

    async def job() -> None:
        raise errors.pop(0)

    running = asyncio.create_task(rerun_if_refused(job, clock, "job"))
    await settle()
    assert not running.done()
    await clock.advance(REFUSED_RETRY_S)
    assert isinstance(running.exception(), NotLeader)
