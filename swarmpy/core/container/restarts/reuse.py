"""Decides when a task starts again in its own container after a reboot, and judges trials.

    container  runs ── interrupted │ boot, a leader's full assignments │ starts ── ready ── 60 s ──
    task       RUNNING ────────────  unready ──────────────────────────  on trial ─────────────────│

As with Docker Compose, the files outside its volumes are then still there. They can also keep it
from starting, as a stale pid file does. The task fails its trial if it exits, or if the node stops
it for its health check or its ports. That uses up no restart attempt. The exit and the start are
recorded as those of a restart without a leader (offline_restart.py).

After a crash or a stop, the leader puts a new task on trial (orchestrator/kept_containers.py). Its
exits are ordinary ones, which the leader counts. In a reused container, its health check has the
ordinary limits.
"""

from dataclasses import replace

from swarmpy.core.container.messages import RESTARTED, SHUT_DOWN
from swarmpy.core.container.port_readiness import (
    LATE_POLL_S,
    PortCheck,
    describe_ports,
    keep_waiting,
    listen_limit_ms,
)
from swarmpy.core.container.state import Container, Exit, Listeners
from swarmpy.core.container.step import ObservedState, should_stop
from swarmpy.core.findings.causes import coded, set_message
from swarmpy.core.health.decision import DATA_WAIT_MS
from swarmpy.core.orchestrator.kept_containers import is_replacement
from swarmpy.core.orchestrator.restart import BACKOFF_RESET_MS
from swarmpy.core.storage.model import writes_exclusive_data
from swarmpy.pb.causes_pb2 import CAUSE_INTERRUPTED
from swarmpy.pb.objects_pb2 import OfflineRestarts, Task, TaskStatus
from swarmpy.pb.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
)


def may_reuse(task: Task, observed: ObservedState, now_ms: int) -> bool:
    """Return whether the node's current leader lets a task continue after an interruption."""
    if not observed.has_leader or observed.offline_since_ms is not None:
        return False
    if should_stop(task) or not observed.has_dependencies:
        return False
    is_allowed = task.HasField("reuse_from_ms") and task.reuse_from_ms <= now_ms
    return is_allowed and observed.status.state == TASK_STATE_RUNNING


def was_interrupted(ended: Exit) -> bool:
    """Return whether a restart of the host or the engine has ended a run."""
    return ended.interrupted in {RESTARTED, SHUT_DOWN}


def has_passed_trial(task: Task, status: TaskStatus, now_ms: int) -> bool:
    """Return whether a reused container has stayed ready. A check that never passed is ignored."""
    is_unhealthy = status.failing_checks and task.health_rule.version_was_healthy
    is_ready = status.started_at_ms and not status.unready
    if not is_ready or is_unhealthy or status.offline_restarts.closed_ports:
        return False
    return now_ms - max(status.readiness_since_ms, status.started_at_ms) >= BACKOFF_RESET_MS


def begin_trial(record: OfflineRestarts, before: TaskStatus) -> None:
    """Mark the record of a restart. `before` is the status of the previous run."""
    listening = before.listening
    ports = listening.open_ports if listening.awaited_ports else listening.other_ports
    record.is_on_trial = True
    record.closed_ports[:] = before.offline_restarts.closed_ports or ports


def begin_task_trial(task: Task, status: TaskStatus) -> None:
    """Mark the status of a new task that the leader has put on trial.

    With data, the closed ports of a reused container prove nothing: it may be recovering.
    """
    may_recover = writes_exclusive_data(task) and not is_replacement(task)
    listening = None if may_recover else task.previous_listening
    begin_trial(status.offline_restarts, TaskStatus(listening=listening))


def check_earlier_ports(
    task: Task,
    status: TaskStatus,
    container: Container,
    found: Listeners | None,
    check: PortCheck,
    now_ms: int,
) -> PortCheck:
    """Return `check`, extended to the ports on which a reused container listened before.

    Its first process can keep running although the server has refused to start. It gets no traffic
    while all those ports are closed, and fails if one stays so. With data, it may be recovering,
    and gets as long as an unhealthy task.
    """
    record = status.offline_restarts
    closed = frozenset(record.closed_ports).difference(found.reachable) if found else frozenset()
    has_any = len(closed) < len(record.closed_ports)
    # Ports that no route or published port names are a guess, which any sign of life overrides.
    if not closed or (not task.awaited_ports and (has_any or container.healthy)):
        return replace(check, has_earlier_ports=True)
    waited_ms = now_ms - _run_start_ms(status, now_ms)
    limit_ms = listen_limit_ms(status.listening, has_started=False)
    if writes_exclusive_data(task):
        limit_ms = DATA_WAIT_MS
    if waited_ms >= limit_ms and not task.health_rule.policy.never:
        error = f"it no longer listens on {describe_ports(closed)}"
        return PortCheck(is_waiting=True, error=error)
    if has_any:
        return replace(check, next_s=check.next_s or LATE_POLL_S)
    return replace(keep_waiting(waited_ms), closed_ports=closed)


def _run_start_ms(status: TaskStatus, now_ms: int) -> int:
    """Return when the current run of a running container began."""
    if status.state < TASK_STATE_STARTING:
        return now_ms
    return status.offline_restarts.restarted_at_ms or status.started_at_ms or status.since_ms


def fail_trial(status: TaskStatus, reason: str, now_ms: int) -> None:
    """Change a status into the failure of a reused container."""
    if status.state not in {TASK_STATE_COMPLETE, TASK_STATE_FAILED}:
        status.since_ms = now_ms
    status.state, status.unready = TASK_STATE_FAILED, False
    text = f"its container did not work again after a restart of the host or the engine: {reason}"
    set_message(status, coded(CAUSE_INTERRUPTED, text))
