"""Runs one task by repeatedly executing the step that `next_step` returns."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

import structlog

from swarmpy.agent.network.overlays import Overlays
from swarmpy.agent.reporter import Reporter
from swarmpy.agent.swarm_time import SwarmTime
from swarmpy.agent.tasks.checkpoint import LocalTasks
from swarmpy.agent.tasks.dependencies import HeldDependencies, prepare
from swarmpy.agent.tasks.observer import TaskSight, watch
from swarmpy.agent.tasks.pod_executor import PodHand
from swarmpy.agent.tasks.start_gate import StartGate
from swarmpy.agent.tasks.task_step import next_step
from swarmpy.core.container.step import (
    AskProbe,
    AwaitExit,
    CheckMounts,
    Nothing,
    PostStart,
    Prepare,
    Remove,
    Report,
    Restart,
    Start,
    Step,
    Stop,
    Wait,
    wanted_stopped,
)
from swarmpy.core.model.pod import is_pod
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.types_pb2 import (
    TASK_STATE_PREPARING,
    TASK_STATE_READY,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    TaskState,
)
from swarmpy.task_group import TaskGroup

log = structlog.get_logger()

FOUND_AGAIN = frozenset({TASK_STATE_PREPARING, TASK_STATE_READY, TASK_STATE_STARTING})
"""States that are not checkpointed, because inspecting the container recovers them."""
DISK_RETRY_S = 2.0
"""The delay before a failed disk write is retried."""


@dataclass(frozen=True, slots=True)
class Bench:
    """The dependencies that all task runners of a node share."""

    runtime: Runtime
    local: LocalTasks
    reporter: Reporter
    needs: HeldDependencies
    overlays: Overlays
    clock: Clock
    time: SwarmTime
    host: str = "127.0.0.1"
    """The address at which this node's port bindings are reachable."""
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when a task's status or assignment has changed."""
    gate: StartGate = field(default_factory=StartGate)


class TaskRunner:
    """Manages one task from its assignment until its containers and checkpoint are removed."""

    def __init__(self, task: Task, bench: Bench) -> None:
        """`task.status` is the last known status."""
        self._task = task
        self._bench = bench
        self._sight = TaskSight(task.id, task.status, bench.runtime, bench.time)
        self._unwritten = False
        self._forgotten = False
        self._starting = False
        self._news = asyncio.Event()
        self._is_pod = is_pod(task.spec)
        self._hand = PodHand(
            lambda: self._task,
            self._sight,
            bench.runtime,
            bench.clock,
            bench.host,
            on_news=self.look_again,
            on_answer=self._news.set,
        )

    @property
    def status(self) -> TaskStatus:
        """The last reported status."""
        return self._sight.seen.status

    @property
    def task(self) -> Task:
        """The assigned task, with its last reported status."""
        task = Task()
        task.CopyFrom(self._task)
        task.status.CopyFrom(self.status)
        return task

    @property
    def assigned(self) -> Task:
        """The task as the managers last sent it."""
        return self._task

    @property
    def is_wanted(self) -> bool:
        """Whether the managers want it to keep running."""
        return max(self._task.desired_state, self.status.state) <= TASK_STATE_RUNNING

    @property
    def is_starting(self) -> bool:
        """Whether a call that can start one of its containers is in progress."""
        return self._starting or self._hand.is_starting

    # --- input from the managers

    def assign(self, task: Task) -> None:
        """Apply a new assignment, and adopt its status if that is ahead of the local one."""
        if self._forgotten:
            return  # removal is under way; the next full set can assign the task again
        if _as_wanted(task) != _as_wanted(self._task):
            self._unwritten = True
        self._task = task
        if task.status.state > self.status.state:
            self._sight.note(status=task.status)
        self.look_again()

    def forget(self) -> None:
        """Stop and remove a task that is no longer assigned. `run` then returns."""
        wanted = Task()
        wanted.CopyFrom(self._task)
        wanted.desired_state = TASK_STATE_REMOVE
        self.assign(wanted)
        self._forgotten = True

    def leave(self) -> None:
        """Record that no node routes new traffic to the task, so it may stop."""
        self._sight.note(unrouted_at_ms=self._bench.time.now_ms())
        self._news.set()

    def look_again(self) -> None:
        """Invalidate the observed state and wake the runner."""
        self._bench.changed.set()
        self._sight.blur()
        self._news.set()

    # --- execution

    async def run(self) -> None:
        """Reconcile the task; return once it is unassigned and fully removed."""
        async with TaskGroup() as watchers:
            watching: asyncio.Task[None] | None = None
            while True:
                self._news.clear()
                step = await self._next_step()
                if self._forgotten and step == Nothing():
                    break
                if self._is_pod:
                    self._hand.watch_all(watchers)
                elif step == AwaitExit() and (watching is None or watching.done()):
                    watching = watchers.create_task(self._watch())
                await self._do(step, watchers)
            self._hand.let_go()
            if watching is not None:
                watching.cancel()
        await self._leave_no_trace()

    async def _next_step(self) -> Step:
        if self._unwritten:
            self._unwritten = not self._written(self.status)
        has_dependencies = not self._bench.needs.missing(self._task)
        await self._sight.look(self._task, has_dependencies=has_dependencies)
        return next_step(self._task, self._sight.seen, self._bench.time.now_ms())

    async def _do(self, step: Step, beside: TaskGroup) -> None:
        runtime, sight, task_id = self._bench.runtime, self._sight, self._task.id
        match step:
            case Report(status):
                await self._report(status)
            case Prepare():
                await self._prepare_unless_stopped()
            case Start() | Stop() | Restart() | PostStart() | AskProbe() if step.container:
                self._hand.begin(step, beside)
            case CheckMounts():
                await sight.check_mounts(self._bench.gate.wait_reason(self._task, runtime))
            case Start():
                self._starting = True
                await sight.change("start", runtime.start(task_id), may_refuse=True)
                self._starting = False
            case Stop(grace_s, because):
                sight.note(failed=because or sight.seen.failed)
                await sight.change("stop", runtime.stop(task_id, grace_s))
            case Remove():
                await sight.change("remove", runtime.remove(task_id))
            case Wait(until_ms):
                await self._wait_for_news((until_ms - self._bench.time.now_ms()) / 1000)
            case _:
                await self._wait_for_news(None)

    async def _prepare_unless_stopped(self) -> None:
        """Prepare the task, which can take minutes. Cancel that if the task should stop."""
        async with TaskGroup() as group:
            working = group.create_task(self._prepare())
            working.add_done_callback(lambda _: self._news.set())
            while not working.done():
                await self._news.wait()
                self._news.clear()
                if wanted_stopped(self._task):
                    working.cancel()
                    break
        self._sight.blur()

    async def _prepare(self) -> None:
        bench = self._bench
        preparing = prepare(bench.runtime, bench.needs, bench.overlays, self._task)
        await self._sight.change("prepare", preparing, may_refuse=True)

    async def _watch(self) -> None:
        container = self._sight.seen.container
        has_check = container is not None and container.healthy is not None
        bench = self._bench
        await watch(bench.runtime, bench.clock, self._task.id, self.look_again, has_check=has_check)

    async def _wait_for_news(self, timeout_s: float | None) -> None:
        try:
            async with asyncio.timeout(timeout_s):
                await self._news.wait()
        except TimeoutError:
            if not self._is_pod or self._sight.seen.engine_unreachable:
                self._sight.blur()  # a pod's containers are watched; its timeouts are for probes

    # --- reporting

    async def _report(self, status: TaskStatus) -> None:
        """Checkpoint a status, then send it."""
        is_found_again = status.state in FOUND_AGAIN and not status.containers
        if not is_found_again and not self._written(status):
            await self._wait_for_news(DISK_RETRY_S)
            return
        if status.state != self.status.state:
            log.info(
                "task_state",
                task=self._task.id,
                service=self._task.service_name,
                state=TaskState.Name(status.state).removeprefix("TASK_STATE_").lower(),
                error=status.error,
            )
        self._sight.note(status=status)
        self._bench.changed.set()
        self._bench.reporter.report(self._task.id, status)

    def _written(self, status: TaskStatus) -> bool:
        """Checkpoint the task with this status. Return whether the write succeeded."""
        record = Task()
        record.CopyFrom(self._task)
        record.status.CopyFrom(status)
        try:
            self._bench.local.write(record)
        except OSError as error:
            log.warning("task_not_written", task=self._task.id, error=str(error))
            return False
        return True

    async def _leave_no_trace(self) -> None:
        self._bench.reporter.forget(self._task.id)
        while True:
            try:
                self._bench.local.remove(self._task.id)
            except OSError as error:
                log.warning("task_not_removed", task=self._task.id, error=str(error))
                await self._bench.clock.sleep(DISK_RETRY_S)
            else:
                return


def _as_wanted(task: Task) -> Task:
    """Return the task without the fields that do not affect its desired state."""
    wanted = Task()
    wanted.CopyFrom(task)
    for known in ("version", "updated_at_ms", "status", "pending_reason"):
        wanted.ClearField(known)
    return wanted
