"""Tracks a task's observed state by inspecting and watching its containers.

Failed engine calls are retried with exponential back-off. Meanwhile the container's state is
unknown, which is different from the container being gone.
"""

from collections import Counter
from collections.abc import Callable, Coroutine
from contextlib import aclosing
from dataclasses import replace
from typing import Any

import structlog

from swarmpy.agent.swarm_time import SwarmTime
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.container.messages import SHUT_DOWN
from swarmpy.core.container.port_readiness import (
    LATE_POLL_S,
    PortCheck,
    PortWait,
    check_ports,
    check_unhealthy,
    has_no_port,
    keep_waiting,
    needs_check,
)
from swarmpy.core.container.restarts.reuse import check_earlier_ports
from swarmpy.core.container.state import Container, Listeners
from swarmpy.core.container.step import (
    RETRY_MAX_S,
    MountCheck,
    ObservedState,
    retry_delay_s,
    should_stop,
)
from swarmpy.core.findings.causes import cause_in, coded
from swarmpy.core.health.observation import apply_health_rule, observe_migration, overdue_at_ms
from swarmpy.core.model.pod import all_containers, needs_sandbox
from swarmpy.core.model.requests import limits_of
from swarmpy.errors import ImageMissing, SwarmPyError, TaskRefused
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.causes_pb2 import CAUSE_IMAGE_PULL, CAUSE_UNSPECIFIED
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING

log = structlog.get_logger()

WATCH_RETRY_S = 1.0
"""The delay before a failed watch is restarted."""


async def watch_container(
    runtime: Runtime, clock: Clock, task: Task, on_change: Callable[[], None], *, has_check: bool,
    container: str = "",
) -> None:  # fmt: skip
    """Call `on_change` for each health change, and each process that is killed for memory.

    When the container exits or the watch fails, call it once more and return.
    """
    task_id, specs = task.id, all_containers(task.spec)
    may_change = has_check or any(limits_of(task.spec, spec).memory_bytes for spec in specs)
    try:
        async with TaskGroup() as group:
            checks = [_watch_health(runtime, task_id, container, on_change)] if may_change else []
            watching = [group.create_task(check) for check in checks]
            await runtime.wait(task_id, container)
            for watcher in watching:
                watcher.cancel()
    except* (SwarmPyError, OSError) as errors:
        log.debug("watch_failed", task=task_id, reason=str(errors.exceptions[0]))
        await clock.sleep(WATCH_RETRY_S)
    on_change()


async def _watch_health(
    runtime: Runtime, task_id: str, container: str, on_change: Callable[[], None]
) -> None:
    known: Container | None = None
    async with aclosing(runtime.health(task_id, container)) as changes:
        async for current in changes:
            if current != known:
                known = current
                on_change()


class TaskObserver:
    """Maintains the `ObservedState` that `next_step` takes as input."""

    def __init__(
        self,
        task_id: str,
        status: TaskStatus,
        runtime: Runtime,
        time: SwarmTime,
        hold_left_s: Callable[[str], float],
    ) -> None:
        self.observed = ObservedState(status=status)
        self.healthy_run_id = ""
        """The run that has passed its health check before the runtime's own first check."""
        self._task_id = task_id
        self._runtime = runtime
        self._time = time
        self._hold_left_s = hold_left_s
        self._stale = True
        """The container may have changed since the last inspection."""
        self._port_wait_since_ms: int | None = None
        self._failures: Counter[str] = Counter()
        """Consecutive failures by engine operation."""

    def invalidate(self) -> None:
        """Mark the container's state as stale, so that the next refresh inspects it."""
        self._stale = True

    def update(self, **changes: Any) -> None:
        """Replace fields of the observed state."""
        self.observed = replace(self.observed, **changes)

    async def refresh(self, task: Task) -> None:
        """Bring the observed state up to date for the task's current assignment."""
        now_ms = self._time.now_ms()
        # Clamp the deadlines, so that waits do not grow if the managers' clock was set back.
        self.update(
            clock_offset_ms=self._time.offset_ms(),
            stop_since_ms=self._stop_since(task, now_ms),
            retry_at_ms=min(self.observed.retry_at_ms, now_ms + int(RETRY_MAX_S * 1000)),
        )
        if self._stale and now_ms >= self.observed.retry_at_ms:
            self._stale = False
            await (self._inspect_pod() if needs_sandbox(task.spec) else self._inspect_container())
            self.update(engine_unreachable=self.observed.retry_at_ms > now_ms)
        awaits_first_port = False
        if task.migration_time_s:
            awaits_first_port = await self._awaits_first_port(task)
            self.observed = observe_migration(self.observed, now_ms, has_no_port=awaits_first_port)
        if awaits_first_port:
            self.update(port_check=keep_waiting(now_ms - self._begin_port_wait()))
        elif task.awaited_ports or task.learns_ports:
            self.update(port_check=await self._check_ports(task))
        if self.observed.status.offline_restarts.closed_ports and not should_stop(task):
            await self._check_earlier_ports(task)

    async def _check_earlier_ports(self, task: Task) -> None:
        """Amend the port check of a reused container, once its health check has a result."""
        status, container = self.observed.status, self.observed.container
        if container is None or not container.running:
            return
        if container.healthy is False and not status.failing_checks:
            return
        found, check = await self._runtime.listeners(container), self.observed.port_check
        self.update(
            port_check=check_earlier_ports(task, status, container, found, check, self.now_ms())
        )

    async def _awaits_first_port(self, task: Task) -> bool:
        status, container = self.observed.status, self.observed.container
        if container is None or not container.running:
            return False
        if status.state >= TASK_STATE_RUNNING or should_stop(task):
            return False
        found = await self._runtime.listeners(container)
        if found is None:  # if they were readable before, it has just exited
            return status.may_be_migrating
        return has_no_port(task, found)

    def _begin_port_wait(self) -> int:
        """Return when the wait for a port began, which is now unless one is in progress."""
        if self._port_wait_since_ms is None:
            self._port_wait_since_ms = self.now_ms()
        return self._port_wait_since_ms

    async def _check_ports(self, task: Task) -> PortCheck:
        status, container = self.observed.status, self.observed.container
        is_failing = bool(apply_health_rule(task, self.observed, self.now_ms()).failing_checks)
        if status.failing_checks and not is_failing:
            self._port_wait_since_ms = None  # the wait of a healthy task begins now
        if (
            container is None
            or should_stop(task)
            or not (container.running if is_failing else needs_check(task, status, container))
        ):
            self._port_wait_since_ms = None
            return PortCheck() if should_stop(task) else await self._check_overdue(task)
        found = await self._runtime.listeners(container)
        if found is None and self._port_wait_since_ms is None:
            return PortCheck()
        began_ms = self._begin_port_wait()
        wait = PortWait(
            waited_ms=self.now_ms() - began_ms,
            migrated_ms=max(0, self.observed.migration_seen_ms - began_ms),
            hold_left_s=self._hold_left_s(task.service_id),
        )
        found = found or Listeners()  # they were readable before, so it has just exited
        found = replace(found, fallback_port=container.fallback_port)
        if is_failing:
            return check_unhealthy(task, status, found, wait)
        return check_ports(task, status, found, wait, is_healthy=bool(container.healthy))

    async def _check_overdue(self, task: Task) -> PortCheck:
        """Notice a server that listens while its first pass of the health check is overdue."""
        due_ms, container = overdue_at_ms(task, self.observed), self.observed.container
        if due_ms is None or container is None or container.run_id == self.observed.overdue_run_id:
            return PortCheck()
        if self.now_ms() >= due_ms and (found := await self._runtime.listeners(container)):
            expected = task.awaited_ports or task.previous_listening.other_ports or found.reachable
            if not found.reachable.isdisjoint(expected):
                self.update(overdue_run_id=container.run_id)
                return await self._check_ports(task)
        return PortCheck(next_s=LATE_POLL_S)

    async def _inspect_container(self) -> None:
        container = await self.call_engine("inspect", self._runtime.inspect(self._task_id))
        if container and self.healthy_run_id and container.run_id == self.healthy_run_id:
            is_outdated = container.unhealthy or container.has_check_error
            container = replace(container, healthy=container.running and not is_outdated)
        self.update(container=container and self._with_cause(container))

    async def _inspect_pod(self) -> None:
        found = await self.call_engine("inspect", self._runtime.inspect_pod(self._task_id))
        containers = {name: self._with_cause(one) for name, one in (found or {}).items()}
        self.update(pod=replace(self.observed.pod, containers=containers))

    def _with_cause(self, container: Container) -> Container:
        if container.exit is None or not self.observed.status.host_shutdown:
            return container
        return replace(container, exit=replace(container.exit, interrupted=SHUT_DOWN))

    async def check_mounts(self, check: Coroutine[Any, Any, str]) -> None:
        """Record why the task must wait before it starts; nothing if the engine fails."""
        reason = await self.call_engine("check mounts", check)
        if reason is None:
            return
        if reason and reason != self.observed.status.message:
            self.warn("task_start_delayed", reason=reason)
        self.update(mount_check=MountCheck(self.now_ms(), reason))

    def now_ms(self) -> int:
        """Return the current time on the managers' clock."""
        return self._time.now_ms()

    def warn(self, event: str, **fields: str) -> None:
        """Log a warning about the task."""
        log.warning(event, task=self._task_id, **fields)

    async def change(
        self, operation: str, work: Coroutine[Any, Any, Any], *, may_refuse: bool = False
    ) -> None:
        """Run an operation that changes the container, then invalidate its state in any case."""
        await self.call_engine(operation, work, may_refuse=may_refuse)
        self.invalidate()

    async def call_engine(
        self, operation: str, work: Coroutine[Any, Any, Any], *, may_refuse: bool = False
    ) -> Any:
        """Return the result of an engine call. On failure, record the error and return None."""
        try:
            result = await work
        except (SwarmPyError, OSError) as error:
            if may_refuse and isinstance(error, TaskRefused):
                default = CAUSE_IMAGE_PULL if isinstance(error, ImageMissing) else CAUSE_UNSPECIFIED
                self.update(refused=coded(cause_in(error.message) or default, format_error(error)))
            else:
                self._record_failure(operation, error)
            return None
        del self._failures[operation]
        return result

    def _record_failure(self, operation: str, error: Exception) -> None:
        self._failures[operation] += 1
        delay_s = retry_delay_s(self._failures[operation])
        log.warning(
            "engine_failed", verb=operation, task=self._task_id, error=str(error), retry_s=delay_s
        )
        self.update(retry_at_ms=self._time.now_ms() + int(delay_s * 1000))
        self.invalidate()

    def _stop_since(self, task: Task, now_ms: int) -> int | None:
        if not should_stop(task):
            return None
        known_ms = self.observed.stop_since_ms
        return now_ms if known_ms is None else min(known_ms, now_ms)


def format_error(error: SwarmPyError) -> str:
    return f"{error.message}; {error.remedy}" if error.remedy else error.message
