"""Streaming handlers that connect a client to a task: exec, run and port forwarding.

Port forwarding goes through the manager because task ports accept connections only from nodes.
A port that the task does not declare is not bound on its node, so the agent relays it.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import closing, suppress
from typing import Final

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.auth.pod_security import BASELINE, check_exec_user, violations
from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.cluster.capabilities import EXEC_OPTIONS
from swarmpy.core.model.binds import project_root
from swarmpy.core.model.events import task_name
from swarmpy.core.model.field_search import has_any
from swarmpy.core.model.task import is_terminated
from swarmpy.core.model.volumes import mounted_volumes
from swarmpy.core.network.node_ports import node_port
from swarmpy.core.validation.container import validate_exec_options
from swarmpy.core.validation.task import PORT_MAX
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied, Unavailable
from swarmpy.manager.api.lookup import find_task
from swarmpy.manager.auth.admission import CALLER
from swarmpy.manager.auth.namespaces import Namespaces, planned_stack
from swarmpy.manager.auth.pod_security import enforced_level
from swarmpy.manager.auth.rbac import namespace_of
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.server import Send
from swarmpy.pb.control_pb2 import (
    ExecClientFrame,
    PortForwardFrame,
    ProxyRequest,
    RunTaskFrame,
)
from swarmpy.pb.dispatcher_pb2 import ExecInput, ExecOutput, ExecRequest
from swarmpy.pb.objects_pb2 import Stack, Task
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.store.view import View


class Exec:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def exec(self, frames: AsyncIterator[ExecClientFrame], send: Send) -> None:
        """Run a command in a task's container, or attach to it. The first frame selects which."""
        async for first in frames:
            if not first.start.task_id:
                break
            if first.start.port:
                raise InvalidInput("exec cannot connect to a port", remedy="use PortForward")
            view = await self._ctx.read()
            task = find_task(view, first.start.task_id)
            if has_any(first.start, EXEC_OPTIONS.fields):
                _admit_options(view, task, first.start)
            inputs = (frame.input async for frame in frames)
            await self._leader_state().execs.run(task, first.start, inputs, send)
            return
        raise InvalidInput("the first exec frame must name a task")

    async def run_task(self, frames: AsyncIterator[RunTaskFrame], send: Send) -> None:
        """Run a one-off task, which the first frame describes, for as long as the call lasts."""
        first = await anext(frames, RunTaskFrame())
        if not first.start.target:
            raise InvalidInput("the first frame must name a service")
        inputs = (frame.input async for frame in frames)
        await self._leader_state().one_offs.serve(first.start, inputs, send)


def _admit_options(view: View, task: Task, request: ExecRequest) -> None:
    """Raise unless a command's options are valid and permitted.

    The user must meet the standard that the task was admitted under, and the one that now applies
    to the caller in its namespace.
    """
    validate_exec_options(request)
    call = CALLER.get()
    is_administrator = call is None or call.authorize(view).allows(EVERYTHING)
    namespace = Namespaces(view).named(namespace_of(view, task)) or Stack()
    current_level = enforced_level(view, namespace, is_administrator=is_administrator)
    check_exec_user(request.user, task.pod_security)
    check_exec_user(request.user, current_level)
    if request.user and current_level and not task.pod_security:
        _require_isolation(view, task, namespace.name)


def _require_isolation(view: View, task: Task, stack: str) -> None:
    """Raise PermissionDenied if another user in a task could have more rights on its host.

    An administrator may have given a task access to the host, and limited that with its user.
    """
    attached = {one.network for one in task.spec.networks}
    networks = [row.spec for row in view.networks if attached & {row.id, row.spec.name}]
    volumes = [row.spec for row in map(volume_finder(view), mounted_volumes(task.spec)) if row]
    root = project_root(planned_stack(view, stack))
    found = violations(ServiceSpec(task=task.spec), BASELINE, networks, volumes, root=root)
    if found:
        raise PermissionDenied(
            f"task {task_name(task)} has access to its host ({found[0]}), so only an "
            "administrator may choose the user of a command",
            remedy="give no user",
        )


CONNECT_TIMEOUT_S: Final = 5.0
CHUNK_BYTES: Final = 64 * 1024


class PortForward:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def port_forward(self, frames: AsyncIterator[PortForwardFrame], send: Send) -> None:
        """Relay until both directions have ended. The first frame names the task and the port."""
        first = await anext(frames, PortForwardFrame())
        if not first.task or not 0 < first.port <= PORT_MAX:
            raise InvalidInput("the first port-forward frame must name a task and a port")
        view = await self._ctx.read()
        task = find_task(view, first.task)
        if is_terminated(task):  # its port on the node may belong to another task by now
            raise Unavailable(f"task {task_name(task)} has ended")
        node = view.nodes.find(task.node_id)
        if node is None:
            raise Unavailable(f"task {task_name(task)} is not running on any node")
        try:
            port = node_port(task, first.port)
        except NotFound:
            await self._relay_through_agent(task, first.port, frames, send)
            return
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                reader, writer = await asyncio.open_connection(node.status.address, port)
        except OSError as error:
            raise Unavailable(f"port {first.port}: {error.strerror or 'no response'}") from error
        with closing(writer):
            await send(PortForwardFrame())
            try:
                async with TaskGroup() as group:
                    group.create_task(_to_task(frames, writer))
                    group.create_task(_to_client(reader, send))
            except* Unavailable as errors:  # the client disconnected
                raise errors.exceptions[0] from None

    async def proxy(self, requests: AsyncIterator[ProxyRequest], send: Send) -> None:
        from swarmpy.manager.api.workloads.http_proxy import proxy  # noqa: PLC0415  rarely needed

        request = await anext(requests, ProxyRequest())
        await proxy(await self._ctx.read(), self.port_forward, request, send)

    async def _relay_through_agent(
        self, task: Task, port: int, frames: AsyncIterator[PortForwardFrame], send: Send
    ) -> None:
        async def forward(output: ExecOutput) -> None:
            if output.error:
                raise Unavailable(output.error)
            if output.connected or output.stdout or output.exited:
                await send(PortForwardFrame(data=output.stdout, eof=output.exited))

        inputs = (ExecInput(stdin=frame.data) async for frame in frames)
        request = ExecRequest(port=port, stdin=True)
        await self._leader_state().execs.relay(task, request, inputs, forward)


async def _to_task(frames: AsyncIterator[PortForwardFrame], writer: asyncio.StreamWriter) -> None:
    with suppress(OSError):
        async for frame in frames:
            writer.write(frame.data)
            await writer.drain()
        writer.write_eof()


async def _to_client(reader: asyncio.StreamReader, send: Send) -> None:
    with suppress(OSError):
        while data := await reader.read(CHUNK_BYTES):
            await send(PortForwardFrame(data=data))
    await send(PortForwardFrame(eof=True))
