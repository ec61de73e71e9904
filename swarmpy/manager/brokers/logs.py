"""Relays the logs of a service or task from agents to a client, without storing them.

    Logs call ──LogRequest──> session of each node
        ^                         the agent opens a new stream
        └──lines, warnings── PublishLogs <──┘

An unresponsive node causes a warning and does not fail the call. An agent responds to every
request, if only with one empty chunk that carries the request id.

In follow mode, a task's logs are requested once it has started, and from the first line if it
starts during the call. A failed request is retried from where it stopped.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

import structlog

from swarmpy.core.container.log_cursor import LogCursor, resume_all
from swarmpy.core.model.events import node_name
from swarmpy.errors import NotFound, Unavailable
from swarmpy.interfaces import Clock
from swarmpy.manager.cancel_scope import Leash, until_first_ends
from swarmpy.manager.context import Seat
from swarmpy.manager.dispatcher.session_registry import Roster
from swarmpy.manager.server import Send
from swarmpy.pb.control_pb2 import LogsResponse
from swarmpy.pb.dispatcher_pb2 import (
    LogChunk,
    LogLine,
    LogOptions,
    LogRequest,
    ManagerMessage,
    PublishLogsResponse,
)
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, TASK_STATE_ACCEPTED, TASK_STATE_STARTING
from swarmpy.rpc.peer import Peer
from swarmpy.store.view import View

log = structlog.get_logger()

BATCHES_WAITING = 64
"""Batches of lines buffered for a slow client before backpressure reaches the agents."""


@dataclass(frozen=True, slots=True)
class LogTarget:
    """The tasks whose logs are requested."""

    tasks: Callable[[View], Iterable[Task]]
    may_grow: Callable[[View], bool]
    """Whether more tasks may produce logs: the service still exists, or the task has not
    started.
    """


@dataclass(eq=False, slots=True)
class TaskLog:
    """The read position in one task's logs."""

    node_id: str
    cursor: LogCursor
    reads_all: bool
    """The task started after the call, or was read in part: the call's `tail` does not apply."""
    part: Part | None = None
    """The request that is reading it."""
    done: bool = False


@dataclass(eq=False, slots=True)
class Part:
    """One log request to one node, on behalf of a subscription."""

    request_id: str
    node_id: str
    node_name: str
    tasks: dict[str, TaskLog]
    reads_all: bool
    heard_at: float
    attached: bool = False
    ended: bool = False
    leash: Leash = field(default_factory=Leash)


@dataclass(slots=True)
class Outage:
    """A period in which a node's logs cannot be read."""

    since: float
    retry_at: float
    reason: str
    reported: bool = False
    is_down: bool = False
    """The outage was reported and the node is down, so the call no longer waits for it."""


class Answer:
    """One Logs call: its node requests, and a bounded queue between them and the client."""

    def __init__(self, clock: Clock, options: LogOptions) -> None:
        self.options = options
        self._clock = clock
        self._lines: asyncio.Queue[LogsResponse] = asyncio.Queue(BATCHES_WAITING)
        self._warnings: list[str] = []
        self._changed = asyncio.Event()
        self._room = asyncio.Event()
        self.parts: list[Part] = []
        """The requests that are open."""
        self.tasks: dict[str, TaskLog] = {}
        self.outages: dict[str, Outage] = {}
        """By node id; only while following."""

    @property
    def complete(self) -> bool:
        """Whether every node has finished and everything was sent to the client."""
        ended = all(task.done or self._is_given_up(task) for task in self.tasks.values())
        return ended and self._lines.empty() and not self._warnings

    def _is_given_up(self, task: TaskLog) -> bool:
        outage = self.outages.get(task.node_id)
        return task.part is None and outage is not None and outage.is_down

    async def changed(self) -> None:
        """Wait until there may be something to send, or the subscription may be complete."""
        await self._changed.wait()
        self._changed.clear()

    def nudge(self) -> None:
        """Wake the task that waits in `changed`."""
        self._changed.set()

    def take(self) -> list[LogsResponse]:
        """Remove and return the responses that are queued for the client."""
        taken = []
        if self._warnings:
            taken.append(LogsResponse(warnings=self._warnings))
            self._warnings = []
        while not self._lines.empty():
            taken.append(self._lines.get_nowait())
        self._room.set()
        return taken

    async def add(self, part: Part, lines: Iterable[LogLine]) -> None:
        """Queue lines of the requested tasks, labelled with the node's authenticated id.

        Blocks while the queue is full.
        """
        part.heard_at = math.inf  # backpressure must not count as a node timeout
        while self._lines.full():
            self._room.clear()
            await self._room.wait()
        # No await from here on: a line that a cursor has admitted must reach the client.
        response = LogsResponse(lines=[line for line in lines if self._admits(part, line)])
        for line in response.lines:
            line.node_id = part.node_id
        if response.lines:
            self._lines.put_nowait(response)
            self.nudge()
        part.heard_at = self._clock.monotonic()

    def warn(self, warning: str) -> None:
        """Queue a warning about missing logs for the client."""
        log.warning("logs_incomplete", warning=warning)
        self._warnings.append(warning)
        self.nudge()

    def _admits(self, part: Part, line: LogLine) -> bool:
        task = part.tasks.get(line.task_id)
        if task is None or part.ended:
            return False
        return not self.options.follow or task.cursor.admits(line)


RETRY_S = 1.0
"""Delay before a failed request is retried in follow mode."""
REQUESTS_PER_NODE = 8
"""Open requests from one call to one node before they are merged. An agent serves a limited number
at a time, and tasks that start one by one would each use one.
"""


def has_started(task: Task) -> bool:
    """Return whether a task has, or had, a started container, or will never have one."""
    status = task.status
    return status.state >= TASK_STATE_STARTING or any(one.run_id for one in status.containers)


class LogBroker:
    """Connects Logs calls with PublishLogs calls by request id."""

    def __init__(self, seat: Seat, roster: Roster) -> None:
        self._seat = seat
        self._roster = roster
        self._open: dict[str, tuple[Answer, Part]] = {}

    async def logs(self, target: LogTarget, options: LogOptions, send: Send) -> None:
        """Stream the target's logs until every node has finished. In follow mode, also wait until
        the target can get no more tasks.
        """
        with self._answer(options) as answer:
            self._add_tasks(answer, target, started_later=False)
            self._ask(answer)
            works = [self._pass_on(answer, target, send), self._watch_nodes(answer)]
            if options.follow:
                works.append(self._follow(answer, target))
            await until_first_ends(*works)

    async def publish(self, peer: Peer, chunks: AsyncIterator[LogChunk]) -> PublishLogsResponse:
        """Receive the lines for one LogRequest from the node that it was sent to.

        Raises:
            NotFound: no client is subscribed to this request.
        """
        async for first in chunks:
            answer, part = self._listener(peer, first.request_id)
            part.attached = True
            answer.outages.pop(part.node_id, None)
            async with part.leash.held():
                try:
                    await answer.add(part, first.lines)
                    async for chunk in chunks:
                        await answer.add(part, chunk.lines)
                        for warning in chunk.warnings:
                            answer.warn(warning)
                    self._close(answer, part, done=True)
                finally:
                    self._fail(
                        answer, part, f"the log stream from {part.node_name} was interrupted"
                    )
        return PublishLogsResponse()

    # --- client side

    @contextmanager
    def _answer(self, options: LogOptions) -> Iterator[Answer]:
        answer = Answer(self._seat.clock, options)
        try:
            yield answer
        finally:
            for part in list(answer.parts):
                self._cancel(answer, part)

    def _add_tasks(self, answer: Answer, target: LogTarget, *, started_later: bool) -> None:
        """Add the tasks that can have logs by now, and drop those that were deleted."""
        view, options = self._seat.store.view, answer.options
        for task in target.tasks(view):
            if task.id in answer.tasks or not task.node_id:
                continue
            is_accepted = task.status.state >= TASK_STATE_ACCEPTED
            if has_started(task) if options.follow else is_accepted:
                cursor = LogCursor(options, None if started_later else self._seat.now_ms)
                answer.tasks[task.id] = TaskLog(task.node_id, cursor, reads_all=started_later)
        for task_id, known in list(answer.tasks.items()):
            if known.part is None and task_id not in view.tasks:
                del answer.tasks[task_id]

    def _ask(self, answer: Answer) -> None:
        """Request every task that is neither done nor being read."""
        now = self._seat.clock.monotonic()
        wanted: dict[tuple[str, bool], dict[str, TaskLog]] = {}
        for task_id, task in answer.tasks.items():
            outage = answer.outages.get(task.node_id)
            if not task.done and task.part is None and (outage is None or outage.retry_at <= now):
                wanted.setdefault((task.node_id, task.reads_all), {})[task_id] = task
        for (node_id, reads_all), tasks in sorted(wanted.items()):
            alike = [p for p in answer.parts if (p.node_id, p.reads_all) == (node_id, reads_all)]
            if len(alike) >= REQUESTS_PER_NODE:
                for part in alike:
                    self._cancel(answer, part)
                    tasks.update(part.tasks)
            self._ask_node(answer, node_id, tasks, reads_all=reads_all)

    def _ask_node(
        self, answer: Answer, node_id: str, tasks: dict[str, TaskLog], *, reads_all: bool
    ) -> None:
        part = Part(
            request_id=self._seat.ids.new_id(),
            node_id=node_id,
            node_name=node_name(self._seat.store.view.nodes.find(node_id), node_id),
            tasks=tasks,
            reads_all=reads_all,
            heard_at=self._seat.clock.monotonic(),
        )
        answer.parts.append(part)
        self._open[part.request_id] = (answer, part)
        for task in tasks.values():
            task.part = part
        options = answer.options
        if reads_all:
            options = resume_all([task.cursor for task in tasks.values()])
        request = LogRequest(id=part.request_id, task_ids=sorted(tasks), options=options)
        try:
            self._roster.ask(node_id, ManagerMessage(logs=request))
        except Unavailable as error:
            self._fail(answer, part, f"cannot get logs from {part.node_name}: {error.message}")

    def _close(self, answer: Answer, part: Part, *, done: bool) -> None:
        """End a request. Its tasks are requested again unless they are `done`."""
        if part.ended:
            return
        part.ended = True
        answer.parts.remove(part)
        del self._open[part.request_id]
        for task in part.tasks.values():
            task.part, task.done = None, done
            task.reads_all |= part.attached or answer.options.tail <= 0
        answer.nudge()

    def _cancel(self, answer: Answer, part: Part) -> None:
        self._close(answer, part, done=False)
        part.leash.pull(NotFound("the client is no longer reading these logs"))

    def _fail(self, answer: Answer, part: Part, reason: str) -> None:
        """Close a failed request. Warn the client, or in follow mode schedule a retry."""
        if part.ended:
            return
        self._close(answer, part, done=not answer.options.follow)
        if not answer.options.follow:
            answer.warn(reason)
            return
        now = self._seat.clock.monotonic()
        outage = answer.outages.setdefault(part.node_id, Outage(now, now, reason))
        outage.retry_at, outage.reason = now + RETRY_S, reason

    async def _pass_on(self, answer: Answer, target: LogTarget, send: Send) -> None:
        """Forward queued responses to the client until the subscription is complete."""
        while True:
            for response in answer.take():
                await send(response)
            grows = answer.options.follow and target.may_grow(self._seat.store.view)
            if answer.options.follow and not grows:
                # The store may be ahead of `_follow`.
                self._add_tasks(answer, target, started_later=True)
            if not grows and answer.complete:
                return
            await answer.changed()

    async def _watch_nodes(self, answer: Answer) -> None:
        """Time out unresponsive nodes and retry failed requests.

        In follow mode a node may stay idle, but only after it has attached to the request.
        """
        silence_s = self._seat.settings.silence_s
        while True:
            await self._seat.clock.sleep(silence_s / 5)
            now = self._seat.clock.monotonic()
            for part in list(answer.parts):
                may_be_silent = answer.options.follow and part.attached
                if not may_be_silent and now - part.heard_at >= silence_s:
                    reason = (
                        f"cannot get logs from {part.node_name}: no response for {silence_s:g} s"
                    )
                    self._fail(answer, part, reason)
                    self._cancel(answer, part)
            if answer.outages:
                self._report_outages(answer, now - silence_s)
            if answer.options.follow:
                self._ask(answer)

    def _report_outages(self, answer: Answer, before: float) -> None:
        """Warn once about each long outage. A short one loses no lines and needs no warning."""
        unread = {task.node_id for task in answer.tasks.values() if not task.done}
        for node_id, outage in list(answer.outages.items()):
            if node_id not in unread:
                del answer.outages[node_id]
            elif outage.since <= before:
                if not outage.reported:
                    outage.reported = True
                    answer.warn(outage.reason)
                node = self._seat.store.view.nodes.find(node_id)
                outage.is_down = node is None or node.status.state == NODE_STATE_DOWN
                answer.nudge()

    async def _follow(self, answer: Answer, target: LogTarget) -> None:
        """Request the logs of tasks that start during the call."""
        async for _ in self._seat.store.watch(("tasks", "services")):
            self._add_tasks(answer, target, started_later=True)
            self._ask(answer)
            answer.nudge()

    # --- agent side

    def _listener(self, peer: Peer, request_id: str) -> tuple[Answer, Part]:
        found = self._open.get(request_id)
        if found is None or found[1].node_id != peer.node_id:
            raise NotFound("no client is reading these logs")
        return found
