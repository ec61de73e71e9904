"""Watches the engine's event stream and wakes the waiters of the affected task.

An event only triggers an inspection, which is the source of truth. Events lost during an engine
restart therefore cause only a delay: all waiters are woken when the stream reconnects.

A second stream reports health checks that the engine has killed, whose children are then killed.
"""

import asyncio
import contextlib
import json
import socket
import threading
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any
from urllib.parse import urlencode

import structlog
from docker import APIClient
from docker.errors import DockerException
from docker.types import CancellableStream
from requests.exceptions import RequestException

from swarmpy.concurrency.ticks import tick_delay_s
from swarmpy.errors import EngineUnavailable
from swarmpy.interfaces import Clock
from swarmpy.runtime.docker.client import Engine, request_on_socket
from swarmpy.runtime.docker.config import NANOSECONDS, NODE_LABEL, TASK_LABEL
from swarmpy.runtime.docker.exec import kill_health_check_children

log = structlog.get_logger()

EVENT_TYPES = ["start", "die", "oom", "destroy", "health_status", "unpause"]
"""A pause makes a container unhealthy for the engine, without an event of its own."""
EXEC_EVENT_TYPES = ["exec_start", "exec_die"]
EXEC_BATCH_S = 1.0
"""Each health check causes two events, so they are read in batches."""
EXEC_BATCH_BYTES = 128 << 10
EXEC_BACKLOG_BYTES = 32 << 10
"""After a batch of this size the socket may have been full, so the next is read at once."""
KILLED_EXIT_CODES = ("126", "127", "137", "143")
"""What the engine reports for a health check that it has killed, depending on its version."""
POLL_INTERVAL_S = 60.0
"""The interval at which waiters check a container even without an event."""
POLLS_PER_INSPECTION = 10
BACK_OFF_MIN_S = 0.1
BACK_OFF_MAX_S = 5.0
OVERLAP_S = 2
"""The engine subscribes shortly after it responds, so slightly older events are requested too."""
CLOSE_TIMEOUT_S = 5.0
MEMORY_KILL_DELAY_S = 5.0
"""An `oom` event does not name the process. If it was the main one, the exit follows by then."""
MEMORY_KILL_INTERVAL_MS = 60_000


async def wait_for_change(
    changed: asyncio.Event, clock: Clock, is_unchanged: Callable[[], bool]
) -> None:
    """Return when a container has to be inspected: after an event, or in case there was none.

    `is_unchanged` is a cheap check that makes most of the periodic inspections unnecessary.
    """
    for _ in range(POLLS_PER_INSPECTION):
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(tick_delay_s(clock.monotonic(), POLL_INTERVAL_S)):
                await changed.wait()
        if changed.is_set() or not is_unchanged():
            return


class EventWatch:
    """Reads one node's container events in a thread, which starts with the first waiter."""

    def __init__(self, engine: Engine, node_id: str, clock: Clock) -> None:
        self._engine = engine
        self._node_id = node_id
        self._clock = clock
        self._waiting: dict[str, set[asyncio.Event]] = {}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._stream: CancellableStream[Any] | None = None
        self._closed = threading.Event()
        self._execs = ExecWatch(engine, node_id, clock)
        self.memory_kills_ms: dict[str, dict[str, int]] = {}
        """Task id -> container id -> the engine's time of a recent kill for memory."""

    @contextlib.contextmanager
    def changes(self, task_id: str) -> Iterator[asyncio.Event]:
        """Return an asyncio.Event that is set whenever the task's container may have changed."""
        self._run()
        changed = asyncio.Event()
        self._waiting.setdefault(task_id, set()).add(changed)
        try:
            yield changed
        finally:
            self._waiting[task_id].discard(changed)
            if not self._waiting[task_id]:
                del self._waiting[task_id]

    def wake(self, task_id: str | None = None) -> None:
        """Wake the waiters of one task, or of all tasks."""
        if task_id is None:
            for events in self._waiting.values():
                for event in events:
                    event.set()
        for event in self._waiting.get(task_id or "", ()):
            event.set()

    async def close(self) -> None:
        """Close the stream and stop its thread."""
        self._closed.set()
        await self._execs.close()
        if self._thread is not None:
            self._close_stream()
            await asyncio.to_thread(self._thread.join, CLOSE_TIMEOUT_S)

    def _run(self) -> None:
        if self._thread is None and not self._closed.is_set():
            self._loop = asyncio.get_running_loop()
            self._thread = threading.Thread(target=self._read, name="docker-events", daemon=True)
            self._thread.start()
            self._execs.start()

    def _record_memory_kill(self, task_id: str, container_id: str, at_ms: int) -> None:
        if task_id in self._waiting:
            kills_ms = self.memory_kills_ms.setdefault(task_id, {})
            if at_ms - kills_ms.get(container_id, 0) >= MEMORY_KILL_INTERVAL_MS:
                kills_ms[container_id] = at_ms
                self.wake(task_id)

    # In the thread

    def _read(self) -> None:
        back_off_s = BACK_OFF_MIN_S
        while not self._closed.is_set():
            try:
                self._stream = self._open(self._engine.client())
                if self._closed.is_set():  # close() has not seen this one
                    self._close_stream()
                back_off_s = BACK_OFF_MIN_S
                self._notify(None)
                for event in _decoded(self._stream):
                    self._handle(event)
                reason = "the event stream ended"
            except (DockerException, RequestException, OSError, ValueError) as error:
                reason = str(error)
            if not self._closed.wait(back_off_s):
                log.warning("engine_events_lost", node=self._node_id, error=reason)
                back_off_s = min(BACK_OFF_MAX_S, 2 * back_off_s)

    def _handle(self, event: dict[str, Any]) -> None:
        attributes = event["Actor"]["Attributes"]
        self._engine.takeovers.amend_labels(event["Actor"].get("ID", ""), attributes)
        if event["Action"] == "oom" and (loop := self._loop):
            kill = attributes.get(TASK_LABEL, ""), event["Actor"]["ID"], event["timeNano"] // 10**6
            record = partial(self._record_memory_kill, *kill)
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(loop.call_later, MEMORY_KILL_DELAY_S, record)
        else:
            self._notify(attributes.get(TASK_LABEL, ""))

    def _open(self, client: APIClient) -> CancellableStream[Any]:
        return client.events(
            since=int(self._clock.now()) - OVERLAP_S,
            filters={
                "type": "container",
                "label": f"{NODE_LABEL}={self._node_id}",
                "event": EVENT_TYPES,
            },
        )

    def _notify(self, task_id: str | None) -> None:
        assert self._loop is not None, "the thread was started by a loop"
        with contextlib.suppress(RuntimeError):  # the loop is closed, so there are no waiters
            self._loop.call_soon_threadsafe(self.wake, task_id)

    def _close_stream(self) -> None:
        """Shut the stream's socket; the thread that reads it then returns."""
        if self._stream is not None:
            with contextlib.suppress(OSError, AttributeError, DockerException):
                self._stream.close()


class ExecWatch:
    """Reads the exec events of a local engine in a thread. Only there can processes be killed."""

    def __init__(self, engine: Engine, node_id: str, clock: Clock) -> None:
        self._engine = engine
        self._node_id = node_id
        self._clock = clock
        self._thread = threading.Thread(target=self._read, name="docker-execs", daemon=True)
        self._connection: socket.socket | None = None
        self._closed = threading.Event()
        self._starts_s: dict[str, float] = {}
        """When each running exec began, by its id."""

    def start(self) -> None:
        if self._engine.is_local:
            self._thread.start()

    async def close(self) -> None:
        """Close the stream and stop its thread."""
        self._closed.set()
        if self._connection is not None:
            with contextlib.suppress(OSError):  # the thread has closed it
                self._connection.shutdown(socket.SHUT_RDWR)
        if self._thread.is_alive():
            await asyncio.to_thread(self._thread.join, CLOSE_TIMEOUT_S)

    # In the thread

    def _read(self) -> None:
        while not self._closed.is_set():
            self._starts_s.clear()
            # `EventWatch` logs an outage of the engine.
            with contextlib.suppress(OSError, ValueError), self._open() as self._connection:
                for event in _decoded(self._batches(self._connection)):
                    self._handle(event)
            self._closed.wait(EXEC_BATCH_S)

    def _open(self) -> socket.socket:
        filters = {
            "type": ["container"],
            "label": [f"{NODE_LABEL}={self._node_id}"],
            "event": EXEC_EVENT_TYPES,
        }
        query = {"since": int(self._clock.now()) - OVERLAP_S, "filters": json.dumps(filters)}
        return request_on_socket(self._engine.url, f"/events?{urlencode(query)}", None)

    def _batches(self, connection: socket.socket) -> Iterator[bytes]:
        """Yield the body of the response. Raises OSError if the engine refuses the request."""
        with connection.makefile("rb") as response:
            if self._closed.is_set():  # close() has not seen this connection
                return
            if response.readline().split()[1:2] != [b"200"]:
                raise ConnectionError("the engine sends no events")
            while response.readline().strip():  # the headers
                pass
            while batch := response.read1(EXEC_BATCH_BYTES):
                yield batch
                if len(batch) < EXEC_BACKLOG_BYTES:
                    self._closed.wait(EXEC_BATCH_S)

    def _handle(self, event: dict[str, Any]) -> None:
        attributes = event["Actor"]["Attributes"]
        exec_id, now_s = attributes.get("execID", ""), event["timeNano"] / NANOSECONDS
        if event["Action"] != "exec_die":
            self._starts_s[exec_id] = now_s
            return
        ran_s = now_s - self._starts_s.pop(exec_id, now_s)
        if attributes.get("exitCode") in KILLED_EXIT_CODES:
            work = partial(kill_health_check_children, exec_id=exec_id, ran_s=ran_s)
            with contextlib.suppress(EngineUnavailable):  # the node is shutting down
                self._engine.submit(self._engine.calls, "end a health check", work)


def _decoded(chunks: Iterator[bytes]) -> Iterator[dict[str, Any]]:
    """Yield one event per line, from chunks with arbitrary boundaries."""
    rest = b""
    for chunk in chunks:
        *lines, rest = (rest + chunk).split(b"\n")
        for line in lines:
            if line.strip():
                yield json.loads(line)
