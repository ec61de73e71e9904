"""Scatter-gather: sends a request to many nodes and collects their reports, with a timeout."""

import asyncio
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import Unavailable
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.pb.dispatcher_pb2 import ManagerMessage

SESSION_CHECK_S = 1.0


@dataclass(eq=False, slots=True)
class _Round[Report]:
    pending: set[str]
    reports: dict[str, Report] = field(default_factory=dict)
    done: asyncio.Event = field(default_factory=asyncio.Event)


class FanOut[Report]:
    """Runs any number of concurrent rounds, identified by id."""

    def __init__(self, ctx: ManagerContext, sessions: SessionRegistry, timeout_s: float) -> None:
        self._ctx = ctx
        self._sessions = sessions
        self._timeout_s = timeout_s
        self._rounds: dict[str, _Round[Report]] = {}

    async def gather(
        self,
        node_ids: Iterable[str],
        build_request: Callable[[str, str], ManagerMessage],
        timeout_s: float | None = None,
        *,
        patience_s: float = 0.0,
    ) -> dict[str, Report]:
        """Return the reports by node id. Nodes that are disconnected or too slow are omitted.

        `build_request` takes the round id and a node id, and returns the message for that node.
        `timeout_s` replaces the default timeout for this round. It is extended by up to
        `patience_s` while a node that has not reported keeps the session that got the request.
        """
        round_id = self._ctx.ids.new_id()
        current = self._rounds[round_id] = _Round[Report](set(node_ids))
        try:
            for node_id in sorted(current.pending):  # a fixed order lets simulations replay
                try:
                    self._sessions.send_request(node_id, build_request(round_id, node_id))
                except Unavailable:
                    current.pending.discard(node_id)
            sessions = {key: self._sessions.session_of(key) for key in current.pending}
            if current.pending:
                await self._wait(current, self._timeout_s if timeout_s is None else timeout_s)
            give_up_s = self._ctx.clock.monotonic() + patience_s
            while self._ctx.clock.monotonic() < give_up_s:
                if all(self._sessions.session_of(x) is not sessions[x] for x in current.pending):
                    break
                await self._wait(current, SESSION_CHECK_S)
        finally:
            del self._rounds[round_id]
        return current.reports

    def on_report(self, node_id: str, round_id: str, report: Report) -> None:
        """Accept a node's first report for a round. Late and duplicate reports are ignored."""
        current = self._rounds.get(round_id)
        if current is None or node_id not in current.pending:
            return
        current.reports[node_id] = report
        current.pending.discard(node_id)
        if not current.pending:
            current.done.set()

    async def _wait(self, current: _Round[Report], timeout_s: float) -> None:
        async with TaskGroup() as group:
            timer = group.create_task(self._ctx.clock.sleep(timeout_s))
            waiting = group.create_task(current.done.wait())
            await asyncio.wait({timer, waiting}, return_when=asyncio.FIRST_COMPLETED)
            timer.cancel()
            waiting.cancel()
