"""The task state machine: computes the next step from the assignment and the observed state.

    ASSIGNED ─ ACCEPTED ─ PREPARING ─ READY ─ STARTING ─ RUNNING ─ COMPLETE, FAILED
                    │          └ REJECTED ┘         │        │
                    └────── stop requested ─────────┴────────┴──── SHUTDOWN

The only persistent state is the last checkpointed status. A restarted agent resumes from it and
learns everything else by inspecting the container.

A task is STARTING until it passes its health check and listens on its awaited ports
(core/container/port_readiness.py). With a health rule, it can also run with a failing check
(core/health/observation.py).

Without a leader or after a reboot, an exit may lead to a restart in place instead of a terminal
state (core/container/restarts/).
"""

from swarmpy.agent.tasks.pod_step import next_pod_step
from swarmpy.core.container.drain import drain_step
from swarmpy.core.container.messages import describe_exit, describe_stop
from swarmpy.core.container.pod_container import is_done
from swarmpy.core.container.port_readiness import describe_ports, record_check
from swarmpy.core.container.restarts.offline_restart import (
    is_script,
    record_exit,
    record_restart,
    restart_due_ms,
)
from swarmpy.core.container.restarts.reuse import (
    begin_task_trial,
    begin_trial,
    fail_trial,
    has_passed_trial,
    may_reuse,
    was_interrupted,
)
from swarmpy.core.container.state import Container, Exit
from swarmpy.core.container.step import (
    ENGINE_STEPS,
    AwaitExit,
    Idle,
    ObservedState,
    Prepare,
    Remove,
    Report,
    Restart,
    Start,
    Step,
    Stop,
    Wait,
    keeps_anonymous_volumes,
    should_stop,
    stop_grace_period_s,
    wait_for_mounts,
    wait_for_policies,
    wait_to_restart,
)
from swarmpy.core.findings.causes import add_warnings, cause_in
from swarmpy.core.health.observation import apply_health_rule, record_health
from swarmpy.core.model.clock_steps import is_delayed
from swarmpy.core.model.pod import needs_sandbox
from swarmpy.core.model.requests import has_gpus
from swarmpy.core.network.loopback import loopback_targets
from swarmpy.pb.causes_pb2 import CAUSE_INTERRUPTED
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.types_pb2 import (
    CONTAINER_STATE_ENDED,
    TASK_STATE_ACCEPTED,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_PREPARING,
    TASK_STATE_READY,
    TASK_STATE_REJECTED,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    TaskState,
)

# --- decisions


def next_step(task: Task, observed: ObservedState, now_ms: int) -> Step:
    """Return the next step for a task. Reported task states never go backwards."""
    decide = next_pod_step if needs_sandbox(task.spec) else _step
    step = decide(task, apply_health_rule(task, observed, now_ms), now_ms)
    if now_ms < observed.retry_at_ms and isinstance(step, ENGINE_STEPS):
        return Wait(observed.retry_at_ms)
    step = _with_anonymous_volumes(task, observed, _with_memory_kill(observed, step))
    if isinstance(step, Report) and observed.status.offline_restarts.is_on_trial:
        _judge_trial(task, observed, step.status, now_ms)
    return step


def _judge_trial(task: Task, observed: ObservedState, status: TaskStatus, now_ms: int) -> None:
    """Amend the next status of a task whose container is on trial."""
    before = observed.status
    if before.state > TASK_STATE_RUNNING:
        return
    is_done_script = status.state == TASK_STATE_COMPLETE and is_script(task, status)
    if is_done_script or has_passed_trial(task, before, now_ms):
        status.offline_restarts.is_on_trial = False
        return
    if not before.offline_restarts.count:  # it follows a crash or a stop, and not a reboot
        if status.state > TASK_STATE_RUNNING and not _was_stopped_by_node(observed):
            status.offline_restarts.is_on_trial = False
        return
    if should_stop(task) or status.cause == CAUSE_INTERRUPTED:
        return
    if status.state in {TASK_STATE_FAILED, TASK_STATE_COMPLETE}:
        fail_trial(status, status.error or status.message, now_ms)
        return
    # A pod may restart a container by itself, which would meet the same files again.
    for entry in status.containers:
        if entry.state == CONTAINER_STATE_ENDED and not is_done(task.spec, entry):
            fail_trial(status, f"container {entry.name} has exited", now_ms)
            return


def _was_stopped_by_node(observed: ObservedState) -> bool:
    return bool(observed.failed or (observed.container and observed.container.unhealthy_reason))


def _with_memory_kill(observed: ObservedState, step: Step) -> Step:
    """Report a new kill in place of a step that only waits."""
    for container in (observed.container, *observed.pod.containers.values()):
        is_waiting = isinstance(step, AwaitExit | Wait | Idle)
        if is_waiting and container and container.memory_kill_ms > observed.status.memory_kill_ms:
            status = TaskStatus()
            status.CopyFrom(observed.status)
            status.memory_kill_ms = container.memory_kill_ms
            status.memory_kill_container = container.name
            return Report(status)
    return step


def _with_anonymous_volumes(task: Task, observed: ObservedState, step: Step) -> Step:
    """Add the fact to the next report. A running task of an earlier release needs its own."""
    is_reported = observed.status.has_anonymous_volumes
    if is_reported or not keeps_anonymous_volumes(task, observed):
        return step
    is_steady = observed.status.state == TASK_STATE_RUNNING and isinstance(step, AwaitExit | Wait)
    if not (is_steady or isinstance(step, Report)):
        return step
    status = TaskStatus()
    status.CopyFrom(step.status if isinstance(step, Report) else observed.status)
    status.has_anonymous_volumes = True
    return Report(status)


def _step(task: Task, observed: ObservedState, now_ms: int) -> Step:
    state = observed.status.state
    if state < TASK_STATE_ACCEPTED:
        return _report(observed, TASK_STATE_ACCEPTED, now_ms)
    if observed.engine_unreachable:
        return Wait(observed.retry_at_ms)
    if state > TASK_STATE_RUNNING:
        return _clean_up(task, observed)
    record, run_id = observed.status.offline_restarts, _run_id(observed)
    if record.exited_run_id and run_id not in {"", record.exited_run_id}:
        report = _report(observed, state, now_ms)
        report.status.offline_restarts.CopyFrom(record_restart(task, record, now_ms))
        if may_reuse(task, observed, now_ms):
            report.status.unready = True  # its ports have not been checked
            begin_trial(report.status.offline_restarts, observed.status)
        return report
    if should_stop(task) and not record.exited_run_id:
        return _shut_down(task, observed, now_ms)
    return _toward_running(task, observed, now_ms)


def _toward_running(task: Task, observed: ObservedState, now_ms: int) -> Step:
    if observed.refused:
        was_started = observed.status.state >= TASK_STATE_STARTING
        ending = TASK_STATE_FAILED if was_started else TASK_STATE_REJECTED
        return _report(observed, ending, now_ms, error=observed.refused)
    if observed.container is None:
        return _without_container(observed, now_ms)
    if observed.container.running:
        return _while_running(task, observed, observed.container, now_ms)
    if observed.container.exit is not None:
        return _once_exited(task, observed, observed.container, observed.container.exit, now_ms)
    return _before_start(task, observed, now_ms)


def _without_container(observed: ObservedState, now_ms: int) -> Step:
    state = observed.status.state
    if state >= TASK_STATE_STARTING:
        return _report(observed, TASK_STATE_FAILED, now_ms, error="the container no longer exists")
    if state < TASK_STATE_PREPARING:
        return _report(observed, TASK_STATE_PREPARING, now_ms)
    return Prepare() if observed.has_dependencies else Idle()


def _before_start(task: Task, observed: ObservedState, now_ms: int) -> Step:
    state = observed.status.state
    if state >= TASK_STATE_STARTING:
        return _report(observed, TASK_STATE_FAILED, now_ms, error="the container no longer exists")
    if state < TASK_STATE_READY:
        report = _report(observed, TASK_STATE_READY, now_ms)
        if task.is_on_trial:
            begin_task_trial(task, report.status)
        return report
    if task.desired_state < TASK_STATE_RUNNING:
        return Idle()
    if is_delayed(task, now_ms):
        return Wait(task.start_after_ms)
    return wait_for_policies(observed, now_ms) or wait_for_mounts(task, observed, now_ms) or Start()


def _while_running(task: Task, observed: ObservedState, container: Container, now_ms: int) -> Step:
    status, state, check = observed.status, observed.status.state, observed.port_check
    if reason := container.unhealthy_reason or observed.failed or check.error:
        return Stop(_grace_s(task), reason=reason)
    has_new_health = tuple(status.failing_checks) != observed.failing_checks
    has_new_health |= status.may_be_migrating != observed.may_be_migrating
    if state < TASK_STATE_RUNNING and _is_starting(observed, container):
        report = _report(observed, TASK_STATE_STARTING, now_ms)
        if check.is_waiting:
            ports = check.closed_ports or task.awaited_ports or task.previous_listening.other_ports
            report.status.message = f"not listening on {describe_ports(ports)} yet"
        has_new_message = check.is_waiting and report.status.message != status.message
        is_new = state < TASK_STATE_STARTING or has_new_message
        return report if is_new or has_new_health else AwaitExit()
    targets = loopback_targets(task, container)
    message = ""
    if status.offline_restarts.is_on_trial and check.closed_ports:
        message = f"not listening on {describe_ports(check.closed_ports)} since its restart"
    has_changed = (
        tuple(status.ports) != container.ports
        or tuple(status.loopback_targets) != targets
        or status.unready != _is_unready(observed, container)
        or has_new_health
        or bool(message and message != status.message)
        or check.listening is not None
        or (check.has_earlier_ports and bool(status.offline_restarts.closed_ports))
    )
    if state < TASK_STATE_RUNNING or has_changed:
        report = _report(observed, TASK_STATE_RUNNING, now_ms)
        report.status.message = message
        del report.status.loopback_targets[:]
        report.status.loopback_targets.extend(targets)
        record_check(report.status, check)
        return report
    return AwaitExit()


def _is_starting(observed: ObservedState, container: Container) -> bool:
    return container.healthy is False or observed.port_check.is_waiting


def _is_unready(observed: ObservedState, container: Container) -> bool:
    is_restarting = observed.status.unready and _is_starting(observed, container)
    return not container.running or is_restarting or observed.is_withheld


def _once_exited(
    task: Task, observed: ObservedState, container: Container, ended: Exit, now_ms: int
) -> Step:
    reason = observed.failed or container.unhealthy_reason
    failed = bool(reason or ended.code or ended.oom_killed or ended.error or ended.interrupted)
    reason = reason or describe_exit(ended)
    status, record = observed.status, observed.status.offline_restarts
    since_ms = observed.offline_since_ms
    is_reused = was_interrupted(ended) and may_reuse(task, observed, now_ms)
    if (since_ms is not None or is_reused) and container.run_id and not should_stop(task):
        if record.exited_run_id:
            due_ms = restart_due_ms(task, record, since_ms)
            if now_ms < due_ms:
                return Wait(due_ms)
            return wait_to_restart(task, observed, now_ms) or Restart()
        if new := record_exit(task, status, container.run_id, reason, failed=failed, now_ms=now_ms):
            if is_reused:
                new.failures = 1  # as in the engine, its restart ends a back-off
            report = _report(observed, max(status.state, TASK_STATE_STARTING), now_ms)
            report.status.offline_restarts.CopyFrom(new)
            return report
    ended_ms = record.exited_at_ms or now_ms
    if failed:
        return _report(observed, TASK_STATE_FAILED, ended_ms, error=reason)
    return _report(observed, TASK_STATE_COMPLETE, ended_ms)


def _shut_down(task: Task, observed: ObservedState, now_ms: int) -> Step:
    """Wait until all nodes have removed the task from their routes, then stop it."""
    if observed.container is None or not observed.container.running:
        return _report(observed, TASK_STATE_SHUTDOWN, now_ms)
    return drain_step(task, observed, now_ms) or Stop(_grace_s(task))


def _clean_up(task: Task, observed: ObservedState) -> Step:
    """Keep the container for its logs until the task is removed.

    A container that never ran has no logs, and is removed at once if it holds GPUs.
    """
    if observed.container is None:
        return Idle()
    if observed.container.running:
        return Stop(_grace_s(task))
    is_idle = observed.container.exit is None and has_gpus(task.spec)
    return Remove() if is_idle or task.desired_state == TASK_STATE_REMOVE else Idle()


# --- statuses


def _report(
    observed: ObservedState, state: TaskState.ValueType, now_ms: int, *, error: str = ""
) -> Report:
    assert observed.status.state <= state, "task states never go backwards"
    before, container = observed.status, observed.container
    status = TaskStatus(
        state=state,
        since_ms=now_ms if before.state != state else before.since_ms,
        error=error,
        cause=cause_in(error),
        container_id=before.container_id,
        ports=before.ports,
        loopback_targets=before.loopback_targets,
        started_at_ms=before.started_at_ms,
        image_digests=before.image_digests,
        has_anonymous_volumes=before.has_anonymous_volumes,
        memory_kill_ms=before.memory_kill_ms,
        has_health_check=before.has_health_check,
        may_be_migrating=observed.may_be_migrating,
        volume_identities=before.volume_identities,
        warnings=before.warnings,
        warning_causes=before.warning_causes,
    )
    if container and container.warnings and not before.warnings:
        add_warnings(status, *container.warnings)
    if before.HasField("offline_restarts"):
        status.offline_restarts.CopyFrom(before.offline_restarts)
    if before.HasField("listening"):
        status.listening.CopyFrom(before.listening)
    if state == TASK_STATE_RUNNING and container is not None:
        status.unready = _is_unready(observed, container)
        status.has_health_check = container.healthy is not None or bool(container.health_schedule)
    has_flipped = status.unready != before.unready
    status.readiness_since_ms = now_ms if has_flipped else before.readiness_since_ms
    record_health(status, observed, now_ms)
    if container is not None:
        status.container_id = container.container_id
        status.image_digests.update(container.image_digests)
        if container.running:
            del status.ports[:]
            status.ports.extend(container.ports)
        if container.exit is not None:
            status.exited = True
            status.exit_code = container.exit.code
            describe = describe_stop if state == TASK_STATE_SHUTDOWN else describe_exit
            status.message = describe(container.exit)
    if state == TASK_STATE_RUNNING and not status.started_at_ms:
        status.started_at_ms = now_ms
    return Report(status)


def _run_id(observed: ObservedState) -> str:
    return "" if observed.container is None else observed.container.run_id


def _grace_s(task: Task) -> float:
    return stop_grace_period_s(task.spec.containers[0])
