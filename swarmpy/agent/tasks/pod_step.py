"""The state machine for pods: decides which container to start, restart, probe or stop next.

The task states are those of task_step.py. Container states are reported separately in
`TaskStatus.containers`, so containers can restart while the task stays RUNNING.

init containers and sidecars, one by one ── main containers ── RUNNING ── COMPLETE, FAILED

An init container must complete, and a sidecar must have started, before the next one starts.
Sidecars do not count for the outcome, and are stopped last, in reverse order.
"""

from collections.abc import Iterator, Mapping

from swarmpy.agent.tasks import pod_status
from swarmpy.core.container.drain import drain_step
from swarmpy.core.container.pod_container import (
    back_off_deadline_ms,
    count_restart,
    has_failed,
    is_done,
    is_restart_due,
)
from swarmpy.core.container.probe import ProbeKind, probe_of
from swarmpy.core.container.restarts.offline_restart import (
    record_exit,
    record_restart,
    restart_due_ms,
)
from swarmpy.core.container.restarts.reuse import begin_trial, may_reuse, was_interrupted
from swarmpy.core.container.start_conditions import waiting_containers
from swarmpy.core.container.state import Container
from swarmpy.core.container.step import (
    POST_START,
    AwaitExit,
    Idle,
    ObservedState,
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
    should_stop,
    stop_grace_period_s,
    wait_for_mounts,
    wait_for_policies,
    wait_to_restart,
)
from swarmpy.core.model.clock_steps import is_delayed
from swarmpy.core.model.pod import (
    DEADLINE_EXCEEDED,
    SANDBOX,
    all_containers,
    follows_kubernetes_rules,
    is_sidecar,
    pid_owner,
    start_order,
)
from swarmpy.core.model.requests import has_gpus
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import CONTAINER_RESTART_UNSPECIFIED, ContainerSpec
from swarmpy.pb.types_pb2 import (
    CONTAINER_STATE_RUNNING,
    CONTAINER_STATE_WAITING,
    TASK_STATE_ACCEPTED,
    TASK_STATE_FAILED,
    TASK_STATE_PREPARING,
    TASK_STATE_READY,
    TASK_STATE_REJECTED,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    ContainerStatus,
)

SANDBOX_EXITED = "the pod sandbox has exited"
SIDECAR_GRACE_S = 2.0
"""The least time that a sidecar gets to exit, if the other containers used up the grace period."""


def next_pod_step(task: Task, observed: ObservedState, now_ms: int) -> Step:
    """Return the next step for a pod. Reported task states never go backwards."""
    state = observed.status.state
    if state < TASK_STATE_ACCEPTED:
        return pod_status.report(task, observed, TASK_STATE_ACCEPTED, now_ms)
    if observed.engine_unreachable:
        return Wait(observed.retry_at_ms)
    if state > TASK_STATE_RUNNING:
        return _clean_up(task, observed, now_ms)
    if should_stop(task):
        return _shut_down(task, observed, now_ms)
    if not task.spec.pod.active_deadline_s:
        return _toward_running(task, observed, now_ms)
    return _within_deadline(task, observed, now_ms)


# --- starting and running


def _within_deadline(task: Task, observed: ObservedState, now_ms: int) -> Step:
    """Fail a pod whose active deadline has passed. Until then, no wait goes beyond it."""
    if not observed.status.accepted_at_ms:
        return pod_status.report(task, observed, observed.status.state, now_ms)
    deadline_ms = observed.status.accepted_at_ms + round(task.spec.pod.active_deadline_s * 1000)
    if now_ms >= deadline_ms:
        return pod_status.report(task, observed, TASK_STATE_FAILED, now_ms, error=DEADLINE_EXCEEDED)
    match step := _toward_running(task, observed, now_ms):
        case Wait(until_ms):
            return Wait(min(until_ms, deadline_ms))
        case AwaitExit() | Idle():
            return Wait(deadline_ms)
        case _:
            return step


def _toward_running(task: Task, observed: ObservedState, now_ms: int) -> Step:
    was_started = observed.status.state >= TASK_STATE_STARTING
    if observed.refused:
        ending = TASK_STATE_FAILED if was_started else TASK_STATE_REJECTED
        return pod_status.report(task, observed, ending, now_ms, error=observed.refused)
    if was_started:
        if step := _sandbox_restart_step(task, observed, now_ms):
            return step
        if lost := _lost_container_error(task, observed):
            return pod_status.report(task, observed, TASK_STATE_FAILED, now_ms, error=lost)
        return _reconcile_containers(task, observed, now_ms)
    return _before_start(task, observed, now_ms) or _reconcile_containers(task, observed, now_ms)


def _before_start(task: Task, observed: ObservedState, now_ms: int) -> Step | None:
    """Return the next step before any container starts, or None if they may start."""
    state = observed.status.state
    if any(spec.name not in observed.pod.containers for spec in all_containers(task.spec)):
        if state < TASK_STATE_PREPARING:
            return pod_status.report(task, observed, TASK_STATE_PREPARING, now_ms)
        return Prepare() if observed.has_dependencies else Idle()
    if state < TASK_STATE_READY:
        return pod_status.report(task, observed, TASK_STATE_READY, now_ms)
    if task.desired_state < TASK_STATE_RUNNING:
        return Idle()
    if is_delayed(task, now_ms):
        return Wait(task.start_after_ms)
    has_begun = any(
        entry.run_id for name, entry in observed.pod.containers.items() if name != SANDBOX
    )
    step = wait_for_policies(observed, now_ms) or wait_for_mounts(task, observed, now_ms)
    return None if has_begun else step


def _lost_container_error(task: Task, observed: ObservedState) -> str:
    """Return an error message if a started pod has lost a container or its sandbox."""
    containers = observed.pod.containers
    for spec in all_containers(task.spec):
        if spec.name not in containers:
            return f"container {spec.name} no longer exists"
    sandbox = containers.get(SANDBOX)
    # A sandbox that has not started is not lost: it was inspected just before its start.
    has_ended = sandbox is not None and sandbox.exit is not None
    return SANDBOX_EXITED if has_ended else ""


def _sandbox_restart_step(task: Task, observed: ObservedState, now_ms: int) -> Step | None:
    """Return the step towards restarting a whole pod, without a leader or after a reboot.

    Its init containers run again, as they do in Kubernetes.
    """
    containers, record = observed.pod.containers, observed.status.offline_restarts
    if (sandbox := containers.get(SANDBOX)) is None:
        return None
    if SANDBOX in observed.pod.busy:
        return AwaitExit()
    may_be_reused, run_id = may_reuse(task, observed, now_ms), f"{SANDBOX}/{sandbox.run_id}"
    if record.exited_run_id.startswith(f"{SANDBOX}/") and record.exited_run_id != run_id:
        new = record_restart(task, record, now_ms)
        if may_be_reused:
            begin_trial(new, observed.status)
        statuses = pod_status.reported_statuses(task, observed)
        return Report(pod_status.status_of(task, observed, statuses, now_ms, offline=new))
    if sandbox.exit is None or any(_running(observed)):
        return None
    is_reused = may_be_reused and was_interrupted(sandbox.exit)
    if observed.offline_since_ms is None and not is_reused:
        return None
    return _stopped_sandbox_step(task, observed, run_id, now_ms)


def _stopped_sandbox_step(
    task: Task, observed: ObservedState, run_id: str, now_ms: int
) -> Step | None:
    """Record the sandbox's exit, and then restart it. Return None if the policy forbids that."""
    record = observed.status.offline_restarts
    if record.exited_run_id == run_id:
        if now_ms < (due_ms := restart_due_ms(task, record, observed.offline_since_ms)):
            return Wait(due_ms)
        return wait_to_restart(task, observed, now_ms) or Restart(SANDBOX)
    new = record_exit(task, observed.status, run_id, SANDBOX_EXITED, failed=True, now_ms=now_ms)
    if new is None:
        return None
    statuses = [
        count_restart(entry, now_ms + observed.clock_offset_ms) if entry.run_id else entry
        for entry in pod_status.current_statuses(task, observed, now_ms)
    ]
    return Report(pod_status.status_of(task, observed, statuses, now_ms, offline=new))


def _reconcile_containers(task: Task, observed: ObservedState, now_ms: int) -> Step:
    """Report any status change first, then run a due step, or else wait for the next one."""
    statuses = pod_status.current_statuses(task, observed, now_ms)
    ending = _outcome(task, statuses)
    if ending is not None:
        step = _offline_restart_step(task, observed, ending, statuses, now_ms)
        return step or pod_status.report_end(observed, ending, statuses, now_ms)
    current = pod_status.status_of(task, observed, statuses, now_ms)
    if current != observed.status:
        return Report(current)
    due: list[int] = []
    by_name = {status.name: status for status in statuses}
    order = start_order(task.spec)
    waiting = waiting_containers(task, statuses, observed.failing_checks)
    for index, spec in enumerate(order):
        status = by_name[spec.name]
        if spec.name in waiting or (status.init and is_done(task.spec, status)):
            continue
        if spec.name not in observed.pod.busy and not _awaits_pid_owner(task, spec, by_name):
            step = _container_step(task, observed, spec, status, now_ms, due)
            if step is not None:
                return step
        if status.init:
            break  # init containers run sequentially, before all others
        is_starting_sidecar = spec.sidecar_position and not status.started
        if is_starting_sidecar and not any(
            by_name[later.name].run_id for later in order[index + 1 :]
        ):
            break
    return Wait(min(due)) if due else AwaitExit()


def _awaits_pid_owner(
    task: Task, spec: ContainerSpec, statuses: Mapping[str, ContainerStatus]
) -> bool:
    """A container can join the PID namespace of another one only while that one is running."""
    owner = statuses.get(pid_owner(spec))
    return (
        owner is not None
        and statuses[spec.name].state == CONTAINER_STATE_WAITING
        and owner.state != CONTAINER_STATE_RUNNING
        and not is_done(task.spec, owner)
    )


def _offline_restart_step(
    task: Task, observed: ObservedState, ending: ContainerStatus, statuses: list[ContainerStatus],
    now_ms: int,
) -> Step | None:  # fmt: skip
    """Return the step towards restarting the container whose exit would end the task; None unless
    the agent has no leader and the pod leaves restarts to the task's restart policy.
    """
    since_ms, record = observed.offline_since_ms, observed.status.offline_restarts
    has_own_policy = task.spec.container_restart or follows_kubernetes_rules(task.spec)
    if since_ms is None or has_own_policy:
        return None
    run_id, failed = f"{ending.name}/{ending.run_id}", has_failed(task.spec, ending)
    if record.exited_run_id != run_id:
        new = record_exit(
            task, observed.status, run_id, ending.message, failed=failed, now_ms=now_ms
        )
    elif now_ms < (due_ms := restart_due_ms(task, record, since_ms)):
        return Wait(due_ms)
    else:
        new = record_restart(task, record, now_ms)
        counted = count_restart(ending, now_ms + observed.clock_offset_ms)
        statuses = [counted if entry is ending else entry for entry in statuses]
    if new is None:
        return None
    return Report(pod_status.status_of(task, observed, statuses, now_ms, offline=new))


def _container_step(
    task: Task, observed: ObservedState, spec: ContainerSpec, status: ContainerStatus, now_ms: int,
    due: list[int],
) -> Step | None:  # fmt: skip
    """Return the step that is due for one container. Append future deadlines to `due`."""
    if status.state == CONTAINER_STATE_WAITING:
        return Restart(spec.name) if status.run_id else Start(spec.name)
    if status.state == CONTAINER_STATE_RUNNING:
        return _running_container_step(observed, spec, status, now_ms, due)
    if is_restart_due(task.spec, status, now_ms):
        counted = count_restart(status, now_ms + observed.clock_offset_ms)
        return pod_status.report_container(task, observed, counted, now_ms)
    if status.back_off_until_ms:
        due.append(back_off_deadline_ms(status, now_ms))
    return None


def _running_container_step(
    observed: ObservedState,
    spec: ContainerSpec,
    status: ContainerStatus,
    now_ms: int,
    due: list[int],
) -> Step | None:
    if status.killed_because:
        return Stop(_kill_grace_s(spec, observed, status), container=spec.name)
    if spec.HasField("post_start") and not status.post_started:
        if f"{spec.name}/{POST_START}" in observed.pod.busy:
            return None
        return PostStart(spec.name, status.run_id)
    return _probe(observed, spec, status, now_ms, due)


def _probe(
    observed: ObservedState,
    spec: ContainerSpec,
    status: ContainerStatus,
    now_ms: int,
    due: list[int],
) -> Step | None:
    """Run the startup probe until it passes, and the readiness and liveness probes after that."""
    kinds = (ProbeKind.READINESS, ProbeKind.LIVENESS) if status.started else (ProbeKind.STARTUP,)
    for kind in kinds:
        probe = probe_of(spec, kind)
        if probe is None or f"{spec.name}/{kind}" in observed.pod.busy:
            continue
        state = observed.pod.probe(spec.name, kind, status.run_id)
        at_ms = state.due_ms(probe, status.started_at_ms, now_ms)
        if at_ms <= now_ms:
            return RunProbe(spec.name, kind, status.run_id)
        due.append(at_ms)
    return None


def _kill_grace_s(spec: ContainerSpec, observed: ObservedState, status: ContainerStatus) -> float:
    """Return the grace period for killing a container. The failed probe can override it."""
    for kind in (ProbeKind.STARTUP, ProbeKind.LIVENESS):
        probe = probe_of(spec, kind)
        failed = observed.pod.probe(spec.name, kind, status.run_id).passing is False
        if probe is not None and failed and probe.grace_s:
            return probe.grace_s
    return stop_grace_period_s(spec)


# --- termination


def _outcome(task: Task, statuses: list[ContainerStatus]) -> ContainerStatus | None:
    """Return the container whose exit terminates the task, or None if the task continues."""
    inits = [status for status in statuses if status.init]
    mains = [entry for entry in statuses if not (entry.init or is_sidecar(task.spec, entry.name))]
    failed_init = next((entry for entry in inits if has_failed(task.spec, entry)), None)
    if failed_init is not None:
        return failed_init
    ended = [entry for entry in mains if is_done(task.spec, entry)]
    first_exit_ends_task = task.spec.container_restart == CONTAINER_RESTART_UNSPECIFIED
    if not ended or (not first_exit_ends_task and len(ended) < len(mains)):
        return None
    return next((entry for entry in ended if has_failed(task.spec, entry)), ended[0])


def _shut_down(task: Task, observed: ObservedState, now_ms: int) -> Step:
    """Wait until all nodes have removed the pod from their routes, then stop all containers."""
    running = list(_running(observed))
    if not running:
        return pod_status.report(task, observed, TASK_STATE_SHUTDOWN, now_ms)
    return drain_step(task, observed, now_ms) or _stop_next(task, observed, running, now_ms)


def _clean_up(task: Task, observed: ObservedState, now_ms: int) -> Step:
    """Keep the containers for their logs until the task is removed, as in task_step.py."""
    running = list(_running(observed))
    if running:
        return _stop_next(task, observed, running, now_ms)
    sandbox = observed.pod.containers.get(SANDBOX)
    if sandbox is not None and sandbox.running:
        return AwaitExit() if SANDBOX in observed.pod.busy else Stop(0.0, container=SANDBOX)
    if not observed.pod.containers:
        return Idle()
    final = pod_status.final_status(observed, now_ms)
    if final != observed.status and final.state <= TASK_STATE_REJECTED:
        return Report(final)
    never_ran = all(entry.exit is None for entry in observed.pod.containers.values())
    is_idle = never_ran and has_gpus(task.spec)
    return Remove() if is_idle or task.desired_state == TASK_STATE_REMOVE else Idle()


def _stop_next(task: Task, observed: ObservedState, running: list[Container], now_ms: int) -> Step:
    """Stop the main containers together, then each sidecar in what is left of the grace period."""
    graces = {spec.name: stop_grace_period_s(spec) for spec in all_containers(task.spec)}
    positions = {spec.name: spec.sidecar_position for spec in task.spec.containers}
    if mains := [entry for entry in running if not positions.get(entry.name)]:
        running = mains
    else:
        last = max(running, key=lambda entry: positions[entry.name])
        elapsed_s = (now_ms - (observed.stop_since_ms or now_ms)) / 1000
        grace_s = graces[last.name]
        running, graces[last.name] = [last], max(grace_s - elapsed_s, min(grace_s, SIDECAR_GRACE_S))
    for container in running:
        if container.name not in observed.pod.busy:
            return Stop(graces.get(container.name, 0.0), container=container.name)
    return AwaitExit()


def _running(observed: ObservedState) -> Iterator[Container]:
    for name, container in observed.pod.containers.items():
        if container.running and name != SANDBOX:
            yield container
