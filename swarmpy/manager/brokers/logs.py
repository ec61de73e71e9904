"""Relays the logs of a service or task from agents to a client, without storing them.

    Logs call ──LogRequest──> session of each node
        ^                         the agent opens a new stream
        └──lines, warnings── PublishLogs <──┘

An unresponsive node causes a warning and does not fail the call. An agent responds to every
request, if only with one empty chunk that carries the request id.

In follow mode, a task's logs are requested once it has started, and from the first line if it
starts during the call. A failed request is retried from where it stopped, also while the node is
down, as long as the task waits for that node.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

import structlog

from swarmpy.core.container.logs.cursor import LogCursor, resume_all
from swarmpy.core.model.events import node_name
from swarmpy.core.model.task import is_terminated
from swarmpy.errors import NotFound, Unavailable
from swarmpy.interfaces import Clock
from swarmpy.manager.brokers.log_search import LogSearches
from swarmpy.manager.cancel_scope import CancelScope, run_until_first_done
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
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
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    TASK_STATE_ACCEPTED,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
)
from swarmpy.rpc.peer import Peer
from swarmpy.store.view import View

log = structlog.get_logger()

MAX_QUEUED_BATCHES = 8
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
    request: NodeLogRequest | None = None
    """The request that is reading it."""
    done: bool = False


@dataclass(eq=False, slots=True)
class NodeLogRequest:
    """One log request to one node, on behalf of a subscription."""

    request_id: str
    node_id: str
    node_name: str
    tasks: dict[str, TaskLog]
    reads_all: bool
    last_seen_at: float
    attached: bool = False
    ended: bool = False
    scope: CancelScope = field(default_factory=CancelScope)


@dataclass(slots=True)
class Outage:
    """A period in which a node's logs cannot be read."""

    since: float
    retry_at: float
    reason: str
    reported: bool = False
    is_final: bool = False
    """The outage was reported, and the call no longer waits for the node."""


class LogSubscription:
    """One Logs call: its node requests, and a bounded queue between them and the client."""

    def __init__(self, clock: Clock, options: LogOptions) -> None:
        self.options = options
        self._clock = clock
        self._lines: asyncio.Queue[LogsResponse] = asyncio.Queue(MAX_QUEUED_BATCHES)
        self._warnings: list[str] = []
        self._changed = asyncio.Event()
        self._has_space = asyncio.Event()
        self.requests: list[NodeLogRequest] = []
        """The requests that are open."""
        self.tasks: dict[str, TaskLog] = {}
        self.outages: dict[str, Outage] = {}
        """By node id; only while following."""

    @property
    def complete(self) -> bool:
        """Whether every node has finished and everything was sent to the client."""
        ended = all(task.done or self._is_abandoned(task) for task in self.tasks.values())
        return ended and self._lines.empty() and not self._warnings

    def _is_abandoned(self, task: TaskLog) -> bool:
        outage = self.outages.get(task.node_id)
        return task.request is None and outage is not None and outage.is_final

    async def changed(self) -> None:
        """Wait until there may be something to send, or the subscription may be complete."""
        await self._changed.wait()
        self._changed.clear()

    def notify(self) -> None:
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
        self._has_space.set()
        return taken

    async def add(self, node_request: NodeLogRequest, lines: Iterable[LogLine]) -> None:
        """Queue lines of the requested tasks, labelled with the node's authenticated id.

        Blocks while the queue is full.
        """
        node_request.last_seen_at = math.inf  # backpressure must not count as a node timeout
        while self._lines.full():
            self._has_space.clear()
            await self._has_space.wait()
        # No await from here on: a line that a cursor has admitted must reach the client.
        response = LogsResponse(lines=[line for line in lines if self._admits(node_request, line)])
        for line in response.lines:
            line.node_id = node_request.node_id
        if response.lines:
            self._lines.put_nowait(response)
            self.notify()
        node_request.last_seen_at = self._clock.monotonic()

    def warn(self, warning: str) -> None:
        """Queue a warning about missing logs for the client."""
        log.warning("logs_incomplete", warning=warning)
        self._warnings.append(warning)
        self.notify()

    def _admits(self, node_request: NodeLogRequest, line: LogLine) -> bool:
        task = node_request.tasks.get(line.task_id)
        if task is None or node_request.ended:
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
    return status.state >= TASK_STATE_STARTING or any(
        container.run_id for container in status.containers
    )


def _is_final(view: View, node_id: str, task_ids: Iterable[str]) -> bool:
    """Return whether a node is gone, or is down and will resume none of these tasks."""
    node = view.nodes.find(node_id)
    if node is None:
        return True
    if node.status.state != NODE_STATE_DOWN:
        return False
    tasks = filter(None, map(view.tasks.find, task_ids))
    return all(is_terminated(task) or task.desired_state > TASK_STATE_RUNNING for task in tasks)


class LogBroker:
    """Connects Logs calls with PublishLogs calls by request id."""

    def __init__(self, ctx: ManagerContext, sessions: SessionRegistry) -> None:
        self._ctx = ctx
        self._sessions = sessions
        self._open: dict[str, tuple[LogSubscription, NodeLogRequest]] = {}
        self.searches = LogSearches(ctx, sessions)

    async def logs(self, target: LogTarget, options: LogOptions, send: Send) -> None:
        """Stream the target's logs until every node has finished. In follow mode, also wait until
        the target can get no more tasks.
        """
        with self._subscribe(options) as subscription:
            self._add_tasks(subscription, target, started_later=False)
            self._request_pending(subscription)
            coroutines = [
                self._forward(subscription, target, send),
                self._watch_nodes(subscription),
            ]
            if options.follow:
                coroutines.append(self._follow(subscription, target))
            await run_until_first_done(*coroutines)

    async def publish(self, peer: Peer, chunks: AsyncIterator[LogChunk]) -> PublishLogsResponse:
        """Receive the lines for one LogRequest from the node that it was sent to.

        Raises:
            NotFound: no client is subscribed to this request.
        """
        async for first in chunks:
            search = self.searches.open.get(first.request_id)
            if search is not None and search.node_id == peer.node_id:
                await search.receive(chunks)
                break
            subscription, node_request = self._find_request(peer, first.request_id)
            node_request.attached = True
            subscription.outages.pop(node_request.node_id, None)
            async with node_request.scope.enter():
                try:
                    await subscription.add(node_request, first.lines)
                    async for chunk in chunks:
                        await subscription.add(node_request, chunk.lines)
                        for warning in chunk.warnings:
                            subscription.warn(warning)
                    self._close(subscription, node_request, done=True)
                finally:
                    self._fail(
                        subscription,
                        node_request,
                        f"the log stream from {node_request.node_name} was interrupted",
                    )
        return PublishLogsResponse()

    # --- client side

    @contextmanager
    def _subscribe(self, options: LogOptions) -> Iterator[LogSubscription]:
        subscription = LogSubscription(self._ctx.clock, options)
        try:
            yield subscription
        finally:
            for node_request in list(subscription.requests):
                self._cancel(subscription, node_request)

    def _add_tasks(
        self, subscription: LogSubscription, target: LogTarget, *, started_later: bool
    ) -> None:
        """Add the tasks that can have logs by now, and drop those that were deleted."""
        view, options = self._ctx.store.view, subscription.options
        for task in target.tasks(view):
            is_gone = task.node_id not in view.nodes and target.may_grow(view)  # mere history
            if task.id in subscription.tasks or not task.node_id or is_gone:
                continue
            is_accepted = task.status.state >= TASK_STATE_ACCEPTED
            if has_started(task) if options.follow else is_accepted:
                cursor = LogCursor(options, None if started_later else self._ctx.now_ms)
                subscription.tasks[task.id] = TaskLog(task.node_id, cursor, reads_all=started_later)
        for task_id, known in list(subscription.tasks.items()):
            if known.request is None and task_id not in view.tasks:
                del subscription.tasks[task_id]

    def _request_pending(self, subscription: LogSubscription) -> None:
        """Request every task that is neither done nor being read."""
        now = self._ctx.clock.monotonic()
        wanted: dict[tuple[str, bool], dict[str, TaskLog]] = {}
        for task_id, task in subscription.tasks.items():
            outage = subscription.outages.get(task.node_id)
            if (
                not task.done
                and task.request is None
                and (outage is None or outage.retry_at <= now)
            ):
                wanted.setdefault((task.node_id, task.reads_all), {})[task_id] = task
        for (node_id, reads_all), tasks in sorted(wanted.items()):
            mergeable = [
                p for p in subscription.requests if (p.node_id, p.reads_all) == (node_id, reads_all)
            ]
            if len(mergeable) >= REQUESTS_PER_NODE:
                for node_request in mergeable:
                    self._cancel(subscription, node_request)
                    tasks.update(node_request.tasks)
            self._request_from_node(subscription, node_id, tasks, reads_all=reads_all)

    def _request_from_node(
        self,
        subscription: LogSubscription,
        node_id: str,
        tasks: dict[str, TaskLog],
        *,
        reads_all: bool,
    ) -> None:
        node_request = NodeLogRequest(
            request_id=self._ctx.ids.new_id(),
            node_id=node_id,
            node_name=node_name(self._ctx.store.view.nodes.find(node_id), node_id),
            tasks=tasks,
            reads_all=reads_all,
            last_seen_at=self._ctx.clock.monotonic(),
        )
        subscription.requests.append(node_request)
        self._open[node_request.request_id] = (subscription, node_request)
        for task in tasks.values():
            task.request = node_request
        options = subscription.options
        if reads_all:
            options = resume_all([task.cursor for task in tasks.values()])
        request = LogRequest(id=node_request.request_id, task_ids=sorted(tasks), options=options)
        try:
            self._sessions.send_request(node_id, ManagerMessage(logs=request))
        except Unavailable as error:
            self._fail(
                subscription,
                node_request,
                f"cannot get logs from {node_request.node_name}: {error.message}",
            )

    def _close(
        self, subscription: LogSubscription, node_request: NodeLogRequest, *, done: bool
    ) -> None:
        """End a request. Its tasks are requested again unless they are `done`."""
        if node_request.ended:
            return
        node_request.ended = True
        subscription.requests.remove(node_request)
        del self._open[node_request.request_id]
        for task in node_request.tasks.values():
            task.request, task.done = None, done
            task.reads_all |= node_request.attached or subscription.options.tail <= 0
        subscription.notify()

    def _cancel(self, subscription: LogSubscription, node_request: NodeLogRequest) -> None:
        self._close(subscription, node_request, done=False)
        node_request.scope.cancel(NotFound("the client is no longer reading these logs"))

    def _fail(
        self, subscription: LogSubscription, node_request: NodeLogRequest, reason: str
    ) -> None:
        """Close a failed request. Warn the client, or in follow mode schedule a retry."""
        if node_request.ended:
            return
        self._close(subscription, node_request, done=not subscription.options.follow)
        if not subscription.options.follow:
            subscription.warn(reason)
            return
        now = self._ctx.clock.monotonic()
        outage = subscription.outages.setdefault(node_request.node_id, Outage(now, now, reason))
        outage.retry_at, outage.reason = now + RETRY_S, reason

    async def _forward(self, subscription: LogSubscription, target: LogTarget, send: Send) -> None:
        """Forward queued responses to the client until the subscription is complete."""
        while True:
            for response in subscription.take():
                await send(response)
            grows = subscription.options.follow and target.may_grow(self._ctx.store.view)
            if subscription.options.follow and not grows:
                # The store may be ahead of `_follow`.
                self._add_tasks(subscription, target, started_later=True)
            if not grows and subscription.complete:
                return
            await subscription.changed()

    async def _watch_nodes(self, subscription: LogSubscription) -> None:
        """Time out unresponsive nodes and retry failed requests.

        In follow mode a node may stay idle, but only after it has attached to the request.
        """
        timeout_s = self._ctx.settings.agent_timeout_s
        while True:
            await self._ctx.clock.sleep(timeout_s / 5)
            now = self._ctx.clock.monotonic()
            for node_request in list(subscription.requests):
                may_be_idle = subscription.options.follow and node_request.attached
                if not may_be_idle and now - node_request.last_seen_at >= timeout_s:
                    reason = (
                        f"cannot get logs from {node_request.node_name}: "
                        f"no response for {timeout_s:g} s"
                    )
                    self._fail(subscription, node_request, reason)
                    self._cancel(subscription, node_request)
            if subscription.outages:
                self._report_outages(subscription, now - timeout_s)
            if subscription.options.follow:
                self._request_pending(subscription)

    def _report_outages(self, subscription: LogSubscription, before: float) -> None:
        """Warn once about each long outage. A short one loses no lines and needs no warning."""
        unread: dict[str, list[str]] = {}
        for task_id, task in subscription.tasks.items():
            if not task.done:
                unread.setdefault(task.node_id, []).append(task_id)
        for node_id, outage in list(subscription.outages.items()):
            if node_id not in unread:
                del subscription.outages[node_id]
            elif outage.since <= before:
                if not outage.reported:
                    outage.reported = True
                    subscription.warn(outage.reason)
                outage.is_final = _is_final(self._ctx.store.view, node_id, unread[node_id])
                subscription.notify()

    async def _follow(self, subscription: LogSubscription, target: LogTarget) -> None:
        """Request the logs of tasks that start during the call."""
        async for _ in self._ctx.store.watch(("tasks", "services")):
            self._add_tasks(subscription, target, started_later=True)
            self._request_pending(subscription)
            subscription.notify()

    # --- agent side

    def _find_request(self, peer: Peer, request_id: str) -> tuple[LogSubscription, NodeLogRequest]:
        found = self._open.get(request_id)
        if found is None or found[1].node_id != peer.node_id:
            raise NotFound("no client is reading these logs")
        return found
