"""Builds a pod's status reports: the task state, the container statuses and readiness."""

from collections.abc import Sequence

from swarmpy.core.container.messages import describe_exit
from swarmpy.core.container.pod_container import (
    CRASH_LOOP_BACK_OFF,
    current_container_status,
    is_done,
    termination_message,
)
from swarmpy.core.container.start_conditions import waiting_containers
from swarmpy.core.container.step import ObservedState, Report
from swarmpy.core.findings.causes import add_warnings, set_message
from swarmpy.core.health.observation import record_health
from swarmpy.core.model.pod import SANDBOX, all_containers, follows_kubernetes_rules
from swarmpy.core.network.loopback import loopback_targets
from swarmpy.pb.causes_pb2 import CAUSE_OUT_OF_MEMORY
from swarmpy.pb.objects_pb2 import OfflineRestarts, Task, TaskStatus
from swarmpy.pb.types_pb2 import (
    CONTAINER_STATE_ENDED,
    CONTAINER_STATE_WAITING,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    ContainerStatus,
    PortBinding,
    TaskState,
)


def reported_statuses(task: Task, observed: ObservedState) -> list[ContainerStatus]:
    """Return the last reported status of each container, in spec order."""
    known = {status.name: status for status in observed.status.containers}
    inits = {spec.name for spec in task.spec.init_containers}
    return [
        known.get(spec.name) or ContainerStatus(name=spec.name, init=spec.name in inits)
        for spec in all_containers(task.spec)
    ]


def current_statuses(task: Task, observed: ObservedState, now_ms: int) -> list[ContainerStatus]:
    """Return the current status of each container, in spec order."""
    return [
        current_container_status(task.spec, spec, before, observed.pod, now_ms)
        for spec, before in zip(
            all_containers(task.spec), reported_statuses(task, observed), strict=True
        )
    ]


def report(
    task: Task, observed: ObservedState, state: TaskState.ValueType, now_ms: int, *, error: str = ""
) -> Report:
    """Return the report of a new state."""
    status = _status(observed, state, now_ms)
    set_message(status, error)
    if task.spec.pod.active_deadline_s and not status.accepted_at_ms:
        status.accepted_at_ms = now_ms
    if observed.pod.containers:
        _set_containers(status, reported_statuses(task, observed))
    return Report(status)


def report_end(
    observed: ObservedState,
    deciding: ContainerStatus,
    statuses: Sequence[ContainerStatus],
    now_ms: int,
) -> Report:
    """Return the final report of a task whose result is that of the container `deciding`."""
    has_failed = bool(deciding.exit_code or deciding.killed_because)
    ending = TASK_STATE_FAILED if has_failed else TASK_STATE_COMPLETE
    status = _status(observed, ending, now_ms)
    _set_containers(status, statuses)
    status.exited, status.exit_code = True, deciding.exit_code
    status.container_id = deciding.container_id
    kind = "init container" if deciding.init else "container"
    status.message = deciding.message
    status.error = f"{kind} {deciding.name}: {deciding.message}" if has_failed else ""
    if deciding.oom_killed and not deciding.killed_because:
        status.cause = CAUSE_OUT_OF_MEMORY
    return Report(status)


def _status(observed: ObservedState, state: TaskState.ValueType, now_ms: int) -> TaskStatus:
    assert observed.status.state <= state, "task states never go backwards"
    status = TaskStatus()
    status.CopyFrom(observed.status)
    status.state = state
    status.message = status.error = ""
    if state != observed.status.state:
        status.since_ms = now_ms
    if state > TASK_STATE_RUNNING:
        status.unready = False
    for container in observed.pod.containers.values():
        status.image_digests.update(container.image_digests)
        add_warnings(status, *container.warnings)
    return status


def final_status(observed: ObservedState, now_ms: int) -> TaskStatus:
    """Return the status of a terminated task, updated with the exit of each container."""
    status = TaskStatus()
    status.CopyFrom(observed.status)
    for entry in status.containers:
        container = observed.pod.containers.get(entry.name)
        if container is None or container.exit is None:
            continue
        if entry.state != CONTAINER_STATE_ENDED or entry.back_off_until_ms:
            entry.state = CONTAINER_STATE_ENDED
            entry.started = entry.ready = False
            entry.exited, entry.exit_code = True, container.exit.code
            entry.message = describe_exit(container.exit)
            entry.oom_killed, entry.start_failed = container.exit.oom_killed, False
            entry.termination_message = termination_message(container.exit, len(status.containers))
            if not entry.back_off_until_ms:
                entry.last_started_at_ms, entry.finished_at_ms = entry.started_at_ms, now_ms
            entry.back_off_until_ms = 0
    return status


def report_container(
    task: Task, observed: ObservedState, changed: ContainerStatus, now_ms: int
) -> Report:
    """Return a report in which one container's status is replaced."""
    statuses = [
        changed if entry.name == changed.name else entry
        for entry in reported_statuses(task, observed)
    ]
    return Report(status_of(task, observed, statuses, now_ms))


def status_of(
    task: Task, observed: ObservedState, statuses: Sequence[ContainerStatus], now_ms: int,
    *, offline: OfflineRestarts | None = None,
) -> TaskStatus:  # fmt: skip
    """Return the status of a task that should be running and has not terminated.

    `offline` is given when a container is down and awaits its restart without a leader.
    """
    before = observed.status
    status = TaskStatus()
    status.CopyFrom(before)
    status.error = ""
    _set_containers(status, statuses)
    if (sandbox := observed.pod.containers.get(SANDBOX)) is not None:
        status.sandbox_id = sandbox.container_id
    if offline is not None:
        status.offline_restarts.CopyFrom(offline)
    mains = [entry for entry in statuses if not entry.init]
    if before.state < TASK_STATE_RUNNING:
        if offline is None and all(entry.started or is_done(task.spec, entry) for entry in mains):
            status.state, status.started_at_ms = TASK_STATE_RUNNING, now_ms
        elif any(entry.run_id or entry.exited for entry in statuses):
            status.state = TASK_STATE_STARTING
    if status.state != before.state:
        status.since_ms = now_ms
    ports = ports_of(observed)
    if status.state == TASK_STATE_RUNNING:
        ignores_done = not follows_kubernetes_rules(task.spec)
        unready = offline is not None or not all(
            entry.ready or (ignores_done and is_done(task.spec, entry)) for entry in mains
        )
        unready |= observed.is_withheld
        if status.state != before.state or unready != before.unready:
            status.readiness_since_ms = now_ms
        status.unready = unready
        containers = (observed.pod.containers.get(entry.name) for entry in mains)
        status.has_health_check = any(one and one.health_schedule for one in containers)
    record_health(status, observed, now_ms)
    if tuple(status.ports) != ports:
        del status.ports[:]
        status.ports.extend(ports)
    running = (entry for entry in observed.pod.containers.values() if entry.running)
    del status.loopback_targets[:]
    status.loopback_targets.extend(
        next(filter(None, (loopback_targets(task, entry) for entry in running)), ())
    )
    status.message = before.volume_error or _status_message(task, observed, statuses)
    return status


def ports_of(observed: ObservedState) -> tuple[PortBinding, ...]:
    """Return the pod's port bindings."""
    found = (
        entry.ports for entry in observed.pod.containers.values() if entry.running and entry.ports
    )
    return next(found, ())


def _status_message(
    task: Task, observed: ObservedState, statuses: Sequence[ContainerStatus]
) -> str:
    inits = [entry for entry in statuses if entry.init]
    ended = sum(is_done(task.spec, entry) for entry in inits)
    if ended < len(inits):
        current = inits[ended]
        message = current.message or (
            "waiting" if current.state == CONTAINER_STATE_WAITING else "running"
        )
        return f"init {ended}/{len(inits)}: {current.name}: {message}"
    messages = [
        entry.message if _names_container(entry) else f"{entry.name}: {entry.message}"
        for entry in statuses
        if entry.message and not entry.init and (entry.exit_code or not is_done(task.spec, entry))
    ]
    waiting = waiting_containers(task, statuses, observed.failing_checks)
    messages += (f"{name}: {reason}" for name, reason in waiting.items())
    return "; ".join(messages)


def _names_container(status: ContainerStatus) -> bool:
    """Return whether the message is that of a back-off, the only one that names its container."""
    return status.message.startswith(f"{CRASH_LOOP_BACK_OFF}: ")


def _set_containers(status: TaskStatus, statuses: Sequence[ContainerStatus]) -> None:
    kept = [ContainerStatus.FromString(entry.SerializeToString()) for entry in statuses]
    del status.containers[:]
    status.containers.extend(kept)
    main = next((entry for entry in kept if not entry.init), None)
    if main is not None and main.container_id and main.name != SANDBOX:
        status.container_id = main.container_id
