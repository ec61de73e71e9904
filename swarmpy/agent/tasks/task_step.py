"""The task state machine: computes the next step from the assignment and the observed state.

    ASSIGNED ─ ACCEPTED ─ PREPARING ─ READY ─ STARTING ─ RUNNING ─ COMPLETE, FAILED
                    │          └ REJECTED ┘         │        │
                    └────── stop requested ─────────┴────────┴──── SHUTDOWN

The only persistent state is the last checkpointed status. A restarted agent resumes from it and
learns everything else by inspecting the container.
"""

from __future__ import annotations

from swarmpy.agent.tasks.pod_step import next_pod_step
from swarmpy.core.container.messages import how_it_ended, how_it_stopped
from swarmpy.core.container.state import Container, Exit
from swarmpy.core.container.step import (
    ASKED_OF_THE_ENGINE,
    AwaitExit,
    Nothing,
    Prepare,
    Remove,
    Report,
    Seen,
    Start,
    Step,
    Stop,
    Wait,
    drained_ms,
    grace_of,
    wait_for_mounts,
    wanted_stopped,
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


def next_step(task: Task, seen: Seen, now_ms: int) -> Step:
    """Return the next step for a task. Reported task states never go backwards."""
    decide = next_pod_step if is_pod(task.spec) else _step
    step = decide(task, seen, now_ms)
    if now_ms < seen.retry_at_ms and isinstance(step, ASKED_OF_THE_ENGINE):
        return Wait(seen.retry_at_ms)
    return step


def _step(task: Task, seen: Seen, now_ms: int) -> Step:
    state = seen.status.state
    if state < TASK_STATE_ACCEPTED:
        return _report(seen, TASK_STATE_ACCEPTED, now_ms)
    if seen.engine_unreachable:
        return Wait(seen.retry_at_ms)
    if state > TASK_STATE_RUNNING:
        return _after_its_end(task, seen)
    if wanted_stopped(task):
        return _toward_its_end(task, seen, now_ms)
    return _toward_running(task, seen, now_ms)


def _toward_running(task: Task, seen: Seen, now_ms: int) -> Step:
    if seen.refused:
        was_started = seen.status.state >= TASK_STATE_STARTING
        ending = TASK_STATE_FAILED if was_started else TASK_STATE_REJECTED
        return _report(seen, ending, now_ms, error=seen.refused)
    if seen.container is None:
        return _without_container(seen, now_ms)
    if seen.container.running:
        return _while_running(task, seen, seen.container, now_ms)
    if seen.container.exit is not None:
        return _once_exited(seen, seen.container, seen.container.exit, now_ms)
    return _before_start(task, seen, now_ms)


def _without_container(seen: Seen, now_ms: int) -> Step:
    state = seen.status.state
    if state >= TASK_STATE_STARTING:
        return _report(seen, TASK_STATE_FAILED, now_ms, error="the container no longer exists")
    if state < TASK_STATE_PREPARING:
        return _report(seen, TASK_STATE_PREPARING, now_ms)
    return Prepare() if seen.has_dependencies else Nothing()


def _before_start(task: Task, seen: Seen, now_ms: int) -> Step:
    state = seen.status.state
    if state >= TASK_STATE_STARTING:
        return _report(seen, TASK_STATE_FAILED, now_ms, error="the container no longer exists")
    if state < TASK_STATE_READY:
        return _report(seen, TASK_STATE_READY, now_ms)
    if task.desired_state < TASK_STATE_RUNNING:
        return Nothing()
    if now_ms < task.start_after_ms:
        return Wait(task.start_after_ms)
    return wait_for_mounts(task, seen, now_ms) or Start()


def _while_running(task: Task, seen: Seen, container: Container, now_ms: int) -> Step:
    state = seen.status.state
    if why := container.why_unhealthy or seen.failed:
        return Stop(_grace_s(task), because=why)
    if state < TASK_STATE_RUNNING and container.healthy is False:
        if state < TASK_STATE_STARTING:
            return _report(seen, TASK_STATE_STARTING, now_ms)
        return AwaitExit()
    if state < TASK_STATE_RUNNING or tuple(seen.status.ports) != container.ports:
        return _report(seen, TASK_STATE_RUNNING, now_ms)
    return AwaitExit()


def _once_exited(seen: Seen, container: Container, ended: Exit, now_ms: int) -> Step:
    why = seen.failed or container.why_unhealthy
    if why or ended.code or ended.oom_killed or ended.error or ended.interrupted:
        return _report(seen, TASK_STATE_FAILED, now_ms, error=why or how_it_ended(ended))
    return _report(seen, TASK_STATE_COMPLETE, now_ms)


def _toward_its_end(task: Task, seen: Seen, now_ms: int) -> Step:
    """Wait until all nodes have removed the task from their routes, then stop it."""
    if seen.container is None or not seen.container.running:
        return _report(seen, TASK_STATE_SHUTDOWN, now_ms)
    until_ms = drained_ms(task, seen, now_ms)
    if now_ms < until_ms:
        return Wait(until_ms)
    return Stop(_grace_s(task))


def _after_its_end(task: Task, seen: Seen) -> Step:
    """Keep the container for its logs until the task is removed.

    A container that never ran has no logs, and is removed at once if it holds GPUs.
    """
    if seen.container is None:
        return Nothing()
    if seen.container.running:
        return Stop(_grace_s(task))
    is_idle = seen.container.exit is None and has_gpus(task.spec)
    return Remove() if is_idle or task.desired_state == TASK_STATE_REMOVE else Nothing()


# --- statuses


def _report(seen: Seen, state: TaskState.ValueType, now_ms: int, *, error: str = "") -> Report:
    assert seen.status.state <= state, "task states never go backwards"
    before, container = seen.status, seen.container
    status = TaskStatus(
        state=state,
        since_ms=now_ms if before.state != state else before.since_ms,
        error=error,
        container_id=before.container_id,
        ports=before.ports,
        started_at_ms=before.started_at_ms,
        image_digests=before.image_digests,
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
            say = how_it_stopped if state == TASK_STATE_SHUTDOWN else how_it_ended
            status.message = say(container.exit)
    if state == TASK_STATE_RUNNING and not status.started_at_ms:
        status.started_at_ms = now_ms
    return Report(status)


def _grace_s(task: Task) -> float:
    return grace_of(task.spec.containers[0])
