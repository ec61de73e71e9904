"""Computes how far services are from their desired state, as a pure function of watched state."""

from collections.abc import Mapping

from swarmpy.client.progress import (
    BEFORE,
    ServiceProgress,
    TaskProgress,
)
from swarmpy.core.findings.causes import warnings_of
from swarmpy.core.model.events import (
    describe_failing_check,
    node_name,
    task_name,
    termination_reason,
)
from swarmpy.core.model.service import (
    SETTLED_ROLLOUT_STATES,
    dependency_wait,
    is_job,
    is_skipped,
    is_stalled,
    phase,
    recorded_job_status,
    requests_ports,
    update_pause_reason,
)
from swarmpy.core.model.task import is_terminated
from swarmpy.core.status.replicas import Replica, Replicas, ReplicaState, failing_task_id
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_FAILED,
    ROLLOUT_STATE_NONE,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    DependencyStatus,
    Node,
)


def progress_of(
    replicas: Replicas, *, since_version: int, asked_spec_version: int
) -> ServiceProgress:
    """Return the progress of a service.

    Failures up to `since_version` are ignored. A rollback counts as a failure only if it replaced
    the requested spec, whose version is `asked_spec_version`.
    """
    service, rollout = replicas.service, replicas.service.rollout
    updated = [replica for replica in replicas.slots if replica.is_updated]
    ready = sum(replica.state is ReplicaState.READY for replica in updated)
    undone = (
        rollout.state == ROLLOUT_STATE_ROLLED_BACK and service.spec_version != asked_spec_version
    )
    has_outdated = replicas.has_outdated
    is_paused = service.paused and has_outdated
    has_canary = rollout.HasField("canary") and service.version > since_version
    ports_ready = service.ports_allocated or not requests_ports(service)
    wait = dependency_wait(service) or DependencyStatus()
    done = (
        not replicas.lacks_tasks
        and (is_job(service) or replicas.occupied <= replicas.size)
        and all(replica.is_converged for replica in replicas.slots if replica.is_awaited)
        and not has_outdated
        and ports_ready
        and rollout.state in SETTLED_ROLLOUT_STATES
        and not undone
        and not (wait.waiting_for or service.dependencies.after_stop)
    )
    if phase(service).is_stopped:
        live = len(replicas.live)
        return ServiceProgress(
            service.id, service.spec.name, live, 0, (), ROLLOUT_STATE_NONE, "", undone=False,
            blocked="", failing="", done=not (live or replicas.tasks), is_job=False,
        )  # fmt: skip
    from swarmpy.core.release.fallback import pause_message  # noqa: PLC0415  not for listings
    from swarmpy.core.status.migrations import migration_phase  # noqa: PLC0415
    from swarmpy.core.status.update_phase import describe_phase  # noqa: PLC0415

    return ServiceProgress(
        service_id=service.id,
        name=service.spec.name,
        running=replicas.completed if is_job(service) else ready,
        wanted=replicas.progress[1],
        completed=replicas.completed,
        tasks=tuple(_task_progress(replica, replicas.nodes) for replica in updated),
        rollout=ROLLOUT_STATE_PAUSED if is_paused else rollout.state,
        rollout_message=update_pause_reason(service) if is_paused else pause_message(replicas),
        undone=undone,
        unplaceable=rollout.unplaceable if undone or rollout.state == ROLLOUT_STATE_PAUSED else "",
        is_stalled=is_stalled(rollout),
        is_skipped=is_skipped(service),
        rollback_command=replicas.rollback_command,
        phase=migration_phase(replicas) or describe_phase(replicas),
        canary=rollout.canary if has_canary else None,
        blocked=replicas.blocked,
        failing=_failing(replicas, since_version),
        done=done,
        has_outdated=has_outdated,
        has_loopback_ports=bool(service.spec.endpoint.loopback_ports),
        waiting_for=tuple(wait.waiting_for),
        dependency_failure=wait.failure,
        failing_task_id=""
        if done
        else wait.failed_task_id or failing_task_id(replicas.all_tasks, asked_spec_version),
        is_job=is_job(service),
        hint=replicas.restart_hint,
        warnings=tuple(sorted({text for one in updated for text in _warnings(one)})),
    )


def _failing(replicas: Replicas, since_version: int) -> str:
    """Return why the service is unhealthy. A job retries, so only its final failure counts."""
    service = replicas.service
    if is_job(service):
        is_failed = recorded_job_status(service).state == JOB_STATE_FAILED
        return service.job.message if is_failed else ""
    if service.rollout.state in {ROLLOUT_STATE_UPDATING, ROLLOUT_STATE_ROLLING_BACK}:
        return ""
    return next(filter(None, (_failure_since(item, since_version) for item in replicas.slots)), "")


def _failure_since(replica: Replica, version: int) -> str:
    """Return why a replica fails a wait that began at a store version, or ""."""
    crashes = [] if replica.is_converged else replica.crashes()
    return replica.failure([task for task in crashes if task.version > version])


def _task_progress(replica: Replica, nodes: Mapping[str, Node]) -> TaskProgress:
    task = replica.task
    return TaskProgress(
        task_id=task.id,
        name=task_name(task),
        state=task.status.state,
        reason="" if replica.is_converged else _reason(replica, nodes),
        node_id=task.node_id,
        served=replica.is_converged,
        unplaced=replica.is_unplaced,
    )


def _reason(replica: Replica, nodes: Mapping[str, Node]) -> str:
    task = replica.task
    if replica.state is ReplicaState.UNSCHEDULABLE:
        return task.pending_reason
    if replica.state is ReplicaState.NODE_DOWN:
        return f"the node {node_name(nodes.get(task.node_id), task.node_id)} is down"
    if is_terminated(task):
        return termination_reason(task)
    if failure := describe_failing_check(task.status):
        return failure
    crashes = replica.crashes()  # the latest explains why this task is starting
    last_failure = BEFORE + termination_reason(crashes[-1]) if crashes else ""
    return task.status.error or last_failure or task.status.message


def _warnings(replica: Replica) -> list[str]:
    status = replica.task.status
    warnings = warnings_of(status)
    if status.failing_checks and replica.is_converged and replica.task.health_rule.is_waived:
        warnings.append("its health check is ignored, because the previous version never passed it")
    return warnings
