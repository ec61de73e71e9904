"""The leader's notifier: checks the swarm's health, and runs one job for each receiver.

A job sends a message and then stores the receiver's state, so a message costs one write and is
also sent while nothing can be written. A leader that fails between the two has it repeated.
An incident is also stored before it is opened, so that the next leader can close it.
"""

import asyncio
from collections.abc import Collection, Iterator, Sequence
from functools import partial
from typing import Final

import structlog

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.notifications.plan import (
    EVENT_SEVERITIES,
    Occurrence,
    is_healthy_for,
    occurrence_of,
    queue_by_incident,
)
from swarmpy.core.notifications.receivers import keeps_incidents
from swarmpy.core.notifications.text import NO_LEADER, Writer
from swarmpy.core.notifications.tracker import CHECK_S, Tracker, key_of
from swarmpy.errors import SwarmPyError
from swarmpy.manager.auth.rbac import namespace_of
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.health.snapshot import take_snapshot
from swarmpy.manager.health.summary import health_of
from swarmpy.manager.keyed_jobs import KeyedJob, run_keyed_jobs
from swarmpy.manager.notifications.deployments import deployments
from swarmpy.manager.notifications.outbox import RETRIES_AT_ONCE, Outbox
from swarmpy.manager.queries.git_sources import after_commit
from swarmpy.pb.monitoring_pb2 import HealthProblem
from swarmpy.pb.notifications_pb2 import Receiver
from swarmpy.store.transaction import Transaction

log = structlog.get_logger()

IDLE_RATIO: Final = 20
"""In a large swarm, checks are spaced so that they take at most a twentieth of the time."""
CHECK_MAX_S: Final = 30.0


class Notifier:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx
        self._tracker = Tracker(ctx.clock.monotonic())
        self._problems: Sequence[HealthProblem] = ()
        self._occurrences: Sequence[Occurrence] = ()
        self._missing_managers: Collection[str] = ()
        self._checked = asyncio.Event()
        self._retries = asyncio.Semaphore(RETRIES_AT_ONCE)

    async def run(self) -> None:
        """Return when the last receiver has been removed."""
        ctx = self._ctx
        async with TaskGroup() as group:
            jobs = group.create_task(run_keyed_jobs(ctx.store, "receivers", self._jobs, "receiver"))
            took_s = 0.0
            while len(ctx.store.view.receivers):
                await ctx.clock.sleep(min(max(CHECK_S, IDLE_RATIO * took_s), CHECK_MAX_S))
                try:
                    await ctx.read()  # a leader that is cut off must send nothing
                except SwarmPyError:
                    continue
                started_s = ctx.clock.monotonic()
                await self._check()
                took_s = ctx.clock.monotonic() - started_s
            jobs.cancel()

    async def _check(self) -> None:
        view, snapshot = self._ctx.store.view, take_snapshot(self._ctx)
        occurrences = [
            occurrence_of(event, namespace_of(view, event))
            for event in view.events
            if event.reason in EVENT_SEVERITIES
        ]
        for one in (one for one in occurrences if one.problem.kind == "service"):
            one.problem.cause += after_commit(view, one.problem.namespace)
        if any(row.deployments_since_ms for row in view.receivers):
            occurrences += deployments(view)
        announced = {key_of(one) for row in view.receivers for one in row.state.reported}
        health = await self._ctx.executor(partial(health_of, snapshot, announced=announced))
        self._problems, self._occurrences = health.problems, occurrences
        self._missing_managers = snapshot.managers - snapshot.reachable
        self._tracker.observe(health.problems, self._ctx.clock.monotonic())
        self._checked.set()
        self._checked.clear()

    def _jobs(self) -> Iterator[KeyedJob]:
        for row in self._ctx.store.view.receivers:
            yield (row.id, row.generation), partial(self._serve, row)

    async def _serve(self, row: Receiver) -> None:
        ctx, outbox = self._ctx, Outbox(self._ctx, row, self._retries)
        missing: Collection[str] | None = None
        while True:
            await self._checked.wait()
            if not row.heartbeat:
                outbox.plan(self._tracker, self._occurrences)
            elif is_healthy_for(row, self._problems, list(ctx.store.view.receivers)):
                await outbox.send_heartbeat()
            if keeps_incidents(row):
                # The manager that has reported NoLeader may have been restarted or removed since.
                if self._tracker.knows_ends and missing != (missing := self._missing_managers):
                    writer = Writer(ctx.store.view.cluster.id, ctx.now_ms)
                    queue_by_incident(
                        outbox.receiver.state, writer.incident(NO_LEADER, is_open=False)
                    )
                await self._store(outbox.receiver)
            while await outbox.send_next():
                outbox.plan(self._tracker, self._occurrences)
                await self._store(outbox.receiver)
            await self._store(outbox.receiver)

    async def _store(self, receiver: Receiver) -> None:
        """Store the state if it has changed. After a failure, the next check tries again."""

        def is_outdated(row: Receiver | None) -> bool:
            is_current = row is not None and row.generation == receiver.generation
            return is_current and row is not None and row.state != receiver.state

        def decide(tx: Transaction) -> None:
            if is_outdated(tx.view.receivers.find(receiver.id)):
                with tx.receivers.edit(receiver.id) as edited:
                    edited.state.CopyFrom(receiver.state)

        try:
            if is_outdated(self._ctx.store.view.receivers.find(receiver.id)):
                await self._ctx.write(decide)
        except SwarmPyError as error:
            log.warning("receiver_not_stored", receiver=receiver.name, error=error.message)
