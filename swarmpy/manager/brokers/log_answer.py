"""One Logs call in progress: what each node contributes, and what waits for the client."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

import structlog

from swarmpy.core.container.log_cursor import LogCursor
from swarmpy.interfaces import Clock
from swarmpy.manager.cancel_scope import Leash
from swarmpy.pb.control_pb2 import LogsResponse
from swarmpy.pb.dispatcher_pb2 import LogLine, LogOptions
from swarmpy.pb.objects_pb2 import Task
from swarmpy.store.view import View

log = structlog.get_logger()

BATCHES_WAITING = 64
"""Batches of lines that may wait for a slow client; then its agents are held back."""


@dataclass(frozen=True, slots=True)
class LogTarget:
    """Whose lines are asked for."""

    tasks: Callable[[View], Iterable[Task]]
    may_grow: Callable[[View], bool]
    """Whether tasks may yet be added or started: a service exists, a task has not started."""


@dataclass(eq=False, slots=True)
class TaskLog:
    """How far the lines of one task were read."""

    node_id: str
    cursor: LogCursor
    reads_all: bool
    """The task started after the call, or was read in part: the call's `tail` does not apply."""
    part: Part | None = None
    """The request that is reading it."""
    done: bool = False


@dataclass(eq=False, slots=True)
class Part:
    """What one node contributes to one answer."""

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
    """A node whose lines cannot be read at the moment."""

    since: float
    retry_at: float
    reason: str
    reported: bool = False
    is_down: bool = False
    """It was reported and the node is down: the call does not stay open for it alone."""


class Answer:
    """The parts of one answer, and a bounded queue between them and the client."""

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
        """Every node is through, and the client has everything."""
        ended = all(task.done or self._is_given_up(task) for task in self.tasks.values())
        return ended and self._lines.empty() and not self._warnings

    def _is_given_up(self, task: TaskLog) -> bool:
        outage = self.outages.get(task.node_id)
        return task.part is None and outage is not None and outage.is_down

    async def changed(self) -> None:
        """Return once there may be something new to send, or nothing more."""
        await self._changed.wait()
        self._changed.clear()

    def nudge(self) -> None:
        """Let whoever waits in `changed` look again."""
        self._changed.set()

    def take(self) -> list[LogsResponse]:
        """Return what waits for the client."""
        taken = []
        if self._warnings:
            taken.append(LogsResponse(warnings=self._warnings))
            self._warnings = []
        while not self._lines.empty():
            taken.append(self._lines.get_nowait())
        self._room.set()
        return taken

    async def add(self, part: Part, lines: Iterable[LogLine]) -> None:
        """Take lines of the tasks that were asked for, under the node's proven id. Waits
        while the client is slow.
        """
        part.heard_at = math.inf  # held back by the client, it is not silent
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
        """Tell the client what is missing."""
        log.warning("logs_incomplete", warning=warning)
        self._warnings.append(warning)
        self.nudge()

    def _admits(self, part: Part, line: LogLine) -> bool:
        task = part.tasks.get(line.task_id)
        if task is None or part.ended:
            return False
        return not self.options.follow or task.cursor.admits(line)
