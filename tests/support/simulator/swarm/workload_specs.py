"""Service specs for the simulated workload.

They cover every mode, pods, update budgets, jobs and placement. The name selects the features.
"""

from swarmpy.core.update.strategies import clear_batch_settings
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_ALWAYS,
    CONTAINER_RESTART_ON_FAILURE,
    BareMode,
    GlobalJobMode,
    ReplicatedJobMode,
    ServiceSpec,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import (
    FAILURE_ACTION_CONTINUE,
    MOUNT_TYPE_BIND,
    PLACEMENT_STRATEGY_BINPACK,
    TAINT_EFFECT_NO_SCHEDULE,
    TOLERATION_OPERATOR_EXISTS,
    ExecAction,
    PortConfig,
    Probe,
    RestartPolicy,
    Taint,
    TaskAffinity,
    Toleration,
    TopologySpread,
    UpdateConfig,
)
from tests.support.builders import service_spec, stateful_spec, task_spec
from tests.support.simulator.swarm.one_at_a_time import DATA

SERVICES = ("svc-1", "svc-2", "svc-3", "svc-4", "db-1", "db-2", "job-1", "job-2", "bare-1")
"""These cannot be mistaken for ids, so a name never resolves to another service."""
PORT_OF = {"svc-1": 8001, "svc-2": 8002}
WITH_BUDGETS = ("svc-2", "svc-3")
STATEFUL = ("db-1", "db-2")
"""db-1 has a volume per slot. db-2 starts its tasks in parallel and has no volume."""
JOBS = ("job-1", "job-2")
"""job-1 is a pod with three completions. job-2 runs once on each node."""
PODS = ("svc-2", "svc-4", "job-1")
WRITERS = ("svc-1", "svc-3", "svc-4")
"""These mount a host path and are slow to stop, so a replacement can meet its predecessor."""
WRITER_STOP_S = 4
BARE = "bare-1"
UNSIZED = -1
"""The size of a global service or a job, which cannot be scaled."""
CPUS = 0.25
"""Reservation per task. It is low enough that no node fills up at the maximum scale."""
FAILURES = 1000
"""The jobs' backoff limit. It is high because the simulation kills containers."""
TAINT = Taint(key="dedicated", value="some", effect=TAINT_EFFECT_NO_SCHEDULE)
"""Set on one worker. svc-3, svc-4 and all unsized services tolerate it."""
TOLERATION = Toleration(key="dedicated", operator=TOLERATION_OPERATOR_EXISTS)


def spec_of(name: str, shape: tuple[int, str]) -> ServiceSpec:
    """Return the spec for a name from SERVICES, or a similar one, with a size and an image."""
    size, image = shape
    task = task_spec(image, cpus=CPUS)
    task.restart.CopyFrom(RestartPolicy(delay_s=0.5, max_delay_s=4.0))
    if size == UNSIZED or name in {"svc-3", "svc-4"}:
        task.placement.tolerations.append(TOLERATION)
    _add_placement(name, task)
    if name in WRITERS:
        task.containers[0].mounts.add(type=MOUNT_TYPE_BIND, source=f"/srv/{name}", target="/data")
        task.containers[0].labels["fake.stop_s"] = str(WRITER_STOP_S)
    if name in PODS:
        _convert_to_pod(task, long_running=name not in JOBS)
    if name in JOBS:
        return _job(name, task)
    if name in STATEFUL:
        return _stateful(name, size, task)
    if name == BARE:
        return ServiceSpec(name=name, task=task, bare=BareMode())
    port = PORT_OF.get(name)
    spec = service_spec(
        name,
        replicas=None if size == UNSIZED else size,
        task=task,
        ports=[PortConfig(target=80, published=port)] if port else [],
    )
    # Hosts crash in the simulation, and a rollout that paused on failure would never finish.
    spec.update.CopyFrom(
        UpdateConfig(parallelism=2, monitor_s=1.0, failure_action=FAILURE_ACTION_CONTINUE)
    )
    if name in WITH_BUDGETS:
        clear_batch_settings(spec.update)
        spec.update.max_surge.count = 1
        spec.update.max_unavailable.ratio = 0.5
    return spec


def _add_placement(name: str, task: TaskSpec) -> None:
    """Add placement preferences. A hard constraint could leave a task pending forever."""
    placement = task.placement
    match name:
        case "svc-1":
            spread = TopologySpread(max_skew=1, topology_key="node.hostname", schedule_anyway=True)
            placement.topology_spread.append(spread)
        case "svc-2":
            anti_affinity = TaskAffinity(service="svc-1", topology_key="node.hostname", weight=50)
            placement.anti_affinity.append(anti_affinity)
        case "svc-3":
            placement.strategy = PLACEMENT_STRATEGY_BINPACK
        case _:
            pass


def _convert_to_pod(task: TaskSpec, *, long_running: bool) -> None:
    """Add an init container and a sidecar to a task.

    A long-running pod is slow to become ready, and is scripted to crash and to fail its liveness
    probe in its first run. In a job, all containers exit successfully.
    """
    image = task.containers[0].image
    main = task.containers[0]
    main.name = "main"
    task.init_containers.add(name="before", image=image, labels={"fake.exit_after_s": "0.5"})
    sidecar = task.containers.add(name="beside", image=image)
    if not long_running:
        task.container_restart = CONTAINER_RESTART_ON_FAILURE
        main.labels["fake.exit_after_s"] = "2"
        sidecar.labels["fake.exit_after_s"] = "1"
        return
    task.container_restart = CONTAINER_RESTART_ALWAYS
    main.labels.update({
        "fake.ready_after_s": "0.7",
        "fake.exit_after_s": "25",
        "fake.exit_code": "3",
        "fake.bad_runs": "1",
        "fake.dead_after_s": "8",
    })  # fmt: skip
    main.readiness_probe.CopyFrom(Probe(exec=ExecAction(command=["ready"]), period_s=0.5))
    main.liveness_probe.CopyFrom(Probe(exec=ExecAction(command=["alive"]), period_s=5))


def _job(name: str, task: TaskSpec) -> ServiceSpec:
    spec = ServiceSpec(name=name, task=task)
    spec.job.backoff_limit = FAILURES
    if name == "job-1":
        spec.replicated_job.CopyFrom(ReplicatedJobMode(completions=3, parallelism=2))
    else:
        spec.task.containers[0].labels["fake.exit_after_s"] = "3"
        spec.global_job.CopyFrom(GlobalJobMode())
    return spec


def _stateful(name: str, replicas: int, task: TaskSpec) -> ServiceSpec:
    spec = stateful_spec(name, replicas=replicas, task=task, parallel=name == "db-2")
    spec.update.CopyFrom(
        UpdateConfig(parallelism=1, monitor_s=0.5, failure_action=FAILURE_ACTION_CONTINUE)
    )
    if name == "db-1":
        spec.task.containers[0].mounts.add(source=DATA, target="/data")
    return spec
