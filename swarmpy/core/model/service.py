"""Helpers for services: phases, rules, modes, job runs, Kubernetes kinds and stateful identity.

The tasks of a stateful service are numbered and named as follows:

    ordinal   counts up from first_ordinal; this is the number that users see
    slot      ordinal + 1, whatever the first ordinal is, because slots count from 1
    name      "<service>-<ordinal>", the same for every task that ever fills the slot

A slot therefore never changes its name. Changing the first ordinal removes slots at one end of the
range and adds slots at the other.

Source: Kubernetes, StatefulSet, stable network identity and spec.ordinals.start.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from math import ceil, floor
from typing import NamedTuple

from swarmpy.core.findings.causes import cause_of, coded
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.task import has_listened, is_terminated
from swarmpy.pb.causes_pb2 import CAUSE_MANUAL_ROLLBACK, CAUSE_UNHEALTHY
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_NONE,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_ROLLING_BACK,
    CronJob,
    DependencyStatus,
    JobStatus,
    RolloutStatus,
    Service,
    Task,
)
from swarmpy.pb.specs_pb2 import CONCURRENCY_POLICY_FORBID, ServiceSpec
from swarmpy.pb.types_pb2 import (
    FAILURE_ACTION_ROLLBACK,
    RESTART_CONDITION_ANY,
    TASK_STATE_COMPLETE,
    TASK_STATE_RUNNING,
    Budget,
)

NO_STACK = "default"
"""The namespace of services that belong to no stack."""
STACK_LABEL = "com.docker.stack.namespace"
"""The label in which Swarm stores the name of a service's stack."""

REPLICATED = "replicated"
GLOBAL = "global"
STATEFUL = "stateful"
BARE = "bare"
REPLICATED_JOB = "replicated_job"
GLOBAL_JOB = "global_job"

JOB_MODES = frozenset({REPLICATED_JOB, GLOBAL_JOB})
LONG_RUNNING_MODES = frozenset({REPLICATED, GLOBAL, STATEFUL, BARE})
SCALABLE_MODES = frozenset({REPLICATED, STATEFUL, REPLICATED_JOB})
AUTOSCALABLE_MODES = frozenset({REPLICATED, STATEFUL})


class Phase(NamedTuple):
    """Where a service or a cron job is in its lifecycle. A retiring service can also be stopped."""

    is_stopped: bool  # by a user
    is_retiring: bool  # a deployment has dropped it, and it stays until its successors work
    is_displaced: bool  # it is retiring, and has given up its data or ports to a successor
    is_leaving: bool  # it is retiring or being removed
    is_active: bool  # it is neither stopped nor leaving
    uses_data: bool
    wants_tasks: bool


def phase(row: Service | CronJob) -> Phase:
    retirement = row.retirement if isinstance(row, Service) and row.HasField("retirement") else None
    return _phase(row.removing, row.stopped, retirement.stopped if retirement else None)


@cache
def _phase(removing: bool, stopped: bool, displaced: bool | None) -> Phase:
    retiring, uses_data = displaced is not None, not (removing or displaced)
    leaving, wants_tasks = removing or retiring, uses_data and not stopped
    active = wants_tasks and not retiring
    return Phase(stopped, retiring, bool(displaced), leaving, active, uses_data, wants_tasks)


class Rules(NamedTuple):
    """What depends on the client that wrote a service. The defaults are for Compose and the CLI."""

    is_docker: bool = False
    is_kubernetes: bool = False
    records_host_paths: bool = True  # a written host path keeps its tasks on that node
    pulls_first: bool = True  # an update pulls its images before it stops a task
    reverts_failures: bool = True  # it has probation, and falls back to its previous version


_POD = Rules(
    is_kubernetes=True, records_host_paths=False, pulls_first=False, reverts_failures=False
)
_RULES = (Rules(), Rules(is_docker=True)), (_POD, _POD._replace(is_docker=True))


def rules_of(spec: ServiceSpec) -> Rules:
    """A Kubernetes workload that a Docker client has updated follows the rules of both."""
    return _RULES[follows_kubernetes_rules(spec.task)][spec.HasField("docker")]


def is_from_compose(service: Service) -> bool:
    """Return whether a stack's Compose file declares the service."""
    rules = rules_of(service.spec)
    is_other = rules.is_docker or rules.is_kubernetes or service.standalone
    return bool(service.stack_id) and not is_other


def spreads_after_failure(service: Service) -> bool:
    """Return whether its replicas spread again after a node's failure has gathered them."""
    rules = rules_of(service.spec)
    return service.spec.replicated.replicas > 1 and not (rules.is_docker or rules.is_kubernetes)


def mode_of(service: Service) -> str:
    """Return one of the mode names above, or "" if the spec has no mode."""
    return service.spec.WhichOneof("mode") or ""


def requests_ports(service: Service) -> bool:
    """Return whether a service's tasks have to wait for the allocator."""
    return bool(service.spec.endpoint.ports or service.spec.endpoint.loopback_ports)


def is_job(service: Service) -> bool:
    """Return whether the service's tasks run to completion."""
    return mode_of(service) in JOB_MODES


def is_stateful(service: Service) -> bool:
    """Return whether the service's tasks have stable names."""
    return mode_of(service) == STATEFUL


def is_bare(service: Service) -> bool:
    """Return whether the service is a bare pod: a single task that is never replaced."""
    return mode_of(service) == BARE


def is_one_off(row: Service | Task) -> bool:
    """Return whether this is a one-off task, or the bare service that holds one."""
    return row.HasField("one_off")


def can_be_scaled(service: Service) -> bool:
    return mode_of(service) in SCALABLE_MODES


def desired_replicas(service: Service) -> int | None:
    """Return the desired replica count, or None for global services and jobs."""
    match mode_of(service):
        case "replicated":
            return service.spec.replicated.replicas
        case "stateful":
            return service.spec.stateful.replicas
        case "bare":
            return 1
        case _:
            return None


def resize(spec: ServiceSpec, size: int) -> None:
    """Set the replica count. For a job, set the completions; those already done still count."""
    match spec.WhichOneof("mode"):
        case "stateful":
            spec.stateful.replicas = size
        case "replicated_job":
            spec.replicated_job.completions = size
        case mode:
            assert mode == REPLICATED, f"{mode} has no size"
            spec.replicated.replicas = size


def with_current_scale(service: Service, spec: ServiceSpec) -> ServiceSpec:
    """Return a copy of `spec` with the service's current scale, which is not part of a version."""
    sized = ServiceSpec()
    sized.CopyFrom(spec)
    mode = mode_of(service)
    if mode in SCALABLE_MODES and spec.WhichOneof("mode") == mode:
        getattr(sized, mode).CopyFrom(getattr(service.spec, mode))
    return sized


def keep_unhealthy_policy(spec: ServiceSpec, stored: Service) -> None:
    """Give the stored policy to a spec from a client or a revision that does not know policies."""
    if stored.spec.HasField("replace_unhealthy") and not spec.HasField("replace_unhealthy"):
        spec.replace_unhealthy.CopyFrom(stored.spec.replace_unhealthy)
    elif spec.replace_unhealthy.immediately and not stored.spec.HasField("replace_unhealthy"):
        spec.ClearField("replace_unhealthy")  # it means the same, so it is no change


def is_current_version(service: Service, task: Task) -> bool:
    """Return whether `task` belongs to the service's current spec version and job run."""
    task_version = (task.spec_version, task.job_iteration)
    return task_version == (service.spec_version, service.job_iteration)


def recorded_job_status(service: Service) -> JobStatus:
    """Return the recorded status of the current job run, or an empty status if there is none."""
    run = (service.job.spec_version, service.job.iteration)
    if run == (service.spec_version, service.job_iteration):
        return service.job
    return JobStatus(spec_version=service.spec_version, iteration=service.job_iteration)


def is_job_finished(service: Service) -> bool:
    """Return whether the current job run has completed or failed."""
    return recorded_job_status(service).state in {JOB_STATE_COMPLETE, JOB_STATE_FAILED}


DEPLOYMENT = "Deployment"
JOB = "Job"
API_VERSION = {
    DEPLOYMENT: "apps/v1",
    "ReplicaSet": "apps/v1",
    "DaemonSet": "apps/v1",
    "StatefulSet": "apps/v1",
    JOB: "batch/v1",
    "ReplicationController": "v1",
    "Pod": "v1",
}
_KIND_BY_MODE = {
    REPLICATED: DEPLOYMENT,
    GLOBAL: "DaemonSet",
    STATEFUL: "StatefulSet",
    BARE: "Pod",
    REPLICATED_JOB: JOB,
    GLOBAL_JOB: JOB,
}


def is_deployment(service: Service) -> bool:
    """Return whether this is a Kubernetes Deployment, and not just shown as one."""
    return rules_of(service.spec).is_kubernetes and kind_of(service) == DEPLOYMENT


def has_orphaned_pods(service: Service) -> bool:
    """Return whether its pods have no controller. Those of a Deployment keep their ReplicaSet."""
    return service.orphaned and kind_of(service) != DEPLOYMENT


def kind_of(service: Service) -> str:
    """Return the Kubernetes kind from the manifest, or else the one closest to the
    service's mode.
    """
    kind = service.spec.kind
    return kind if kind in API_VERSION else _KIND_BY_MODE[mode_of(service)]


ORDINAL = "SWARMPY_ORDINAL"
"""Environment variable with the task's ordinal."""
TASK_NAME = "SWARMPY_TASK_NAME"
"""Environment variable with the task's name."""


def desired_slots(service: Service) -> range:
    """Return the desired slots of a stateful service in ascending order."""
    mode = service.spec.stateful
    return range(mode.first_ordinal + 1, mode.first_ordinal + mode.replicas + 1)


def ordinal_of(slot: int) -> int:
    return slot - 1


def is_below_partition(service: Service, slot: int) -> bool:
    """Return whether the slot is below the service's partition, and so is not updated."""
    return is_stateful(service) and ordinal_of(slot) < service.spec.stateful.partition


def is_exempt_from_updates(service: Service, slot: int) -> bool:
    """Return whether updates leave the slot's task running, even if it is outdated."""
    return service.spec.update.on_delete or is_below_partition(service, slot)


def set_stateful_identity(task: Task, service: Service) -> None:
    """Set a stateful task's name, hostname and identity environment variables from its slot."""
    ordinal = ordinal_of(task.slot)
    task.name = f"{service.spec.name}-{ordinal}"
    task.hostname = f"{service.spec.stateful.hostname or service.spec.name}-{ordinal}"
    task.environment[ORDINAL] = str(ordinal)
    task.environment[TASK_NAME] = task.name


def may_complete(service: Service, task: Task) -> bool:
    """Return whether exit code 0 completes this task, as opposed to causing a restart."""
    if is_job(service) or is_bare(service):
        return True
    is_script = service.spec.may_be_script and not has_listened(task, task.status)
    return is_script or task.spec.restart.condition != RESTART_CONDITION_ANY


def run_once_hint(service: Service, task: Task) -> str:
    """Return the advice for a task that is, or replaces one that was, restarted after code 0."""
    state = task.status.state if is_terminated(task) else task.previous.state
    if (
        state != TASK_STATE_COMPLETE
        or may_complete(service, task)
        or follows_kubernetes_rules(task.spec)
    ):
        return ""
    return (
        f"{service.spec.name} is restarted even after exit code 0; to run it once, set "
        'restart: "no" (--restart-condition none)'
    )


def restart_hint(service: Service, task: Task) -> str:
    """Return the advice for a restart that `docker compose up` would not have made, or ""."""
    cause = cause_of(task.status if is_terminated(task) else task.previous)
    has_recovered = task.status.state == TASK_STATE_RUNNING
    has_own_rules = task.HasField("health_rule") or follows_kubernetes_rules(task.spec)
    if cause == CAUSE_UNHEALTHY and not (has_recovered or has_own_rules):
        return (
            f"{service.spec.name} is replaced when its health check, or its image's, fails; if it "
            "starts slowly, raise healthcheck.start_period (--health-start-period), and otherwise "
            f"compare the check with swarmpy service logs {service.spec.name}"
        )
    return run_once_hint(service, task)


SETTLED_ROLLOUT_STATES = frozenset(
    {ROLLOUT_STATE_NONE, ROLLOUT_STATE_COMPLETED, ROLLOUT_STATE_ROLLED_BACK}
)
MANUAL_ROLLBACK = coded(CAUSE_MANUAL_ROLLBACK, "rollback requested")
"""The message of a rollback that a user started."""
PROBATION_MS = 300_000
"""For this long after its rollout has succeeded, a version can still fail."""


def reports_rollback(service: Service) -> bool:
    """Return whether a failed update was rolled back, with no deployment since."""
    is_rollback = service.rollout.state in {ROLLOUT_STATE_ROLLING_BACK, ROLLOUT_STATE_ROLLED_BACK}
    return is_rollback and cause_of(service.rollout) != CAUSE_MANUAL_ROLLBACK


def is_stalled(rollout: RolloutStatus) -> bool:
    """Return whether an update is paused only until its new tasks are ready or have a node."""
    return rollout.state == ROLLOUT_STATE_PAUSED and bool(rollout.stalled_at_ms)


def awaits_health(service: Service) -> bool:
    """Return whether its update was paused only for tasks that may yet become healthy."""
    rollout = service.rollout
    return rollout.state == ROLLOUT_STATE_PAUSED and rollout.cause == CAUSE_UNHEALTHY


def rolls_back_on_failure(service: Service) -> bool:
    """Return whether a failed update is undone without a user, as far as its data allows."""
    return service.spec.update.failure_action == FAILURE_ACTION_ROLLBACK


def is_rolled_out(service: Service) -> bool:
    """Return whether an update or a rollback to the current spec has finished."""
    rollout = service.rollout
    is_over = rollout.state in {ROLLOUT_STATE_COMPLETED, ROLLOUT_STATE_ROLLED_BACK}
    return is_over and rollout.spec_version == service.spec_version


def is_restored(service: Service) -> bool:
    """Return whether the current version results from a rollback of the service or its stack."""
    return 0 < service.restored_version == service.spec_version


def awaits_dependencies(service: Service) -> bool:
    """Return whether `depends_on` has yet to allow the current version to start."""
    is_met = service.dependencies.met_version == service.spec_version
    is_due = bool(service.spec.depends_on) and not is_met and not is_restored(service)
    return not service.stopped and (is_due or service.dependencies.after_stop)


def is_held(service: Service) -> bool:
    """Return whether it gets no task of any version: it is stopped, or its start has to wait."""
    return (service.stopped or service.dependencies.after_stop) and not service.removing


def dependency_wait(service: Service) -> DependencyStatus | None:
    """Return what the current version is waiting for, if the leader has recorded a wait."""
    status = service.dependencies
    is_current = bool(status.waiting_for) and status.waiting_version == service.spec_version
    return status if is_current and awaits_dependencies(service) else None


def runs_to_completion(service: Service) -> bool:
    """Return whether this is a migration: it can complete, and another service waits for that."""
    if not service.awaited_to_completion:
        return False
    is_restarted = service.spec.task.restart.condition == RESTART_CONDITION_ANY
    return is_job(service) or is_bare(service) or not is_restarted


def runs_once(service: Service) -> bool:
    """Return whether this is a job, a bare task or a migration."""
    return is_job(service) or is_bare(service) or runs_to_completion(service)


def is_skipped(service: Service) -> bool:
    """Return whether this is a migration that a rollback restored. It counts as completed."""
    return is_restored(service) and runs_to_completion(service)


def has_unfinished_update(service: Service) -> bool:
    """Return whether tasks of an earlier version may still be needed."""
    is_settled = service.rollout.state in SETTLED_ROLLOUT_STATES
    return not is_settled or service.paused or awaits_dependencies(service)


def is_pulling(service: Service) -> bool:
    """Return whether the service's update is waiting for nodes to pull its images."""
    rollout = service.rollout
    return (
        bool(rollout.image_pull.node_ids)
        and not rollout.image_pull.complete
        and rollout.spec_version == service.spec_version
        and rollout.state not in {*SETTLED_ROLLOUT_STATES, ROLLOUT_STATE_PAUSED}
        and not service.removing
    )


def update_pause_reason(service: Service) -> str:
    """Return why the service's updates are paused, or "" if they are not."""
    if service.paused:
        return "paused by a user"
    return service.rollout.message if service.rollout.state == ROLLOUT_STATE_PAUSED else ""


def active_runs(runs: Iterable[Service]) -> list[Service]:
    """Return the runs that have not finished and are not being removed."""
    return [run for run in runs if not run.removing and not is_job_finished(run)]


def forbidden_overlap(cron_job: CronJob, runs: Iterable[Service]) -> str:
    """Describe the active run that another run must not overlap, or return ""."""
    is_forbidden = cron_job.spec.concurrency_policy == CONCURRENCY_POLICY_FORBID
    active = active_runs(runs) if is_forbidden else []
    names = ", ".join(run.spec.name for run in active)
    return names and f"{cron_job.spec.name} has concurrency: forbid, and {names} is still running"


_EPSILON = 1e-9
"""Absorbs floating-point error, so that a ratio of 0.3 of 10 slots is exactly 3."""


def resolve_budget(budget: Budget, size: int, *, rounds_up: bool) -> int:
    """Convert a budget, which is a count or a ratio of `size`, to a count."""
    if budget.WhichOneof("budget") != "ratio":
        return budget.count
    share = budget.ratio * size
    return ceil(share - _EPSILON) if rounds_up else floor(share + _EPSILON)


def can_restart(service: Service) -> bool:
    """Return whether a restart of several services includes this one: it is to keep running."""
    return phase(service).is_active and not runs_once(service)


def restarted_with(names: Iterable[str], specs: Sequence[ServiceSpec]) -> dict[str, str]:
    """Return the other services that restart with these, also indirectly -> their dependency."""
    restarted = list(names)
    causes = {}
    for name in restarted:
        for spec in specs:
            follows = any(one.restart and one.service == name for one in spec.depends_on)
            if follows and spec.name not in restarted:
                restarted.append(spec.name)
                causes[spec.name] = name
    return causes


def engine_names(service: Service) -> Mapping[str, str]:
    """Return container -> its name in the engine. Such names are shared by all namespaces."""
    if not service.spec.engine_names or service.pod_security:
        return {}
    is_single = desired_replicas(service) == 1 and not is_one_off(service)
    return service.spec.engine_names if is_single else {}
