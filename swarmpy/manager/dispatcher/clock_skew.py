"""Warns about nodes whose clock differs from the leader's, and about steps of the leader's.

A heartbeat that was delayed looks like one from a clock that is behind. Delays vary and skew does
not, so only a steady difference is reported.
"""

from dataclasses import dataclass
from functools import partial

import structlog

from swarmpy.core.model.clock_steps import CLOCK_STEPPED
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import ClockSteps
from swarmpy.manager.events import record_node_event
from swarmpy.store.transaction import Transaction

log = structlog.get_logger()

STEADY_FOR_S = 30.0
STEADY_WITHIN_S = 1.0


@dataclass(frozen=True, slots=True)
class Observation:
    skew_s: float
    since_s: float


class ClockSkewMonitor:
    """Records at most one event per node and leadership term."""

    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx
        self._observed: dict[str, Observation] = {}
        self._reported: set[str] = set()
        self._steps = ClockSteps(ctx.clock)

    async def check(self, node_id: str, sent_at_ms: int) -> None:
        """Compare a heartbeat's time with this manager's clock."""
        if step_s := self._steps.take_s():
            await self._ctx.write(partial(self._record_step, step_s))
        skew_s = (sent_at_ms - self._ctx.now_ms) / 1000
        if abs(skew_s) <= self._ctx.settings.agent_clock_skew_s or node_id in self._reported:
            self._observed.pop(node_id, None)
            return
        now_s, first = self._ctx.clock.monotonic(), self._observed.get(node_id)
        if first is None or abs(skew_s - first.skew_s) > STEADY_WITHIN_S:
            if first is None:
                self._forget_removed_nodes()
            self._observed[node_id] = Observation(skew_s, now_s)
        elif now_s - first.since_s >= STEADY_FOR_S:
            self._reported.add(node_id)
            await self._report(node_id, skew_s)

    def _record_step(self, step_s: float, tx: Transaction) -> None:
        ctx, direction = self._ctx, "forward" if step_s > 0 else "back"
        with tx.clusters.edit(tx.view.cluster.id) as cluster:
            cluster.clock_stepped_at_ms = ctx.now_ms
        if node := tx.view.nodes.find(ctx.node_id):
            message = f"the leader's clock was set {direction} by {abs(step_s):.0f} s"
            record_node_event(ctx, tx, node, CLOCK_STEPPED, message, warning=True)

    def _forget_removed_nodes(self) -> None:
        nodes = self._ctx.store.view.nodes
        self._observed = {key: seen for key, seen in self._observed.items() if key in nodes}
        self._reported = {key for key in self._reported if key in nodes}

    async def _report(self, node_id: str, skew_s: float) -> None:
        log.warning("clock_skew", node=node_id, skew_s=skew_s)

        def decide(tx: Transaction) -> None:
            node = tx.view.nodes.get(node_id)
            ahead = "ahead of" if skew_s > 0 else "behind"
            message = f"its clock is {abs(skew_s):.0f} s {ahead} the manager's: run NTP on both"
            record_node_event(self._ctx, tx, node, "ClockSkew", message, warning=True)

        await self._ctx.write(decide)
