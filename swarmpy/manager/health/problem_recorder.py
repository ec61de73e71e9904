"""Records the start and the end of each problem as events, on the leader.

Most problems follow a write, at once or after a grace period. So the checks are frequent after a
write and then slow down. An idle swarm still needs a few, because a certificate expires and a
backup becomes overdue without any write.
"""

from functools import partial
from typing import Final

import structlog

from swarmpy.core.model.events import RecordEvent
from swarmpy.core.status.problem_events import OpenProblems, start_event
from swarmpy.errors import SwarmPyError
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.controllers.base import wait_for_either
from swarmpy.manager.health.snapshot import TABLES, take_snapshot
from swarmpy.manager.health.summary import status_problems
from swarmpy.store.transaction import Transaction

log = structlog.get_logger()

CHECK_S: Final = 10.0
IDLE_WAIT_SHARE: Final = 0.25
"""The further wait between two checks, as a share of the time since the last write."""
IDLE_WAIT_MAX_S: Final = 600.0
PAUSE_RATIO: Final = 50
"""In a large swarm, the pause after a check is this multiple of its duration."""
PAUSE_MAX_S: Final = 60.0
EVENTS_PER_CHECK: Final = 100


class ProblemRecorder:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx
        self._open: OpenProblems | None = None
        """None if it has to be read from the stored events."""

    async def run(self) -> None:
        """Check until cancelled."""
        clock = self._ctx.clock
        written_at_s = clock.monotonic()
        took_s = 0.0
        with self._ctx.store.watching((*TABLES, "events"), limit=1) as writes:
            while True:
                await clock.sleep(min(max(CHECK_S, PAUSE_RATIO * took_s), PAUSE_MAX_S))
                started_s = clock.monotonic()
                if writes.take():
                    written_at_s = started_s
                await self._try_check()
                took_s = clock.monotonic() - started_s
                wait_s = min(IDLE_WAIT_SHARE * (started_s - written_at_s), IDLE_WAIT_MAX_S)
                await wait_for_either(writes.ready(), clock.sleep(wait_s))

    async def _try_check(self) -> None:
        try:
            await self._check()
        except SwarmPyError as error:
            log.warning("problems_not_recorded", error=error.message)
            self._open = None  # the write may still succeed
        except Exception as error:  # a fault in a report must not end the leader's term
            log.exception("problem_check_failed", exc_info=error)

    async def _check(self) -> None:
        ctx = self._ctx
        if self._open is None:
            self._open = OpenProblems((await ctx.read()).events)
        snapshot = take_snapshot(ctx)
        problems = await ctx.executor(partial(status_problems, snapshot))
        stack_ids = {row.name: row.id for row in snapshot.view.stacks}
        present = (start_event(one, stack_ids.get(one.namespace, "")) for one in problems)
        stored = list(ctx.store.view.events)
        events = self._open.observe(present, stored, snapshot.now_ms)[:EVENTS_PER_CHECK]

        def decide(tx: Transaction) -> None:
            apply_actions(tx, list(map(RecordEvent, events)), ctx.ids, ctx.now_ms)

        if events:
            await ctx.write(decide)
            self._open.mark_recorded(events)
