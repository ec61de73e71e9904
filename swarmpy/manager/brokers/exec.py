"""Relays an exec session between a client and the agent that runs the command.

Exec call ──ExecRequest──> session of the node
  stdin ──> [16 frames] ──> AttachExec ──> agent
  client <── [16 frames] <── AttachExec <── output
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from swarmpy.core.model.pod import container_key
from swarmpy.errors import NotFound, TimedOut, Unavailable, WrongState
from swarmpy.manager.cancel_scope import CancelScope, run_until_first_done
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.manager.server import Send
from swarmpy.pb.dispatcher_pb2 import ExecInput, ExecOutput, ExecRequest, ManagerMessage
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING
from swarmpy.rpc.peer import Peer

MAX_QUEUED_FRAMES = 16
"""Frames buffered in each direction before the sender blocks."""


@dataclass(eq=False, slots=True)
class _Exec:
    """The state of one command, shared by the client's and the agent's stream."""

    node_id: str
    stdin: asyncio.Queue[ExecInput] = field(
        default_factory=lambda: asyncio.Queue(MAX_QUEUED_FRAMES)
    )
    output: asyncio.Queue[ExecOutput] = field(
        default_factory=lambda: asyncio.Queue(MAX_QUEUED_FRAMES)
    )
    attached: asyncio.Event = field(default_factory=asyncio.Event)
    ended: bool = False
    """Whether the agent has sent the final frame, with the exit code or an error."""
    client_scope: CancelScope = field(default_factory=CancelScope)
    agent_scope: CancelScope = field(default_factory=CancelScope)


class ExecBroker:
    """Connects Exec calls with AttachExec calls by request id."""

    def __init__(self, ctx: ManagerContext, sessions: SessionRegistry) -> None:
        self._ctx = ctx
        self._sessions = sessions
        self._open: dict[str, _Exec] = {}

    async def run(
        self, task: Task, start: ExecRequest, inputs: AsyncIterator[ExecInput], send: Send
    ) -> None:
        """Run a command in a task and stream its output. The last frame has the result.

        Raises:
            WrongState: the task is not running.
            NotFound: the task has no such container.
            TimedOut: the agent did not attach in time.
            Unavailable: the agent is not connected, or disconnected during the command.
        """
        if not TASK_STATE_STARTING <= task.status.state <= TASK_STATE_RUNNING:
            raise WrongState(
                f"task {task.id} is not running",
                remedy="see swarmpy task ls; a command needs a running task",
            )
        await self.relay(task, start, inputs, send)

    async def relay(
        self,
        task: Task,
        start: ExecRequest,
        inputs: AsyncIterator[ExecInput],
        send: Callable[[ExecOutput], Awaitable[None]],
    ) -> None:
        """Like `run`, whatever the task's state."""
        container = container_key(task.spec, start.container)
        if container is None:
            raise NotFound.named("container", start.container)
        with self._opened(task.node_id) as (request_id, command):
            request = ExecRequest()
            request.CopyFrom(start)
            request.id, request.task_id = request_id, task.id
            request.container = container
            self._sessions.send_request(task.node_id, ManagerMessage(exec=request))
            async with command.client_scope.enter():
                await self._wait_for_agent(command)
                await run_until_first_done(
                    _send_output(command, send), _receive_input(command, inputs)
                )

    async def attach(self, peer: Peer, frames: AsyncIterator[ExecOutput], send: Send) -> None:
        """Serve the agent's stream of a command.

        Raises:
            NotFound: no client is waiting for this command.
        """
        async for first in frames:
            command = self._open.get(first.request_id)
            if command is None or command.node_id != peer.node_id or command.attached.is_set():
                break
            command.attached.set()
            async with command.agent_scope.enter():
                try:
                    await _put_output(command, first)
                    await run_until_first_done(
                        _receive_output(command, frames), _send_input(command, send)
                    )
                finally:
                    if not command.ended:
                        lost = f"node {peer.node_id} disconnected during the command"
                        command.client_scope.cancel(Unavailable(lost))
            return
        raise NotFound("no client is waiting for this command")

    @contextmanager
    def _opened(self, node_id: str) -> Iterator[tuple[str, _Exec]]:
        request_id, command = self._ctx.ids.new_id(), _Exec(node_id)
        self._open[request_id] = command
        try:
            yield request_id, command
        finally:
            del self._open[request_id]
            command.agent_scope.cancel(NotFound("the client is no longer waiting for this command"))

    async def _wait_for_agent(self, command: _Exec) -> None:
        timeout_s = self._ctx.settings.agent_timeout_s
        try:
            async with asyncio.timeout(timeout_s):
                await command.attached.wait()
        except TimeoutError:
            raise TimedOut(
                f"node {command.node_id} did not start the command within {timeout_s:g} s",
                remedy="see swarmpy node ls, and try again",
            ) from None


async def _receive_input(command: _Exec, inputs: AsyncIterator[ExecInput]) -> None:
    """Queue the client's input until it ends, then block so that the output keeps flowing."""
    async for item in inputs:
        await command.stdin.put(item)
    await command.stdin.put(ExecInput(end=True))
    await asyncio.Event().wait()


async def _send_input(command: _Exec, send: Send) -> None:
    while True:
        await send(await command.stdin.get())


async def _receive_output(command: _Exec, frames: AsyncIterator[ExecOutput]) -> None:
    async for frame in frames:
        await _put_output(command, frame)


async def _put_output(command: _Exec, frame: ExecOutput) -> None:
    command.ended = command.ended or frame.exited or bool(frame.error)
    await command.output.put(frame)


async def _send_output(command: _Exec, send: Callable[[ExecOutput], Awaitable[None]]) -> None:
    """Send output up to and including the final frame."""
    while True:
        frame = await command.output.get()
        await send(frame)
        if frame.exited or frame.error:
            return
