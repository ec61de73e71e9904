"""Stores the task statuses that agents report, batching the newest per task into one commit.

session a ──┐                        at most every 50 ms
session b ──┼──> newest per task ──> one transaction ──> acknowledged
session c ──┘
"""

import asyncio
from collections import deque
from collections.abc import Iterable

import structlog

from swarmpy.core.findings.catalogue.traffic import requests_cut
from swarmpy.core.findings.finding import sentence
from swarmpy.core.model.events import service_event
from swarmpy.core.model.service import is_current_version
from swarmpy.core.model.task import is_ready, is_valid_transition, resuming_since_ms, should_run
from swarmpy.core.orchestrator.pod_events import pod_events
from swarmpy.core.status.crashes import new_crash, with_crash, with_memory_kill
from swarmpy.errors import Conflict, StorageFull
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.controllers.base import FULL_DISK_RETRY_S
from swarmpy.manager.controllers.verdicts import neighbors_of
from swarmpy.manager.deploy.history.stored import revisions_of
from swarmpy.manager.dispatcher.pacer import Pacer
from swarmpy.manager.dispatcher.session import Session
from swarmpy.manager.queries.image_pins import pin_reported_digests
from swarmpy.manager.queries.service_status import service_lookup
from swarmpy.manager.storage.volumes.inventory import adopt_identities
from swarmpy.pb.dispatcher_pb2 import TaskReport
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_ACCEPTED, TASK_STATE_REJECTED
from swarmpy.store.transaction import Transaction

log = structlog.get_logger()

STATUSES_PER_TRANSACTION = 500
"""Limits the size of one Raft log entry."""
STATUS_MAX_BYTES = 64 << 10


class StatusBatcher:
    """Collects reports from all sessions and commits them. Buffers at most one status per task."""

    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx
        self._newest: dict[str, TaskStatus] = {}
        self._unacknowledged: dict[Session, int] = {}
        self._wake = asyncio.Event()

    def report(self, session: Session, reports: Iterable[TaskReport]) -> None:
        """Accept a batch of reports from a session.

        A report is acknowledged once it is stored or discarded. It is discarded if its task was
        deleted, belongs to another node, or already has a later state.
        """
        for report in reports:
            if self._is_valid(session, report):
                known = self._newest.get(report.task_id)
                if known is None or report.status.state >= known.state:
                    self._newest[report.task_id] = report.status
            sequence = max(report.sequence, self._unacknowledged.get(session, 0))
            self._unacknowledged[session] = sequence
            self._wake.set()

    async def run(self) -> None:
        """Commit buffered statuses until cancelled."""
        clock, pacer = self._ctx.clock, Pacer(self._ctx.settings.status_delay_s)
        while True:
            await self._wake.wait()
            if delay_s := pacer.take(clock.monotonic()):
                await clock.sleep(delay_s)
            self._wake.clear()
            await self._flush()

    async def _flush(self) -> None:
        """Commit the buffered statuses. On failure they stay buffered for the next attempt."""
        waiting, unacknowledged = dict(self._newest), dict(self._unacknowledged)
        try:
            rest = deque(waiting.items())
            while rest:
                async with self._ctx.store.update() as tx:
                    for _ in range(min(len(rest), STATUSES_PER_TRANSACTION)):
                        write_status(self._ctx, tx, *rest.popleft())
                        if tx.is_full:
                            break
        except StorageFull:
            await self._ctx.clock.sleep(FULL_DISK_RETRY_S)
            self._wake.set()
            return
        except Conflict:
            self._wake.set()
            return
        for task_id, status in waiting.items():
            if self._newest[task_id] is status:
                del self._newest[task_id]
        for session, sequence in unacknowledged.items():
            session.acknowledge(sequence)
            if self._unacknowledged[session] == sequence:
                del self._unacknowledged[session]

    def _is_valid(self, session: Session, report: TaskReport) -> bool:
        """Validate a report before buffering it. This is safe because tasks never change nodes."""
        task = self._ctx.store.view.tasks.find(report.task_id)
        if task is None:
            return False
        state = report.status.state
        if task.node_id != session.node_id:
            log.warning("report_refused", task=task.id, node=session.node_id, reason="wrong node")
            return False
        if not TASK_STATE_ACCEPTED <= state <= TASK_STATE_REJECTED:
            log.warning("report_refused", task=task.id, node=session.node_id, state=state)
            return False
        if report.status.ByteSize() > STATUS_MAX_BYTES:
            log.warning("report_refused", task=task.id, node=session.node_id, reason="too large")
            return False
        return True


def write_status(ctx: ManagerContext, tx: Transaction, task_id: str, status: TaskStatus) -> None:
    """Write a status if the state transition is valid, and record the resulting events."""
    task = tx.view.tasks.find(task_id)
    if task is not None and is_valid_transition(task.status.state, status.state):
        with tx.tasks.edit(task_id) as edited:
            edited.status.CopyFrom(status)
            if edited.unready_since_ms and is_ready(edited):
                edited.unready_since_ms = 0
            elif status.unready and not edited.unready_since_ms and resuming_since_ms(edited):
                edited.unready_since_ms = ctx.now_ms
        tx.reserve(status.ByteSize())
        if status.image_digests:
            pin_reported_digests(tx, edited)
        if status.volume_identities:
            apply_actions(tx, adopt_identities(tx.view, task, status), ctx.ids, ctx.now_ms)
        apply_actions(tx, pod_events(task, status), ctx.ids, ctx.now_ms)
        _record_crash(ctx, tx, task, edited)
        if status.cut_requests and not task.status.cut_requests:
            _record_cut_requests(ctx, tx, edited)


def _record_cut_requests(ctx: ManagerContext, tx: Transaction, task: Task) -> None:
    """Add an event, and add the count to the stack's revision that has replaced the task."""
    service = tx.services.find(task.service_id)
    if service is None:
        return
    name, count = service.spec.name, task.status.cut_requests
    finding = requests_cut(name, count)
    event = service_event(service, finding.code, sentence(finding), warning=True)
    apply_actions(tx, [event], ctx.ids, ctx.now_ms)
    if not service.stack_id or is_current_version(service, task):
        return
    for row in revisions_of(tx.view, service.stack_id):
        # A service that was created again counts its versions from 1.
        is_own = row.created_at_ms >= service.created_at_ms
        if is_own and row.spec_versions.get(name) == service.spec_version:
            with tx.stack_revisions.edit(row.id) as revision:
                revision.cut_requests[name] += count
            return


def _record_crash(ctx: ManagerContext, tx: Transaction, old: Task, task: Task) -> None:
    """Add what is new in a task's status to its service's crash history."""
    crash, view, now_ms = new_crash(old, task), tx.view, ctx.now_ms
    if not (crash or task.status.memory_kill_ms > old.status.memory_kill_ms):
        return
    service = tx.services.find(task.service_id)
    if service is None or not (should_run(task) and is_current_version(service, task)):
        return
    if crash:
        neighbors = neighbors_of(view, service, 0, service_lookup(view))
        history = with_crash(service, task, crash, view.nodes.find(task.node_id), neighbors, now_ms)
    elif history := with_memory_kill(service, task, now_ms):
        event = service_event(service, "OutOfMemory", history.memory_kill, warning=True)
        apply_actions(tx, [event], ctx.ids, now_ms)
    if history is not None:
        with tx.services.edit(service.id) as edited:
            edited.crash_history.CopyFrom(history)
