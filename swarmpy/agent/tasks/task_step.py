"""The task state machine: computes the next step from the assignment and the observed state.

    ASSIGNED ─ ACCEPTED ─ PREPARING ─ READY ─ STARTING ─ RUNNING ─ COMPLETE, FAILED
                    │          └ REJECTED ┘         │        │
                    └────── stop requested ─────────┴────────┴──── SHUTDOWN

The only persistent state is the last checkpointed status. A restarted agent resumes from it and
learns everything else by inspecting the container.
"""

from __future__ import annotations

from swarmpy.agent.tasks.pod_step import next_pod_step
from swarmpy.core.container.messages import describe_exit, describe_stop
from swarmpy.core.container.state import Container, Exit
from swarmpy.core.container.step import (
    ENGINE_STEPS,
    AwaitExit,
    Idle,
    ObservedState,
    Prepare,
    Remove,
    Report,
    Start,
    Step,
    Stop,
    Wait,
    drain_deadline_ms,
    should_stop,
    stop_grace_period_s,
    wait_for_mounts,
)
from swarmpy.core.model.pod import is_pod
from swarmpy.core.model.requests import has_gpus
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.types_pb2 import (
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
    decide = next_pod_step if is_pod(task.spec) else _step
    step = decide(task, observed, now_ms)
    if now_ms < observed.retry_at_ms and isinstance(step, ENGINE_STEPS):
        return Wait(observed.retry_at_ms)
    return step


def _step(task: Task, observed: ObservedState, now_ms: int) -> Step:
    state = observed.status.state
    if state < TASK_STATE_ACCEPTED:
        return _report(observed, TASK_STATE_ACCEPTED, now_ms)
    if observed.engine_unreachable:
        return Wait(observed.retry_at_ms)
    if state > TASK_STATE_RUNNING:
        return _clean_up(task, observed)
    if should_stop(task):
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
        return _once_exited(observed, observed.container, observed.container.exit, now_ms)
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
        return _report(observed, TASK_STATE_READY, now_ms)
    if task.desired_state < TASK_STATE_RUNNING:
        return Idle()
    if now_ms < task.start_after_ms:
        return Wait(task.start_after_ms)
    return wait_for_mounts(task, observed, now_ms) or Start()


def _while_running(task: Task, observed: ObservedState, container: Container, now_ms: int) -> Step:
    state = observed.status.state
    if reason := container.unhealthy_reason or observed.failed:
        return Stop(_grace_s(task), reason=reason)
    if state < TASK_STATE_RUNNING and container.healthy is False:
        if state < TASK_STATE_STARTING:
            return _report(observed, TASK_STATE_STARTING, now_ms)
        return AwaitExit()
    if state < TASK_STATE_RUNNING or tuple(observed.status.ports) != container.ports:
        return _report(observed, TASK_STATE_RUNNING, now_ms)
    return AwaitExit()


def _once_exited(observed: ObservedState, container: Container, ended: Exit, now_ms: int) -> Step:
    reason = observed.failed or container.unhealthy_reason
    if reason or ended.code or ended.oom_killed or ended.error or ended.interrupted:
        return _report(observed, TASK_STATE_FAILED, now_ms, error=reason or describe_exit(ended))
    return _report(observed, TASK_STATE_COMPLETE, now_ms)


def _shut_down(task: Task, observed: ObservedState, now_ms: int) -> Step:
    """Wait until all nodes have removed the task from their routes, then stop it."""
    if observed.container is None or not observed.container.running:
        return _report(observed, TASK_STATE_SHUTDOWN, now_ms)
    until_ms = drain_deadline_ms(task, observed, now_ms)
    if now_ms < until_ms:
        return Wait(until_ms)
    return Stop(_grace_s(task))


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
        container_id=before.container_id,
        ports=before.ports,
        started_at_ms=before.started_at_ms,
        image_digests=before.image_digests,
        warnings=before.warnings or (container.warnings if container else ()),
    )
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


def _grace_s(task: Task) -> float:
    return stop_grace_period_s(task.spec.containers[0])
