"""The base class of controllers, and a runner for periodic tasks.

A controller is woken by store commits, decides key by key and commits the resulting actions. Work
that needs more than the store runs as a periodic task instead.
"""

import asyncio
import heapq
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Sequence
from itertools import islice
from typing import ClassVar

import structlog

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.concurrency.ticks import next_tick
from swarmpy.core.model.actions import MAX_ACTIONS_PER_DECISION, Action, Decision
from swarmpy.core.storage.survey import Survey
from swarmpy.errors import Conflict, OutcomeUnknown, StorageFull, SwarmPyError, WrongState
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.kubernetes.interface import KubernetesBackend
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange, Watch

log = structlog.get_logger()

FULL_DISK_RETRY_S = 1.0
"""Delay before a background task retries a write that failed because the disk is full."""
REFUSED_RETRY_S = 5.0
"""The same for a write that needs a capability which a manager lacks (manager/version_gate.py).

Another leader would be refused too, so this does not end the leadership as other errors do.
"""


async def rerun_if_refused(job: Callable[[], Awaitable[None]], clock: Clock, name: str) -> None:
    """Run `job`, and start it again whenever it fails with WrongState."""
    while True:
        try:
            await job()
        except* WrongState as errors:
            log.warning("leader_write_refused", task=name, error=str(errors.exceptions[0]))
        else:
            return
        await clock.sleep(REFUSED_RETRY_S)


async def run_periodically(
    step: Callable[[], Awaitable[None]], clock: Clock, interval_s: float, error_event: str
) -> None:
    """Run `step` until cancelled. A SwarmPyError is logged as `error_event` and is not fatal."""
    while True:
        try:
            await step()
        except SwarmPyError as error:
            log.warning(error_event, error=str(error))
        await next_tick(clock, interval_s)


async def wait_for_either(*waits: Coroutine[None, None, None]) -> None:
    """Return when the first of `waits` has finished, and cancel the others."""
    async with TaskGroup() as group:
        race = [group.create_task(wait) for wait in waits]
        await asyncio.wait(race, return_when=asyncio.FIRST_COMPLETED)
        for task in race:
            task.cancel()


MAX_STALE_REQUEUES = 1000
"""Superseded requeue entries that may stay in the heap before it is rebuilt."""
MAX_WAIT_S = 30.0
CLOCK_STEP_S = 5.0
"""Requeue times are on the wall clock, so their keys are decided again after a larger step."""


PASS_INTERVAL_S = 0.04
"""Time between a controller's passes while commits keep arriving. Higher: larger transactions and
less CPU per object, but a busy swarm reacts later.
"""
PASS_INTERVAL_PER_COMMIT_S = 0.02
MAX_PASS_INTERVAL_S = 0.12
"""The interval grows with the commits of the last pass, which it does above 50 commits a second."""
PASS_BURST = 50
"""Passes that may follow each other without a pause, so that single changes are never delayed."""
MAX_KEYS_PER_PASS = 200
MAX_PASS_S = 0.05
"""A pass begins no further key after this time, so that large services do not block the loop."""
MAX_BACKLOG_PASS_S = 0.004
"""The same for the backlog. Every controller of a new leader has one, and an API call waits for
each of them several times.
"""


class ClockSteps:
    """Detects that the wall clock was set, by comparing it with the monotonic clock."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._offset_s = clock.now() - clock.monotonic()

    def take_s(self) -> float:
        """Return the step since the last call, or 0. It is negative if the clock was set back."""
        before_s, self._offset_s = self._offset_s, self._clock.now() - self._clock.monotonic()
        return step_s if abs(step_s := self._offset_s - before_s) > CLOCK_STEP_S else 0.0


class Controller(ABC):
    """A level-triggered controller. It acts on the current state rather than on events, so a missed
    event or a new leader needs no special handling.
    """

    tables: ClassVar[tuple[str, ...]]
    """The tables that the controller watches."""
    kubernetes: KubernetesBackend | None = None
    ask_nodes: Callable[[Survey], Awaitable[None]] | None = None
    leader_id: str = ""
    """The leader sets these three before `run`."""

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        self.store = store
        self._clock = clock
        self._clock_steps = ClockSteps(clock)
        self._ids = ids
        self._due: dict[str, None] = {}
        self._backlog: dict[str, None] = {}
        """Keys that are due only because of a resync. Few need an action, so changes go first."""
        self._alone: set[str] = set()
        """Keys of a refused transaction. Each gets its own, so that the others can proceed."""
        self._requeue_heap: list[tuple[int, str]] = []
        self._requeue_at: dict[str, int] = {}
        self._pass_tokens = float(PASS_BURST)
        self._last_pass_s = clock.monotonic()
        self._pass_interval_s = PASS_INTERVAL_S

    @abstractmethod
    def keys(self, view: View) -> Iterable[str]:
        """Return every key that this controller reconciles."""

    @abstractmethod
    def affected_keys(self, change: RowChange) -> Iterable[str]:
        """Return the keys that a change may affect. Task changes have their own method."""

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        """Return the keys that one commit's changes to a service's tasks may affect.

        There are thousands of task changes per second, and most are irrelevant to most controllers.
        """
        raise AssertionError("a controller that watches tasks must override this method")

    @abstractmethod
    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        """Return the actions that reconcile `key`, whose object may have been deleted. Pure."""

    async def gather(self) -> Iterable[str]:
        """Collect what the last pass lacked besides the store. Return the keys to decide again."""
        return ()

    async def run(self) -> None:
        """Reconcile keys until cancelled."""
        with self.store.watching(self.tables) as watch:
            while True:
                if not self._has_work:
                    await self._wait(watch)
                    if len(watch):
                        await self._pace(watch)
                self._collect(watch)
                if self._has_work:
                    await self._reconcile_due()
                    self._due.update(dict.fromkeys(await self.gather()))
                if self._has_work:
                    await asyncio.sleep(0)  # a pass without actions has not yielded

    @property
    def _has_work(self) -> bool:
        return bool(self._due or self._backlog)

    async def _wait(self, watch: Watch) -> None:
        """Wait for a commit or a requeue deadline."""
        if not self._requeue_heap:
            await watch.ready()
            return
        delay_ms = self._requeue_heap[0][0] - self._now_ms()
        if delay_ms > 0:
            await wait_for_either(
                watch.ready(), self._clock.sleep(min(delay_ms / 1000, MAX_WAIT_S))
            )

    async def _pace(self, watch: Watch) -> None:
        """Limit the rate of passes with a token bucket, so that each handles many commits."""
        now_s = self._clock.monotonic()
        earned = max(0.0, now_s - self._last_pass_s) / self._pass_interval_s
        self._pass_tokens = min(self._pass_tokens + earned, PASS_BURST) - 1
        self._last_pass_s = now_s
        if self._pass_tokens < 0:
            await self._clock.sleep(-self._pass_tokens * self._pass_interval_s)
            self._pass_tokens, self._last_pass_s = 0.0, self._clock.monotonic()
        interval_s = max(PASS_INTERVAL_S, len(watch) * PASS_INTERVAL_PER_COMMIT_S)
        self._pass_interval_s = min(interval_s, MAX_PASS_INTERVAL_S)

    def _collect(self, watch: Watch) -> None:
        now_ms = self._now_ms()
        while self._requeue_heap and self._requeue_heap[0][0] <= now_ms:
            at_ms, key = heapq.heappop(self._requeue_heap)
            if self._requeue_at.get(key) == at_ms:
                del self._requeue_at[key]
                self._due[key] = None
        if self._clock_steps.take_s():
            self._backlog.update(dict.fromkeys(self._requeue_at))
        for commit in watch.take():
            if commit.resync:
                self._backlog.update(dict.fromkeys(self.keys(self.store.view)))
            for change in commit.others:
                self._due.update(dict.fromkeys(self.affected_keys(change)))
            for service_id, changes in commit.tasks_of.items():
                self._due.update(dict.fromkeys(self.affected_keys_for_tasks(service_id, changes)))

    async def _reconcile_due(self) -> None:
        """Reconcile due keys until the transaction is full, then commit it."""
        now_ms = self._now_ms()
        decided: list[str] = []
        actions = 0
        try:
            async with self.store.update() as tx:
                for key in self._keys_of_pass():
                    if actions >= MAX_ACTIONS_PER_DECISION or tx.is_full:
                        break
                    if decided and key in self._alone:
                        continue
                    self._due.pop(key, None)
                    self._backlog.pop(key, None)
                    decided.append(key)
                    decision = self.decide(self.store.view, key, now_ms)
                    apply_actions(tx, self._actions_that_fit(tx, key, decision), self._ids, now_ms)
                    actions += len(decision.actions)
                    self._requeue(key, decision.requeue_at_ms, now_ms)
                    if key in self._alone:
                        self._alone.remove(key)
                        break
        except Conflict, OutcomeUnknown:
            self._due.update(dict.fromkeys(decided))
        except WrongState as error:
            self._alone.update(decided)
            if len(decided) > 1:
                self._due.update(dict.fromkeys(decided))
            else:
                log.warning("leader_write_refused", task=type(self).__name__, error=str(error))
                self._requeue(decided[0], now_ms + round(REFUSED_RETRY_S * 1000), now_ms)
        except StorageFull:
            self._due.update(dict.fromkeys(decided))
            await self._clock.sleep(FULL_DISK_RETRY_S)

    def _keys_of_pass(self) -> Iterator[str]:
        """Yield due keys and then keys of the backlog, each for a limited time and at most once."""
        for keys, limit_s in ((self._due, MAX_PASS_S), (self._backlog, MAX_BACKLOG_PASS_S)):
            until_s = self._clock.monotonic() + limit_s
            for key in list(islice(keys, MAX_KEYS_PER_PASS)):
                yield key
                if self._clock.monotonic() > until_s:
                    break

    def _actions_that_fit(self, tx: Transaction, key: str, decision: Decision) -> Iterator[Action]:
        """Yield actions until the transaction is full. If any are left, the key stays due."""
        for done, action in enumerate(decision.actions):
            if tx.is_full and done in decision.split_points:
                self._due[key] = None
                return
            yield action

    def _requeue(self, key: str, at_ms: int | None, now_ms: int) -> None:
        """Requeue `key` at `at_ms`, replacing any earlier requeue time.

        The minimum delay is one millisecond, so that a key that always requeues immediately cannot
        starve the others.
        """
        if at_ms is not None:
            at_ms = max(at_ms, now_ms + 1)
        if at_ms == self._requeue_at.get(key):
            return
        self._requeue_at.pop(key, None)
        if at_ms is not None:
            self._requeue_at[key] = at_ms
            heapq.heappush(self._requeue_heap, (at_ms, key))
        if len(self._requeue_heap) > len(self._requeue_at) + MAX_STALE_REQUEUES:
            self._requeue_heap = [(at_ms, key) for key, at_ms in self._requeue_at.items()]
            heapq.heapify(self._requeue_heap)

    def _now_ms(self) -> int:
        return round(self._clock.now() * 1000)
