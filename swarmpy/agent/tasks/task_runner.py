"""Runs one task by repeatedly executing the step that `next_step` returns."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from math import inf

import structlog

from swarmpy.agent.disk_writer import DiskWriter
from swarmpy.agent.images.lazy import PushedImages
from swarmpy.agent.logs.retainer import LogRetainer
from swarmpy.agent.network.overlays import OverlaySync
from swarmpy.agent.offline.gate import OfflineGate
from swarmpy.agent.reporter import Reporter
from swarmpy.agent.storage.leases.lazy import Leases
from swarmpy.agent.storage.start_gate import StartGate
from swarmpy.agent.storage.volume_guard import GUARDED_STEPS, VolumeGuard, check_sources
from swarmpy.agent.swarm_time import SwarmTime
from swarmpy.agent.tasks.checkpoint import BASELINE_SUFFIX, TaskCheckpoints
from swarmpy.agent.tasks.data_observer import DataObserver
from swarmpy.agent.tasks.dependencies import DependencyCache, prepare
from swarmpy.agent.tasks.drain import RequestCheck
from swarmpy.agent.tasks.host_shutdown import carry_mark
from swarmpy.agent.tasks.observer import TaskObserver, watch_container
from swarmpy.agent.tasks.pod_executor import PodExecutor
from swarmpy.agent.tasks.prober import Target, attempt
from swarmpy.agent.tasks.project_files import Deliveries, own_mounts
from swarmpy.agent.tasks.task_step import next_step
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.container.drain import needs_drain
from swarmpy.core.container.restarts.offline_restart import (
    OFFLINE_AFTER_MS,
    may_restart_offline,
    reopened,
)
from swarmpy.core.container.state import Container
from swarmpy.core.container.step import (
    AwaitExit,
    CheckMounts,
    Idle,
    PostStart,
    Prepare,
    Remove,
    Report,
    Restart,
    RunProbe,
    Start,
    Step,
    Stop,
    Wait,
    keeps_anonymous_volumes,
    should_stop,
)
from swarmpy.core.findings.causes import add_warnings
from swarmpy.core.model.pod import SANDBOX, needs_sandbox
from swarmpy.core.model.task import may_have_started
from swarmpy.core.storage.model import exclusive_targets
from swarmpy.core.storage.written_sources import written_sources
from swarmpy.interfaces import Clock, Runtime
from swarmpy.interfaces.dataplane import ConnectionReader
from swarmpy.pb.http_pb2 import TaskTraffic
from swarmpy.pb.objects_pb2 import (
    DATA_CHECK_FINAL,
    DATA_CHECK_INTERIM,
    DATA_CHECK_PENDING,
    DataChanges,
    Task,
    TaskStatus,
)
from swarmpy.pb.types_pb2 import (
    TASK_STATE_PREPARING,
    TASK_STATE_READY,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    TaskState,
)

log = structlog.get_logger()

RECOVERABLE_STATES = frozenset({TASK_STATE_PREPARING, TASK_STATE_READY, TASK_STATE_STARTING})
"""States that are not checkpointed, because inspecting the container recovers them."""
DISK_RETRY_S = 2.0
"""The delay before a failed disk write is retried."""
HOLD_CHECK_MS = 1000
UNROUTE_AFTER_S = 0.05
"""An exited task loses its traffic if comparing its data delays its report by this long."""
EARLY_CHECK_MIN_S = 0.25
EARLY_CHECK_MAX_S = 2.0
EARLY_CHECK_GROWTH = 1.1
INITIALIZATION_S = 30.0
"""Docker's default interval of health checks."""


@dataclass(frozen=True)
class RunnerContext:
    """The dependencies that all task runners of a node share."""

    runtime: Runtime
    checkpoints: TaskCheckpoints
    writer: DiskWriter
    reporter: Reporter
    dependencies: DependencyCache
    overlays: OverlaySync
    clock: Clock
    time: SwarmTime
    offline: OfflineGate
    host: str = "127.0.0.1"
    """The address at which this node's port bindings are reachable."""
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when a task's status or assignment has changed."""
    inventory_due: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the node's volumes should be listed and reported now."""
    gate: StartGate = field(default_factory=StartGate)
    images: PushedImages | None = None
    """None if the runtime has no images."""
    log_retainer: LogRetainer | None = None
    """If None, logs are removed with their containers."""
    read_connections: ConnectionReader | None = None
    """If None, a stopping task waits only for the requests that routers report."""
    is_held: Callable[[str], bool] = lambda _service_id: False
    """Returns whether traffic to a service waits for its next ready task."""
    hold_left_s: Callable[[str], float] = lambda _service_id: inf
    """Returns the time until that hold expires, as `HoldTimer.left_s` does."""
    policy_wait_reason: Callable[[Task], str] = lambda _task: ""
    leases: Leases | None = None
    """None if the node cannot fence containers."""
    name_containers: Callable[[Task], Awaitable[None]] | None = None
    """Applies `Task.engine_names`. If None, they are ignored."""

    @cached_property
    def deliveries(self) -> Deliveries:
        return Deliveries(self.runtime, self.dependencies, self.gate)


class TaskRunner:
    """Manages one task from its assignment until its containers and checkpoint are removed."""

    def __init__(self, task: Task, context: RunnerContext) -> None:
        """`task.status` is the last known status."""
        self._task = task
        self._context = context
        self._observer = TaskObserver(
            task.id, task.status, context.runtime, context.time, context.hold_left_s
        )
        self._dirty = False
        self._unassigned = False
        self._starting = False
        self._has_files = True
        self._needs_delivery = any(own_mounts(task))
        self._is_prepared = False
        """The task's files and networks are known to exist. A reboot loses them."""
        self._is_disk_failing = False
        self._was_reopened = False
        self._has_checked_sources = False
        self._named: tuple[dict[str, str], set[str]] | None = None
        """The engine names and the running containers when names were last applied, if ever."""
        self._shutdown: asyncio.Event | None = None
        """Exists once the task is to stop for a host shutdown, and is set when it has."""
        self._wakeup = asyncio.Event()
        self._data = DataObserver(task, context.runtime, context.checkpoints, context.writer)
        self._requests = RequestCheck(context.read_connections)
        self._needs_sandbox = needs_sandbox(task.spec)
        self._pod_executor = PodExecutor(
            lambda: self._task,
            self._observer,
            context.runtime,
            context.clock,
            context.host,
            on_change=self.wake,
            on_result=self._wakeup.set,
        )

    @property
    def status(self) -> TaskStatus:
        """The last reported status."""
        return self._observer.observed.status

    @property
    def task(self) -> Task:
        """The assigned task, with its last reported status."""
        task = Task()
        task.CopyFrom(self._task)
        task.status.CopyFrom(self.status)
        return task

    @property
    def pid(self) -> int:
        """A process in the task's network namespace, as last observed; 0 if there is none."""
        observed = self._observer.observed
        container = observed.pod.containers.get(SANDBOX, observed.container)
        return 0 if container is None else container.pid

    @property
    def check_error(self) -> str:
        """Why the engine cannot run the health check of one of its containers, or ""."""
        unchecked = (one for one in self._containers() if one.running and one.has_check_error)
        return next((one.health_output for one in unchecked), "")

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
        return self._starting or self._pod_executor.is_starting

    # --- input from the managers

    def assign(self, task: Task) -> None:
        """Apply a new assignment, and adopt its status if that is ahead of the local one."""
        if self._unassigned:
            return  # removal is under way; the next full set can assign the task again
        has_changed = _desired_fields(task) != _desired_fields(self._task)
        self._dirty |= has_changed
        if self._task.status.serves_while_draining and not task.status.serves_while_draining:
            self._begin_second_drain()  # only now do the nodes begin to remove it
        self._task, self._was_reopened = task, False
        self._adopt_status_if_ahead()
        if has_changed:
            self._observer.invalidate()  # otherwise it only confirms this node's own report
        self.reconsider()

    def _adopt_status_if_ahead(self) -> None:
        if self._task.status.state > self.status.state:
            self._observer.update(status=self._task.status)
            self._observer.invalidate()

    def unassign(self) -> None:
        """Stop and remove a task that is no longer assigned. `run` then returns."""
        wanted = Task()
        wanted.CopyFrom(self._task)
        wanted.desired_state = TASK_STATE_REMOVE
        self.assign(wanted)
        self._unassigned = True

    def stop_for_shutdown(self) -> asyncio.Event:
        """Stop the containers and start none. Return an event that is set when none runs."""
        self._shutdown = asyncio.Event()
        if self._unassigned and not self._containers():  # `run` may have returned
            self._shutdown.set()
        self.wake()
        return self._shutdown

    def mark_unrouted(self) -> None:
        """Record that no node routes new traffic to the task, so it may stop."""
        self._observer.update(unrouted_at_ms=self._context.time.now_ms())
        self._wakeup.set()

    def set_traffic(self, traffic: TaskTraffic) -> None:
        """Record what the routers still have open to the task."""
        self._requests.reported = traffic
        self._wakeup.set()

    def wake(self) -> None:
        """Invalidate the observed state and wake the runner."""
        self._observer.invalidate()
        self.reconsider()

    def reconsider(self) -> None:
        """Wake the runner for a change that has not affected its containers."""
        self._context.changed.set()
        self._wakeup.set()

    # --- execution

    async def run(self) -> None:
        """Reconcile the task; return once it is unassigned and fully removed."""
        async with TaskGroup() as watchers:
            watching: asyncio.Task[None] | None = None
            while True:
                self._wakeup.clear()
                step = await self._check_sources(await self._next_step())
                if (self._needs_delivery and await self._deliver(step)) or (
                    self._task.HasField("data_watch") and await self._observe_data(step)
                ):
                    continue
                if self._task.volumes and isinstance(step, GUARDED_STEPS):
                    step = await self._check_volumes(step)
                if step == Idle():
                    await self._remove_files_if_terminated()
                if self._unassigned and step == Idle():
                    break
                if self._needs_sandbox:
                    self._pod_executor.watch_all(watchers)
                elif step == AwaitExit() and (watching is None or watching.done()):
                    watching = watchers.create_task(self._watch())
                elif step == Restart() and watching is not None:
                    watching.cancel()  # it may have missed the exit, and stopped watching health
                    watching = None
                await self._execute(step, watchers)
            self._pod_executor.cancel_all()
            if watching is not None:
                watching.cancel()
        await self._leave_node()

    async def _leave_node(self) -> None:
        await self._retain_logs()  # after a reboot, a process has a log but no container
        await self._remove_checkpoint()
        if self._context.log_retainer is not None:
            self._context.log_retainer.forget(self._task.id)

    async def _retain_logs(self) -> None:
        if self._context.log_retainer is not None:
            await self._context.log_retainer.retain(self._task.id)

    async def _remove_files_if_terminated(self) -> None:
        """Remove the task's secrets now: its exited containers stay, but only for their logs."""
        if self._has_files and self.status.state > TASK_STATE_RUNNING:
            self._has_files = False
            self._context.runtime.remove_files(self._task.id)
            await self._context.deliveries.after_end(self._task)

    async def _name_containers(self) -> None:
        """Rename containers before their start or stop is reported."""
        if not (self._task.engine_names or self._named) or self._context.name_containers is None:
            return
        running = {one.container_id for one in self._containers() if one.running}
        current = dict(self._task.engine_names), running
        if current != self._named:
            self._named = current
            await self._context.name_containers(self._task)

    async def _deliver(self, step: Step) -> bool:
        """Deliver the project's files before a start. Return whether the step is outdated."""
        if not isinstance(step, Start | Restart):
            return False
        deliveries = self._context.deliveries
        if deliveries.lacks_files(self._task) and self._context.offline.has_leader:
            await self._wait_for_wakeup(HOLD_CHECK_MS / 1000)
            return True
        self._needs_delivery, status = False, TaskStatus()
        work = deliveries.before_start(self._task)
        if warnings := await self._observer.call_engine("deliver", work, may_refuse=True):
            add_warnings(status, *warnings)
            await self._amend(status)
        return True

    async def _next_step(self) -> Step:
        if self._dirty:
            await self._checkpoint_changes()
        shutdown = self._shutdown
        await self._observer.refresh(self._target())
        if self._task.volumes and self._context.leases is not None:
            await self._context.leases.observed(self._task, self._containers())
        await self._name_containers()
        offline = self._context.offline
        if any(container.running for container in self._containers()):
            self._is_prepared = True
            if offline.is_cold(self._task.id):
                offline.running_ids.add(self._task.id)
                self._context.changed.set()
        # A full assignment set changes all of these at once, so no await may separate them.
        has_dependencies = not self._context.dependencies.missing(self._task)
        self._observer.update(
            has_dependencies=has_dependencies,
            has_leader=offline.has_leader,
            offline_since_ms=self._offline_since_ms(),
            policy_wait_reason=self._context.policy_wait_reason(self._task),
        )
        if needs_drain(self._target(), observed := self._observer.observed):
            check = self._requests.traffic(self._task, observed, self._context.time.now_ms())
            self._observer.update(**(await check)._asdict())
            self._observer.update(is_traffic_held=self._context.is_held(self._task.service_id))
        step = next_step(self._target(), self._observer.observed, self._context.time.now_ms())
        if isinstance(step, Stop) and should_stop(self._target()):
            self._requests.end(self._observer.observed.requests)
        if self._shutdown:  # if it was requested during the inspection, inspect again
            return self._shutdown_step(step, shutdown) if shutdown else Wait(0)
        if step == Idle() and (has_dependencies or not offline.had_leader):
            return self._reopen() or step
        if isinstance(step, GUARDED_STEPS) and offline.is_cold(self._task.id):
            return self._cold_start(step)
        is_unprepared = isinstance(step, Restart) and has_dependencies and not self._is_prepared
        return Prepare() if is_unprepared else step

    def _target(self) -> Task:
        """Return the task with the desired state that its containers are to reach."""
        if self._shutdown is None:
            return self._task
        task = self.task
        task.desired_state = max(task.desired_state, TASK_STATE_SHUTDOWN)
        return task

    def _shutdown_step(self, step: Step, stopped: asyncio.Event) -> Step:
        """Follow an ordinary stop, but mark the task first, and do not report its end."""
        running = [one.name for one in self._containers() if one.running]
        status, now_ms = self.task.status, self._context.time.now_ms()
        if not (running or self.is_starting):
            stopped.set()
        if should_stop(self._task) or status.state > TASK_STATE_RUNNING:
            return step
        if running and not status.host_shutdown:
            status.host_shutdown, status.message = True, "its host is shutting down"
            if status.state == TASK_STATE_RUNNING and not status.unready:
                status.unready, status.readiness_since_ms = True, now_ms
            return Report(status)
        if running == [SANDBOX]:
            return AwaitExit() if self._observer.observed.pod.busy else Stop(0, container=SANDBOX)
        return step if running else Wait(now_ms + HOLD_CHECK_MS)

    def _offline_since_ms(self) -> int | None:
        """A failing disk could record no replacement, so the task restarts in place too."""
        offline = self._context.offline
        if self._is_disk_failing and offline.has_leader and may_restart_offline(self._task):
            return self._context.time.now_ms() - OFFLINE_AFTER_MS
        return offline.offline_since_ms(self._task)

    def _reopen(self) -> Step | None:
        """Return the step that continues a task whose end no leader has acted on."""
        since_ms = self._context.offline.offline_since_ms(self._task)
        if since_ms is None or self._was_reopened:
            return None
        if self.status.data_check == DATA_CHECK_FINAL and not (
            self.status.data_changes.ByteSize() or self.status.started_at_ms
        ):
            return None  # the leader may start the previous version because of that report
        if (status := reopened(self._task, self.status)) is None:
            return None
        if self._context.time.now_ms() < since_ms + OFFLINE_AFTER_MS:
            return Wait(since_ms + OFFLINE_AFTER_MS)
        self._was_reopened, self._has_files, self._is_prepared = True, True, False
        return Report(status)

    def _cold_start(self, step: Step) -> Step:
        """Return the step towards a start that no leader has confirmed, such as after a reboot."""
        if self._context.offline.hold(self._task) or self._observer.observed.policy_wait_reason:
            return Wait(self._context.time.now_ms() + HOLD_CHECK_MS)
        return step if self._is_prepared else Prepare()

    async def _check_sources(self, step: Step) -> Step:
        """Guard a start. A task that already runs only has its paths recorded."""
        is_start = isinstance(step, GUARDED_STEPS)
        if not is_start and (self._has_checked_sources or step != AwaitExit()):
            return step
        self._has_checked_sources, context = True, self._context
        volumes = context.dependencies.volumes
        paths = written_sources(
            self._task.spec, lambda source: volumes.get(self._task.volumes.get(source, ""))
        )
        if not paths:
            return step
        now_ms = context.time.now_ms()
        checked = await check_sources(context.runtime, paths, step, self.status, now_ms)
        return checked if is_start else step

    async def _check_volumes(self, step: Step) -> Step:
        context, observer = self._context, self._observer
        guard = VolumeGuard(context.runtime, context.dependencies.volumes, context.inventory_due)
        lease_error = ""
        if context.leases is not None and not isinstance(step, Prepare):
            lease_error = await context.leases.before_start(self._task, self._containers())
        check = guard.check(step, self._task, self.status, context.time.now_ms(), lease_error)
        checked: Step | None = await observer.call_engine("check volumes", check)
        return checked or Wait(observer.observed.retry_at_ms)

    def _containers(self) -> list[Container]:
        observed = self._observer.observed
        return [*filter(None, [observed.container]), *observed.pod.containers.values()]

    async def _execute(self, step: Step, group: TaskGroup) -> None:
        runtime, observer, task_id = self._context.runtime, self._observer, self._task.id
        match step:
            case Report(status):
                await self._report(await self._with_data_check(status))
            case Prepare():
                await self._prepare_unless_stopped()
            case Start() | Stop() | Restart() | PostStart() | RunProbe() if step.container:
                self._pod_executor.begin(step, group)
            case CheckMounts():
                await observer.check_mounts(self._context.gate.wait_reason(self._task, runtime))
            case Start():
                self._starting = True
                await observer.change("start", runtime.start(task_id), may_refuse=True)
                self._starting = False
            case Restart():
                await self._restart()
            case Stop(grace_s, reason):
                observer.update(failed=reason or observer.observed.failed)
                await observer.change("stop", runtime.stop(task_id, grace_s))
            case Remove():
                await self._retain_logs()
                await observer.change("remove", runtime.remove(task_id))
            case Wait(until_ms):
                await self._wait_for_wakeup((until_ms - self._context.time.now_ms()) / 1000)
            case _:
                with suppress(TimeoutError):
                    async with asyncio.timeout(observer.observed.port_check.next_s):
                        await self._wakeup.wait()

    async def _restart(self) -> None:
        """Start the exited container of a plain task again."""
        reason = self.status.offline_restarts.reason
        if self._observer.observed.offline_since_ms is None:
            log.info("task_restarting", task=self._task.id, reason=reason)
        else:
            log.warning("task_restarting_offline", task=self._task.id, reason=reason)
        self._starting = True
        restart = self._context.runtime.restart(self._task.id, "")
        await self._observer.change("restart", restart, may_refuse=True)
        self._starting = False

    async def _prepare_unless_stopped(self) -> None:
        """Prepare the task, which can take minutes. Cancel that if the task should stop."""
        async with TaskGroup() as group:
            working = group.create_task(self._prepare())
            working.add_done_callback(lambda _: self._wakeup.set())
            while not working.done():
                await self._wakeup.wait()
                self._wakeup.clear()
                if should_stop(self._target()):
                    working.cancel()
                    break
        self._observer.invalidate()

    async def _prepare(self) -> None:
        context, task = self._context, self._task

        async def preparing() -> None:
            if context.images is not None:
                await context.images.provide(task, context.dependencies.node)
            await prepare(
                context.runtime, context.dependencies, context.overlays, context.gate, task
            )
            self._is_prepared = True

        await self._observer.change("prepare", preparing(), may_refuse=True)

    async def _watch(self) -> None:
        container = self._observer.observed.container
        has_check = container is not None and container.healthy is not None
        context = self._context
        async with TaskGroup() as group:
            checks = [group.create_task(self._check_health_early())] if has_check else []
            await watch_container(
                context.runtime, context.clock, self._task, self.wake, has_check=has_check
            )
            for check in checks:
                check.cancel()

    async def _check_health_early(self) -> None:
        """Run the health check of a starting container at once, and often. Failures do not count.

        The engine runs it only after a whole interval. A database may pass its check while it
        initializes an empty volume, so a task with a writable mount first gets time for that,
        unless it has run before: it is restarted on its node, or traffic is held for it.
        """
        context, task, delay_s = self._context, self._task, 0.0
        has_mount = any(not x.read_only for one in task.spec.containers for x in one.mounts)
        is_replacement = task.previous.restarts and task.last_node_id == task.node_id
        is_restart = is_replacement or self.status.offline_restarts.count
        initialized_s = context.clock.monotonic() + (0 if is_restart else INITIALIZATION_S)
        while True:
            await context.clock.sleep(delay_s)
            delay_s = min(max(delay_s * EARLY_CHECK_GROWTH, EARLY_CHECK_MIN_S), EARLY_CHECK_MAX_S)
            container = self._observer.observed.container
            if container is None or container.health_probe is None or container.healthy:
                return
            if container.unhealthy or container.has_check_error:
                return  # it may stay so for months
            may_initialize = has_mount or container.has_anonymous_volumes
            may_initialize &= context.clock.monotonic() < initialized_s
            if may_initialize and not context.is_held(self._task.service_id):
                continue
            target = Target(self._task.id, container, container.ports, context.host)
            probe = container.health_probe
            if not await attempt(context.runtime, target, probe, probe.timeout_s):
                self._observer.healthy_run_id = container.run_id
                self.wake()
                return

    async def _wait_for_wakeup(self, timeout_s: float) -> None:
        try:
            async with asyncio.timeout(timeout_s):
                await self._wakeup.wait()
        except TimeoutError:
            if not self._needs_sandbox or self._observer.observed.engine_unreachable:
                # a pod's containers are watched; its timeouts are for probes
                self._observer.invalidate()

    # --- changes to the data

    async def _observe_data(self, step: Step) -> bool:
        """Take the baseline or answer the leader's request, if due. Return whether one was."""
        task, observed = self._task, self._observer.observed
        if isinstance(step, Start) and not self._data.has_begun:
            has_run = any(one.run_id for one in self._containers() if one.name != SANDBOX)
            has_data = exclusive_targets(task.spec) or keeps_anonymous_volumes(task, observed)
            if has_data and not has_run:
                await self._data.begin(task)
                return True
        is_due = task.data_watch.is_requested and self.status.data_check == DATA_CHECK_PENDING
        if not (is_due and self.is_wanted) or isinstance(step, Report | Stop):
            return False
        changes = await self._data_changes()
        await self._amend(TaskStatus(data_check=DATA_CHECK_INTERIM, data_changes=changes))
        return True

    async def _with_data_check(self, status: TaskStatus) -> TaskStatus:
        """Complete a status before it is reported. A terminal one gets the final comparison."""
        before = self.status
        if not (before.data_check or self._data.has_begun):
            return status
        status.data_check = before.data_check or DATA_CHECK_PENDING
        status.data_changes.CopyFrom(before.data_changes)
        if status.state <= TASK_STATE_RUNNING and before.data_check == DATA_CHECK_FINAL:
            status.data_check = DATA_CHECK_PENDING  # it runs again
        is_running = any(one.running for one in self._containers() if one.name != SANDBOX)
        has_ended = before.state <= TASK_STATE_RUNNING < status.state and not is_running
        if (
            has_ended
            and self._task.HasField("data_watch")
            and may_have_started(Task(status=status))
        ):
            async with TaskGroup() as group:
                comparison = group.create_task(self._data_changes())
                await asyncio.wait([comparison], timeout=UNROUTE_AFTER_S)
                if not comparison.done() and self.status.state == TASK_STATE_RUNNING:
                    await self._amend(TaskStatus(unready=True))
            status.data_check = DATA_CHECK_FINAL
            status.data_changes.CopyFrom(comparison.result())
            return max(status, self.status, key=lambda one: one.state)  # it may be orphaned by now
        return status

    async def _data_changes(self) -> DataChanges:
        others = (one for one in self._context.gate.tasks.values() if one is not self)
        running = [one.assigned for one in others if one.status.state == TASK_STATE_RUNNING]
        started_ms = self.status.started_at_ms
        ran_ms = started_ms and self._context.time.now_ms() - started_ms
        return await self._data.changes(self._task, running, ran_ms)

    # --- reporting

    async def _amend(self, fields: TaskStatus) -> None:
        status = self.task.status
        status.MergeFrom(fields)
        await self._report(status)

    async def _report(self, status: TaskStatus) -> None:
        """Checkpoint a status, then send it. Only a new state waits for a failing disk."""
        if self.status.host_shutdown and self._shutdown is None:
            is_running = any(one.running for one in self._containers())
            has_started = is_running or bool(self._observer.observed.refused)
            carry_mark(self.status, status, has_started=has_started)
        if status.state > TASK_STATE_RUNNING and self._requests.cut_requests:
            status.cut_requests = self._requests.cut_requests
        if status.has_anonymous_volumes and status.state != self.status.state:
            self._context.inventory_due.set()
        is_recoverable = status.state in RECOVERABLE_STATES and not status.containers
        is_recoverable &= not (status.host_shutdown or self.status.host_shutdown)
        assigned = self._task
        if not is_recoverable and not await self._try_checkpoint(status):
            if status.state != self.status.state:
                await self._wait_for_wakeup(DISK_RETRY_S)
                return
            self._dirty = True
        if status.state != self.status.state:
            log.info(
                "task_state",
                task=self._task.id,
                service=self._task.service_name,
                state=TaskState.Name(status.state).removeprefix("TASK_STATE_").lower(),
                error=status.error,
            )
        if status.offline_restarts.exited_run_id != self.status.offline_restarts.exited_run_id:
            self._observer.update(mount_check=None)  # it applied to an earlier start
        if status.offline_restarts.count > self.status.offline_restarts.count:
            self._observer.update(failed="")  # that was the reason to stop the previous run
            self._observer.invalidate()
        self._follow_drain(status)
        self._observer.update(status=status)
        self._context.changed.set()
        self._context.reporter.report(self._task.id, status)
        if self._task is not assigned:  # it was assigned again during the write
            self._adopt_status_if_ahead()

    def _follow_drain(self, status: TaskStatus) -> None:
        """Record when a new status returns a draining task to the routes, or removes it again."""
        if status.serves_while_draining == self.status.serves_while_draining:
            return
        if status.serves_while_draining:
            requests = self._observer.observed.requests
            self._observer.update(requests=replace(requests, early=requests.ports))
        else:
            self._begin_second_drain()

    def _begin_second_drain(self) -> None:
        """Restart the drain's time. After a restart of the agent, no request is an early one."""
        requests = self._observer.observed.requests
        self._observer.update(
            stop_since_ms=self._context.time.now_ms(),
            requests=replace(requests, early=requests.early or frozenset()),
        )

    async def _checkpoint_changes(self) -> None:
        self._dirty = False  # an assignment during the write sets it again
        if not await self._try_checkpoint(self.status):
            self._dirty = True

    async def _try_checkpoint(self, status: TaskStatus) -> bool:
        """Checkpoint the task with this status. Return whether the write succeeded."""
        record = Task()
        record.CopyFrom(self._task)
        record.status.CopyFrom(status)
        context = self._context
        try:
            await context.writer.write(record.id, partial(context.checkpoints.write, record))
        except OSError as error:
            log.warning("task_not_written", task=self._task.id, error=str(error))
            self._is_disk_failing = True
        else:
            self._is_disk_failing = False
        return not self._is_disk_failing

    async def _remove_checkpoint(self) -> None:
        task_id, checkpoints = self._task.id, self._context.checkpoints
        has_baseline = self._data.has_begun or self.status.data_check

        def remove() -> None:
            if has_baseline:
                checkpoints.remove(task_id, BASELINE_SUFFIX)
            checkpoints.remove(task_id)

        self._context.reporter.forget(task_id)
        while True:
            try:
                await self._context.writer.write(task_id, remove)
            except OSError as error:
                log.warning("task_not_removed", task=self._task.id, error=str(error))
                await self._context.clock.sleep(DISK_RETRY_S)
            else:
                return


def _desired_fields(task: Task) -> Task:
    """Return the task without the fields that do not affect its desired state."""
    wanted = Task()
    wanted.CopyFrom(task)
    for name in ("version", "updated_at_ms", "status", "pending_reason"):
        wanted.ClearField(name)
    return wanted
