"""Reports that a manager has no leader, to the receivers in its own replica.

Nothing can be stored without a leader, so the managers cannot agree on who reports. Of those that
reach each other, the one with the lowest node id does. It also reports the end.
"""

import asyncio
from copy import copy
from typing import Final

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.events import node_name
from swarmpy.core.model.node import reboot_phase
from swarmpy.core.notifications.receivers import keeps_incidents
from swarmpy.core.notifications.tracker import CHECK_S, DELAY_S, Tracker
from swarmpy.errors import NoLeader, lost_managers_hint
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.health.slow_disks import slow_disk_error
from swarmpy.manager.notifications.outbox import RETRIES_AT_ONCE, Outbox
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_OK, HealthProblem

TAKEOVER_S: Final = DELAY_S + 3 * CHECK_S
"""After this time, a manager that has left the report to another assumes that it was sent."""


class QuorumReporter:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx
        self._tracker = Tracker(ctx.clock.monotonic())
        self._outboxes: dict[str, Outbox] = {}
        """Empty unless this manager reports."""

    async def run(self) -> None:
        """Handle the next time without a leader, until its messages are delivered or expire."""
        async for leadership in self._ctx.consensus.watch_leadership():
            if leadership.leader_id is None:
                break
        self._outboxes.clear()
        clock, tracker = self._ctx.clock, self._tracker
        had_leader = False
        while True:
            await clock.sleep(CHECK_S)
            tracker.observe(problems := self._problems(), clock.monotonic())
            if not self._outboxes and self._is_reporter():
                self._open_outboxes()
            outboxes = [
                outbox
                for row_id, outbox in self._outboxes.items()
                if row_id in self._ctx.store.view.receivers
            ]
            async with TaskGroup() as group:
                for outbox in outboxes:
                    if problems and had_leader and keeps_incidents(outbox.receiver):
                        for reported in outbox.receiver.state.reported:
                            reported.severity = SEVERITY_OK  # that leader may have closed it
                    outbox.plan(tracker)
                    if outbox.has_queue:
                        group.create_task(outbox.send_next())
            had_leader = not problems
            if not (any(tracker) or any(outbox.has_queue for outbox in outboxes)):
                return

    def _reachable(self) -> frozenset[str]:
        consensus = self._ctx.consensus
        return (consensus.reachable() | {self._ctx.node_id}).intersection(consensus.members())

    def _problems(self) -> list[HealthProblem]:
        ctx, members = self._ctx, self._ctx.consensus.members()
        if ctx.consensus.leadership.leader_id is not None or ctx.node_id not in members:
            return []
        nodes, reachable = ctx.store.view.nodes, self._reachable()
        away = [nodes.find(key) for key in members.keys() - reachable]
        if away and all(x and reboot_phase(x) and ctx.now_ms < x.reboot.deadline_ms for x in away):
            return []
        missing = sorted(node_name(nodes.find(one), one) for one in members.keys() - reachable)
        counts = NoLeader.counted(len(reachable), len(members)).message
        unreachable = ", ".join(missing) or "none"
        problem = HealthProblem(
            severity=SEVERITY_CRITICAL,
            reason="NoLeader",
            kind="manager",
            id=ctx.node_id,
            name=node_name(nodes.find(ctx.node_id), ctx.node_id),
            cause=f"as seen from this manager, {counts}; unreachable: {unreachable}",
            remedy="start or unlock the other managers, or repair the network between them; "
            + lost_managers_hint(on_manager=True),
        )
        if disk_error := slow_disk_error(ctx):
            problem.cause, problem.remedy = disk_error.message, disk_error.remedy
        return [problem]

    def _is_reporter(self) -> bool:
        is_due = any(track.is_due and track.present_s <= TAKEOVER_S for track in self._tracker)
        has_leader = self._ctx.consensus.leadership.leader_id is not None
        return is_due and not has_leader and min(self._reachable(), default="") == self._ctx.node_id

    def _open_outboxes(self) -> None:
        retries = asyncio.Semaphore(RETRIES_AT_ONCE)
        for row in self._ctx.store.view.receivers:
            if not row.heartbeat:
                fresh = copy(row)
                fresh.ClearField("state")
                self._outboxes[row.id] = Outbox(self._ctx, fresh, retries)
