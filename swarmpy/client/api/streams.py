"""Streaming client methods: watch, logs, exec, one-off tasks and port forwarding."""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Mapping, Sequence
from contextlib import aclosing

from swarmpy.client.api.calls import Calls
from swarmpy.client.streams import Changes, Row
from swarmpy.client.transport.connection import PATIENCE_S, delays, may_pass
from swarmpy.core.container.logs.cursor import LogCursor
from swarmpy.core.model.kubernetes.kubernetes_object import TABLE as KUBERNETES_TABLE
from swarmpy.errors import DaemonUnreachable, InvalidInput, NoLeader, NotFound, Unavailable
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import (
    ExecClientFrame,
    KubernetesFilter,
    LogsRequest,
    LogsResponse,
    PortForwardFrame,
    ProxyRequest,
    ProxyResponse,
    RemovedRow,
    RunTaskFrame,
    RunTaskRequest,
    RunTaskResponse,
    WatchBatch,
    WatchRequest,
)
from swarmpy.pb.dispatcher_pb2 import ExecInput, ExecOutput, ExecRequest, LogOptions, TerminalSize
from swarmpy.pb.objects_pb2 import (
    Node,
)

STDIN_BYTES = 32 * 1024
"""Maximum number of bytes per frame when stdin is given as bytes."""
QUIET_REOPENINGS = 8
"""Maximum number of consecutive times that a stream is reopened without receiving anything."""
ESTABLISHED_S = 2 * PATIENCE_S
"""A stream that lasted this long was open, even if it delivered nothing."""


def _with_options(request: LogsRequest, options: LogOptions) -> LogsRequest:
    changed = LogsRequest()
    changed.CopyFrom(request)
    changed.options.CopyFrom(options)
    return changed


def _new_part(response: LogsResponse, cursor: LogCursor) -> LogsResponse:
    lines = [line for line in response.lines if cursor.admits(line)]
    return LogsResponse(lines=lines, warnings=response.warnings, notices=response.notices)


class StreamCalls(Calls):
    """Each method returns an async iterator. Leaving the loop cancels the call."""

    async def watch(  # noqa: PLR0913  # one parameter per field of the request
        self,
        tables: Sequence[str] = (),
        *,
        service: str = "",
        stack: str = "",
        reads: Sequence[AccessQuestion] = (),
        kubernetes: KubernetesFilter | None = None,
        replay: bool = False,
        index_only: bool = False,
        outcomes: bool = False,
    ) -> AsyncGenerator[Changes]:
        """Yield the current state, then every change. A lost connection causes a resync.

        `tables` are "services", "tasks", "nodes", "events" and so on; the default is all. An
        account sees only what it may read. `reads` lists permissions that it must have.

        Stored Kubernetes objects are included only if `tables` names "kubernetes_objects" or
        `kubernetes` selects some. Secrets among them are redacted unless `reads` covers them.

        With `replay`, the first state is the oldest that the leader still knows. With `index_only`,
        no objects are sent. `outcomes` adds the revisions of `stack`, without their specs.

        Raises:
            PermissionDenied: one of `reads` is not allowed.
            Unavailable: no manager responds any longer.
        """
        if KUBERNETES_TABLE in tables:
            # The request selects that table with its filter, not by name. No name would mean all.
            tables = [table for table in tables if table != KUBERNETES_TABLE] or ["stacks"]
            kubernetes = kubernetes or KubernetesFilter()
        request = WatchRequest(
            tables=tables, service=service, stack=stack, reads=reads, kubernetes=kubernetes
        )
        request.replay, request.index_only, request.outcomes = replay, index_only, outcomes
        backoff = delays()
        reopenings = 0
        while True:
            try:
                opened = self.connection.stream(lambda c: c.Watch, request)
                async with aclosing(opened) as batches:
                    async for batch in batches:
                        backoff, reopenings = delays(), 0
                        yield to_changes(batch)
            except Unavailable:
                if reopenings:
                    raise
            reopenings += 1
            if reopenings > QUIET_REOPENINGS:
                raise Unavailable("the managers repeatedly closed the watch without sending data")
            await asyncio.sleep(next(backoff))

    async def visible_nodes(self) -> list[Node]:
        """Return the nodes. Unlike `nodes`, this works for every account.

        Without the permission to list nodes, each has only basics such as its name and state.
        """
        async with aclosing(self.watch(["nodes"])) as changes:
            return [row for row in (await anext(changes)).rows if isinstance(row, Node)]

    async def logs(  # noqa: PLR0913  # one parameter per option of `docker logs`
        self,
        ref: str,
        *,
        follow: bool = False,
        tail: int = -1,
        since_ms: int = 0,
        stdout: bool = True,
        stderr: bool = True,
        container: str = "",
        until_exit: bool = False,
        until_ms: int = 0,
        grep: str = "",
        retained: bool = False,
    ) -> AsyncGenerator[LogsResponse]:
        """Yield the logs of a service or task.

        A `tail` of -1 selects all lines that the nodes still have. `container` selects one
        container of a pod; the default is all. An unresponsive node adds a warning to the response
        instead of failing the call.

        With `grep`, the nodes send only lines that contain this fixed text, and `tail` counts
        those. Case is ignored unless the text has a capital letter.

        `retained` adds the logs of removed containers and of the service's one-off tasks, and
        `ref` may then be a cron job's name. A response's `notices` say which of them are missing.
        With `grep`, `retained` or `until_ms`, lines that were written before the call arrive in
        time order. `until_ms` cannot be combined with `follow`.

        With `follow`, tasks that start later are read from their first line, and the stream resumes
        after a change of leader without repeating a line. It ends when the service is removed or
        the task has terminated, or with `until_exit` when the container exits.
        """
        options = LogOptions(
            follow=follow,
            tail=tail,
            since_ms=since_ms,
            stdout=stdout,
            stderr=stderr,
            container=container,
            until_exit=until_exit,
            until_ms=until_ms,
            grep=grep,
        )
        request = LogsRequest(target=ref, options=options, retained=retained)
        async with aclosing(self._read_logs(request)) as responses:
            async for response in responses:
                yield response

    def _read_logs(self, request: LogsRequest) -> AsyncGenerator[LogsResponse]:
        if not request.options.follow:
            return self.connection.stream(lambda c: c.Logs, request)
        if request.options.until_ms:
            raise InvalidInput("logs cannot be followed with until_ms", remedy="leave out one")
        return self._follow(request)

    async def _follow(self, request: LogsRequest) -> AsyncGenerator[LogsResponse]:
        """Yield followed lines, each once. A search gets its earlier lines in a separate call."""
        cursor = LogCursor(request.options, time.time_ns() // 1_000_000)
        if request.retained or request.options.grep:
            earlier = _with_options(request, request.options)
            earlier.options.follow = False
            async with aclosing(self._read_logs(earlier)) as responses:
                async for response in responses:
                    yield _new_part(response, cursor)
            request = _with_options(request, cursor.resume())
        async with aclosing(self._follow_from(request, cursor)) as responses:
            async for response in responses:
                yield response

    async def _follow_from(
        self, request: LogsRequest, cursor: LogCursor
    ) -> AsyncGenerator[LogsResponse]:
        """Yield the lines that are new to the cursor, and resume when the stream breaks."""
        loop = asyncio.get_running_loop()
        backoff, failures, is_resumed = delays(), 0, False
        while True:
            opened_at = loop.time()
            try:
                async with aclosing(self.connection.stream(lambda c: c.Logs, request)) as responses:
                    async for response in responses:
                        backoff, failures = delays(), 0
                        new = _new_part(response, cursor)
                        if new.lines or new.warnings:
                            yield new
            except NotFound:
                if not is_resumed:
                    raise
            except Unavailable as error:
                if loop.time() - opened_at > ESTABLISHED_S:
                    backoff, failures = delays(), 0
                failures += 1
                has_no_manager = failures > 1 and isinstance(error, NoLeader | DaemonUnreachable)
                if has_no_manager or failures > QUIET_REOPENINGS or not may_pass(error):
                    raise
                request = _with_options(request, cursor.resume())
                is_resumed = True
                await asyncio.sleep(next(backoff))
                continue
            return

    async def exec(  # noqa: PLR0913  # one parameter per option of `service exec`
        self,
        ref: str,
        argv: Sequence[str],
        *,
        stdin: bytes | AsyncIterable[bytes | TerminalSize] | None = None,
        tty: bool = False,
        container: str = "",
        size: TerminalSize | None = None,
        environment: Mapping[str, str] | None = None,
        user: str = "",
        working_dir: str = "",
    ) -> AsyncGenerator[ExecOutput]:
        """Run `argv` in a task and yield its output. The last item carries the exit code.

        `container` selects a container of a pod; the default is the first. With `tty`, the
        terminal starts with `size`, and a `TerminalSize` in `stdin` resizes it.

        `environment` is added to the container's variables. `user`, as USER[:GROUP], and
        `working_dir` replace the container's. If the command cannot start, the last item has
        an `error`.

        Raises:
            PermissionDenied: pod security forbids the user.
            WrongState: the task is not running.
        """
        start = ExecRequest(
            task_id=ref,
            argv=argv,
            tty=tty,
            stdin=stdin is not None,
            container=container,
            size=size,
            environment=environment,
            user=user,
            working_dir=working_dir,
        )
        first = ExecClientFrame(start=start)

        async def frames() -> AsyncIterator[ExecClientFrame]:
            yield first
            if stdin is not None:
                async for item in _inputs(stdin):
                    yield ExecClientFrame(input=item)
                yield ExecClientFrame(input=ExecInput(end=True))

        outputs = self.connection.converse(lambda c: c.Exec, frames, first=first)
        async with aclosing(outputs):
            async for output in outputs:
                yield output

    async def run_task(  # noqa: PLR0913  # one parameter per option of `service run`
        self,
        ref: str,
        argv: Sequence[str] = (),
        *,
        stdin: bytes | AsyncIterable[bytes | TerminalSize] | None = None,
        tty: bool = False,
        container: str = "",
        environment: Mapping[str, str] | None = None,
        user: str = "",
        working_dir: str = "",
        entrypoint: str | None = None,
    ) -> AsyncGenerator[RunTaskResponse]:
        """Run `argv` in a one-off task of a service. The last item's `output` has the exit code.

        The task has the service's image, environment, secrets, networks and volumes, and receives
        none of its traffic. If `ref` names a task, it gets the volumes of that task's slot. It is
        stopped and removed when the call ends, which includes a change of leader.

        Raises:
            CannotBePlaced: no node can take the task.
            TaskRefused: the container could not be started.
            WrongState: the task was stopped.
            Unavailable: the connection, the leader or the task's node was lost.
        """
        start = RunTaskRequest(
            target=ref,
            argv=argv,
            tty=tty,
            stdin=stdin is not None,
            container=container,
            environment=environment,
            user=user,
            working_dir=working_dir,
            entrypoint=entrypoint,
        )
        attached = asyncio.Event()

        async def frames() -> AsyncIterator[RunTaskFrame]:
            yield RunTaskFrame(start=start)
            if stdin is not None:
                await attached.wait()  # an attempt that is retried must not have consumed input
                async for item in _inputs(stdin):
                    yield RunTaskFrame(input=item)

        async with aclosing(self.connection.converse(lambda c: c.RunTask, frames)) as events:
            async for event in events:
                if event.task_id:
                    attached.set()
                yield event

    def proxy(self, request: ProxyRequest) -> AsyncGenerator[ProxyResponse]:
        """Send an HTTP request to a pod or a Service. Yield the response's head, then its body."""

        async def frames() -> AsyncIterator[ProxyRequest]:
            yield request

        writes = request.method not in {"GET", "HEAD", "OPTIONS"}
        return self.connection.converse(lambda c: c.Proxy, frames, writes=writes)

    async def port_forward(
        self, ref: str, port: int, data: AsyncIterable[bytes]
    ) -> AsyncGenerator[PortForwardFrame]:
        """Send `data` over one TCP connection to a task's declared port, and yield what returns.

        The first frame is empty and means that the connection is open.

        Raises:
            NotFound: there is no such task, or it does not declare the port.
            Unavailable: the task does not accept the connection.
        """
        opened = asyncio.Event()

        async def frames() -> AsyncIterator[PortForwardFrame]:
            yield PortForwardFrame(task=ref, port=port)
            await opened.wait()  # gRPC loses the reason for a rejection that interrupts a write
            async for chunk in data:
                yield PortForwardFrame(data=chunk)

        async with aclosing(self.connection.converse(lambda c: c.PortForward, frames)) as returned:
            try:
                async for frame in returned:
                    opened.set()
                    yield frame
            finally:
                opened.set()


async def _inputs(stdin: bytes | AsyncIterable[bytes | TerminalSize]) -> AsyncIterator[ExecInput]:
    if isinstance(stdin, bytes):
        for start in range(0, len(stdin), STDIN_BYTES):
            yield ExecInput(stdin=stdin[start : start + STDIN_BYTES])
    else:
        async for item in stdin:
            yield ExecInput(size=item) if isinstance(item, TerminalSize) else ExecInput(stdin=item)


def to_changes(batch: WatchBatch) -> Changes:
    rows: list[Row] = []
    removed: list[RemovedRow] = []
    for change in batch.changes:
        kind = change.WhichOneof("row")
        if kind == "removed":
            removed.append(change.removed)
        elif kind is not None:
            rows.append(getattr(change, kind))
    return Changes(
        batch.index,
        batch.resync,
        tuple(rows),
        tuple(removed),
        batch.changed_at,
        batch.access_changed,
        batch.cluster_id,
        batch.cluster_created_at_ms,
    )
