"""Runs one-off tasks, each for as long as its RunTask call lasts.

    create the service ─ READY ─ attach ─ desired state RUNNING ─ relay ─ exit code ─ remove

The container starts only after the agent has attached to it, so no output or input is lost and
nothing depends on the log driver.

A one-off service without an open call on this leader is removed. That covers a client that exits,
is killed or stops answering keepalives, and the calls of an earlier leader.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Final

import structlog

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.slots import slot_key
from swarmpy.core.model.task import is_unschedulable
from swarmpy.core.orchestrator.one_off import failure_of, has_exit_code, one_off_service
from swarmpy.core.validation.stack import validate_service
from swarmpy.errors import CannotBePlaced, SwarmPyError, TaskRefused, WrongState
from swarmpy.manager.api.lookup import find_target, service_of
from swarmpy.manager.brokers.exec import ExecBroker
from swarmpy.manager.cancel_scope import run_until_first_done
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.server import Send
from swarmpy.pb.control_pb2 import RunTaskRequest, RunTaskResponse
from swarmpy.pb.dispatcher_pb2 import ExecInput, ExecOutput, ExecRequest
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.types_pb2 import TASK_STATE_READY, TASK_STATE_RUNNING
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

UNPLACED_S: Final = 10.0
"""How long a task may be unschedulable before its call fails."""
REMOVAL_S: Final = 5.0
"""How long the exit code waits for the removal, so that the next command finds the task gone."""
RETRY_S: Final = 1.0
TABLES: Final = ("tasks", "services", "stacks", "nodes")


class OneOffBroker:
    """Serves RunTask calls, and removes the one-off services that have none."""

    def __init__(self, ctx: ManagerContext, execs: ExecBroker) -> None:
        self._ctx = ctx
        self._execs = execs
        self._open: set[str] = set()
        """The service ids of the open calls."""
        self._due = asyncio.Event()

    async def serve(
        self, request: RunTaskRequest, inputs: AsyncIterator[ExecInput], send: Send
    ) -> None:
        """Run a one-off task and stream its output. The last response has the exit code.

        Raises:
            CannotBePlaced: no node can take the task.
            TaskRefused: its container could not be created or started.
            WrongState: it was stopped, or `one_off_service` refuses it.
            Unavailable: its node was lost.
        """
        ctx, service_id = self._ctx, self._ctx.ids.new_id()
        self._open.add(service_id)
        try:
            service = await ctx.write(lambda tx: _create(tx, service_id, request))
            call = _Call(ctx, service, send)
            await run_until_first_done(call.run(self._execs, request, inputs), call.supervise())
        finally:
            self._open.remove(service_id)
            self._due.set()
        with suppress(TimeoutError):
            async with asyncio.timeout(REMOVAL_S):
                await ctx.store.until(lambda view: service_id not in view.services, ("services",))
        await send(RunTaskResponse(output=ExecOutput(exited=True, exit_code=call.exit_code)))

    async def run(self) -> None:
        """Remove abandoned one-off services, until cancelled."""
        async with TaskGroup() as group:
            group.create_task(self._watch_services())
            while True:
                await self._due.wait()
                self._due.clear()
                try:
                    if self._abandoned(self._ctx.store.view):
                        await self._ctx.write(self._remove_abandoned)
                except SwarmPyError as error:
                    log.warning("one_off_tasks_not_removed", error=error.message)
                    await self._ctx.clock.sleep(RETRY_S)
                    self._due.set()

    async def _watch_services(self) -> None:
        """The write of a cancelled call, or of an earlier leader, can be committed later."""
        async for _ in self._ctx.store.watch(("services",)):
            if self._abandoned(self._ctx.store.view):
                self._due.set()

    def _abandoned(self, view: View) -> list[Service]:
        rows = view.services.by("one_off", "yes")
        return [row for row in rows if not row.removing and row.id not in self._open]

    def _remove_abandoned(self, tx: Transaction) -> None:
        for row in self._abandoned(tx.view):
            with tx.services.edit(row.id) as service:
                service.removing = True


def _create(tx: Transaction, service_id: str, request: RunTaskRequest) -> Service:
    view = tx.view
    target = find_target(view, request.target)
    origin = service_of(view, target)
    tasks = view.tasks.by("service_id", origin.id)
    if isinstance(target, Task):
        tasks = [task for task in tasks if slot_key(task) == slot_key(target)]
    nodes = view.nodes.by_id()
    service = one_off_service(service_id, origin, tasks, request, nodes, volume_finder(view))
    validate_service(service.spec)
    return tx.services.create(service)


class _Call:
    """One call, from the creation of its service to the exit code."""

    def __init__(self, ctx: ManagerContext, service: Service, send: Send) -> None:
        self._ctx = ctx
        self._service = service
        self._name = service.spec.name
        self._send = send
        self._task: Task | None = None
        """The task as it was last stored. It is kept if the row is deleted."""
        self._changed = asyncio.Event()
        self.exit_code = 0

    async def supervise(self) -> None:
        """Follow the task in the store. Raise once it can no longer produce an exit code."""
        async for _ in self._ctx.store.watch(TABLES):
            view = self._ctx.store.view
            if self._task is not None and has_exit_code(self._task):
                continue  # the rest of its output may still be on the way
            stack = view.stacks.find(self._service.stack_id)
            if stack is not None and stack.removing:
                raise WrongState(f"one-off task {self._name}: stack {stack.name!r} was removed")
            if self._task is not None:
                task = view.tasks.find(self._task.id)
            else:
                task = next(iter(view.tasks.by("service_id", self._service.id)), None)
                if task is None and self._service.id in view.services:
                    continue
            if error := failure_of(self._name, task, task and view.nodes.find(task.node_id)):
                raise error
            if task is not self._task:
                self._task = task
                self._changed.set()

    async def run(
        self, execs: ExecBroker, request: RunTaskRequest, inputs: AsyncIterator[ExecInput]
    ) -> None:
        """Start the task once it is attached, and return when it has an exit code."""
        task = await self._until_prepared()
        attach = ExecRequest(tty=request.tty, stdin=request.stdin)
        await execs.relay(task, attach, inputs, self._handle)
        while not has_exit_code(task):
            task = await self._next_state()
        self.exit_code = task.status.exit_code

    async def _next_state(self) -> Task:
        await self._changed.wait()
        self._changed.clear()
        assert self._task is not None, "the event is set only with a task"
        return self._task

    async def _until_prepared(self) -> Task:
        """Wait until the container exists, and report what it waits for meanwhile."""
        loop, reported = asyncio.get_running_loop(), ""
        give_up_at: float | None = None
        while True:
            try:
                async with asyncio.timeout_at(give_up_at):
                    task = await self._next_state()
            except TimeoutError:
                raise CannotBePlaced(
                    f"one-off task {self._name} cannot be placed: {reported}",
                    remedy="it needs a node that suits the service and has its volumes: "
                    "swarmpy node ls, swarmpy volume ls",
                ) from None
            if task.status.state >= TASK_STATE_READY:
                return task
            is_pending = is_unschedulable(task)
            give_up_at = (give_up_at or loop.time() + UNPLACED_S) if is_pending else None
            progress = task.pending_reason if is_pending else task.status.message
            if progress not in {"", reported}:
                reported = progress
                await self._send(RunTaskResponse(progress=progress))

    async def _handle(self, output: ExecOutput) -> None:
        if output.error:
            raise TaskRefused(f"one-off task {self._name}: {output.error}")
        if output.awaits_start:
            await self._send(RunTaskResponse(task_id=await self._ctx.write(self._start)))
        elif output.stdout or output.stderr:
            await self._send(RunTaskResponse(output=output))

    def _start(self, tx: Transaction) -> str:
        assert self._task is not None, "the agent has attached to it"
        with tx.tasks.edit(self._task.id) as task:
            task.desired_state = max(task.desired_state, TASK_STATE_RUNNING)
        return self._task.id
