"""Computes the status of one container of a pod from its last status and its observed state.

    WAITING ── start ── RUNNING ── exit ── ENDED, completed or failed
       └──────── back-off expires ───────────┘ or due to be restarted in place

A restart is recorded before it is performed, so an agent that crashes in between performs it
exactly once when it returns. Each run has an id, so that exits of different runs are not confused.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from swarmpy.core.container.messages import describe_exit
from swarmpy.core.container.probe import ProbeKey, ProbeKind, ProbeState, probe_of
from swarmpy.core.container.state import Container, Exit
from swarmpy.core.findings.causes import set_message
from swarmpy.core.model.pod import (
    BACK_OFF_MAX_S,
    BACK_OFF_RESET_S,
    back_off_s,
    should_restart_container,
)
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import (
    CONTAINER_STATE_ENDED,
    CONTAINER_STATE_RUNNING,
    CONTAINER_STATE_WAITING,
    ContainerStatus,
)

CRASH_LOOP_BACK_OFF = "CrashLoopBackOff"
START_FAILED_CODE = 128
MESSAGES_MAX_BYTES = 12 << 10
"""The containers of a pod share this equally for their termination messages. Source: kubelet."""


@dataclass(frozen=True, slots=True)
class HookResult:
    """The result of a post-start hook."""

    run_id: str
    error: str = ""
    """The error message; empty on success."""


@dataclass(frozen=True, slots=True)
class PodObservation:
    """The observed state of a pod's containers, probes and hooks. Not checkpointed."""

    containers: Mapping[str, Container] = field(default_factory=dict)
    """By name, including the sandbox if the runtime uses one."""
    busy: frozenset[str] = frozenset()
    """The containers ("NAME") and probes ("NAME/KIND") with an operation in progress."""
    probes: Mapping[ProbeKey, ProbeState] = field(default_factory=dict)
    hooks: Mapping[str, HookResult] = field(default_factory=dict)
    start_errors: Mapping[str, tuple[int, str]] = field(default_factory=dict)
    """Container name -> its restart count when a start was last refused, and the error."""

    def probe(self, name: str, kind: ProbeKind, run_id: str) -> ProbeState:
        """Return the state of a probe for the given run."""
        state = self.probes.get((name, kind))
        return state if state is not None and state.run_id == run_id else ProbeState(run_id)


def current_container_status(
    task: TaskSpec,
    spec: ContainerSpec,
    before: ContainerStatus,
    observed: PodObservation,
    now_ms: int,
) -> ContainerStatus:
    """Return the current status of one container of a task that should be running."""
    status = ContainerStatus()
    status.CopyFrom(before)
    container = observed.containers.get(spec.name)
    if container is None:
        return status
    status.container_id, status.image_id = container.container_id, container.image_id
    restarts, error = observed.start_errors.get(spec.name, (None, ""))
    if container.running:
        _update_running(status, spec, container, observed, now_ms)
    elif before.state == CONTAINER_STATE_WAITING and before.restarts == restarts:
        status.started_at_ms = now_ms
        set_message(status, "")
        _update_exited(status, task, container, Exit(START_FAILED_CODE, error=error), now_ms)
        status.start_failed, status.termination_message = True, error
    elif container.exit is not None and _is_new_exit(before, container):
        _update_exited(status, task, container, container.exit, now_ms)
    return status


def is_done(task: TaskSpec, status: ContainerStatus) -> bool:
    """Return whether the container has exited and will not be restarted."""
    return status.state == CONTAINER_STATE_ENDED and not should_restart_container(task, status)


def has_failed(task: TaskSpec, status: ContainerStatus) -> bool:
    """Return whether the container has failed and will not be restarted."""
    return is_done(task, status) and bool(status.exit_code or status.killed_because)


def is_backing_off(status: ContainerStatus) -> bool:
    """Return whether the container waits to be restarted. The first restart has no delay."""
    return bool(status.back_off_until_ms) and status.failures > 1


def _is_new_exit(before: ContainerStatus, container: Container) -> bool:
    """Return whether this exit has not been processed yet."""
    return before.run_id != container.run_id or before.state == CONTAINER_STATE_RUNNING


def _update_running(
    status: ContainerStatus,
    spec: ContainerSpec,
    container: Container,
    observed: PodObservation,
    now_ms: int,
) -> None:
    if status.run_id != container.run_id:
        status.run_id = container.run_id
        status.started_at_ms = now_ms
        status.started = status.ready = status.post_started = False
        set_message(status, "")
    status.state = CONTAINER_STATE_RUNNING
    status.back_off_until_ms = 0
    hook = observed.hooks.get(spec.name)
    if hook is not None and hook.run_id == container.run_id:
        status.post_started = not hook.error
    startup, readiness, liveness = (
        observed.probe(spec.name, kind, container.run_id) for kind in ProbeKind
    )
    has_hook = spec.HasField("post_start")
    if not status.started:
        status.started = (
            (status.post_started or not has_hook)
            and container.healthy is not False
            and (probe_of(spec, ProbeKind.STARTUP) is None or startup.passing is True)
        )
    passes = readiness.passing
    if probe_of(spec, ProbeKind.READINESS) is None:
        passes = True
    elif passes is None:
        passes = status.ready
    status.ready = status.started and passes and container.healthy is not False
    if not status.killed_because and (reason := _kill_reason(container, hook, startup, liveness)):
        set_message(status, reason)
    status.message = status.killed_because or _unready_reason(status, container, readiness)


def _kill_reason(
    container: Container, hook: HookResult | None, startup: ProbeState, liveness: ProbeState
) -> str:
    if hook is not None and hook.run_id == container.run_id and hook.error:
        return f"post-start hook failed: {hook.error}"
    for name, state in ((ProbeKind.STARTUP, startup), (ProbeKind.LIVENESS, liveness)):
        if state.passing is False:
            return f"{name} probe failed: {state.error}"
    return container.unhealthy_reason


def _unready_reason(status: ContainerStatus, container: Container, readiness: ProbeState) -> str:
    if readiness.passing is False:
        return f"readiness probe failed: {readiness.error}"
    if not status.started:
        return "starting"
    if container.healthy is False:
        return "health check is failing"
    return "" if status.ready else "readiness probe has not passed yet"


def _update_exited(
    status: ContainerStatus, task: TaskSpec, container: Container, ended: Exit, now_ms: int
) -> None:
    ran_ms = now_ms - status.started_at_ms if status.run_id == container.run_id else 0
    if status.run_id != container.run_id:
        set_message(status, "")
        status.started_at_ms = now_ms
    if not status.killed_because:
        set_message(status, ended.interrupted)
    status.last_started_at_ms, status.finished_at_ms = status.started_at_ms, now_ms
    status.oom_killed, status.start_failed = ended.oom_killed, False
    count = len(task.containers) + len(task.init_containers)
    status.termination_message = termination_message(ended, count)
    status.run_id = container.run_id
    status.state = CONTAINER_STATE_ENDED
    status.started = status.ready = False
    status.exited, status.exit_code = True, _exit_code(ended)
    status.message = status.killed_because or describe_exit(ended)
    status.back_off_until_ms = 0
    if ran_ms >= BACK_OFF_RESET_S * 1000:
        status.failures = 0
    if not should_restart_container(task, status):
        return
    delay_s = back_off_s(status.failures)
    status.failures += 1
    status.back_off_until_ms = now_ms + round(delay_s * 1000)
    if delay_s:
        status.message = (
            f"{CRASH_LOOP_BACK_OFF}: back-off {delay_s:g} s restarting {status.name}; "
            f"last run: {status.message}"
        )


def termination_message(ended: Exit, container_count: int) -> str:
    return ended.message[: MESSAGES_MAX_BYTES // container_count].decode(errors="ignore")


def _exit_code(ended: Exit) -> int:
    """Return the exit code, which is never 0 after an error or an OOM kill."""
    return ended.code or (1 if ended.oom_killed or ended.error else 0)


def count_restart(status: ContainerStatus, node_time_ms: int) -> ContainerStatus:
    """Return the status to checkpoint before a container is restarted.

    A runtime returns the runs as one log, which the node's own clock timestamps.
    """
    counted = ContainerStatus()
    counted.CopyFrom(status)
    counted.state = CONTAINER_STATE_WAITING
    counted.restarts += 1
    counted.previous_log_start_ms, counted.log_start_ms = status.log_start_ms, node_time_ms + 1
    counted.back_off_until_ms = 0
    return counted


def is_restart_due(task: TaskSpec, status: ContainerStatus, now_ms: int) -> bool:
    """Return whether the container has exited, restarts in place, and its back-off has expired."""
    ended = status.state == CONTAINER_STATE_ENDED and should_restart_container(task, status)
    return ended and now_ms >= back_off_deadline_ms(status, now_ms)


def back_off_deadline_ms(status: ContainerStatus, now_ms: int) -> int:
    """Return when the back-off expires.

    Returns `now_ms` if the stored deadline is too far ahead, because the managers' clock was set
    back.
    """
    is_plausible = status.back_off_until_ms <= now_ms + round(BACK_OFF_MAX_S * 1000)
    return status.back_off_until_ms if is_plausible else now_ms
