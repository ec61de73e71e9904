"""How the tasks of a stateful service are numbered and called.

    ordinal   first_ordinal, then one more each: what people see
    slot      ordinal + 1, whatever the first ordinal is: slots count from 1
    name      "<service>-<ordinal>", the same for every task that ever fills the slot

So a slot never changes its name, and another first ordinal takes slots away at one end and
makes some at the other.

Source: Kubernetes, StatefulSet, stable network identity and spec.ordinals.start.

Which of Kubernetes' kinds a service is.

What belongs to a service as it is now, and not to an earlier version or run of it.

The six ways in which a service keeps tasks.
"""

from __future__ import annotations

from swarmpy.pb.objects_pb2 import JOB_STATE_COMPLETE, JOB_STATE_FAILED, JobStatus, Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec

REPLICATED = "replicated"
GLOBAL = "global"
STATEFUL = "stateful"
BARE = "bare"
REPLICATED_JOB = "replicated_job"
GLOBAL_JOB = "global_job"

JOBS = frozenset({REPLICATED_JOB, GLOBAL_JOB})
LASTING = frozenset({REPLICATED, GLOBAL, STATEFUL, BARE})
SCALED = frozenset({REPLICATED, STATEFUL, REPLICATED_JOB})
AUTOSCALED = frozenset({REPLICATED, STATEFUL})


def mode_of(service: Service) -> str:
    """Return one of the names above; "" when a spec says none."""
    return service.spec.WhichOneof("mode") or ""


def is_job(service: Service) -> bool:
    """Its tasks are meant to end."""
    return mode_of(service) in JOBS


def is_stateful(service: Service) -> bool:
    """Its tasks have names that last."""
    return mode_of(service) == STATEFUL


def is_bare(service: Service) -> bool:
    """Nothing takes the place of its one task."""
    return mode_of(service) == BARE


def can_be_scaled(service: Service) -> bool:
    return mode_of(service) in SCALED


def size_of(service: Service) -> int | None:
    """Return how many tasks a service asks for; None where nodes, or completions, say it."""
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
    """Ask for so many tasks, or for so many completions, of which those that a job has count."""
    match spec.WhichOneof("mode"):
        case "stateful":
            spec.stateful.replicas = size
        case "replicated_job":
            spec.replicated_job.completions = size
        case mode:
            assert mode == REPLICATED, f"{mode} has no size"
            spec.replicated.replicas = size


def in_present_size(service: Service, spec: ServiceSpec) -> ServiceSpec:
    """Return another spec of a service in the size it has: how many run is not what they are."""
    sized = ServiceSpec()
    sized.CopyFrom(spec)
    mode = mode_of(service)
    if mode in SCALED and spec.WhichOneof("mode") == mode:
        getattr(sized, mode).CopyFrom(getattr(service.spec, mode))
    return sized


def is_of_this_version(service: Service, task: Task) -> bool:
    """Say whether `task` was made from what the service is now, in a job's present run."""
    made_from = (task.spec_version, task.job_iteration)
    return made_from == (service.spec_version, service.job_iteration)


def recorded(service: Service) -> JobStatus:
    """Return what is recorded of the present run; an empty status when nothing is."""
    run = (service.job.spec_version, service.job.iteration)
    if run == (service.spec_version, service.job_iteration):
        return service.job
    return JobStatus(spec_version=service.spec_version, iteration=service.job_iteration)


def is_over(service: Service) -> bool:
    """Say whether the present run has completed or failed."""
    return recorded(service).state in {JOB_STATE_COMPLETE, JOB_STATE_FAILED}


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
_OF_MODE = {
    REPLICATED: DEPLOYMENT,
    GLOBAL: "DaemonSet",
    STATEFUL: "StatefulSet",
    BARE: "Pod",
    REPLICATED_JOB: JOB,
    GLOBAL_JOB: JOB,
}


def kind_of(service: Service) -> str:
    """Return the kind that a manifest gave it, else the one that its mode is nearest to."""
    kind = service.spec.kind
    return kind if kind in API_VERSION else _OF_MODE[mode_of(service)]


ORDINAL = "SWARMPY_ORDINAL"
"""Tells a task its ordinal."""
TASK_NAME = "SWARMPY_TASK_NAME"
"""Tells a task its name."""


def wanted_slots(service: Service) -> range:
    """Return the slots that a stateful service asks for, the lowest first."""
    mode = service.spec.stateful
    return range(mode.first_ordinal + 1, mode.first_ordinal + mode.replicas + 1)


def ordinal_of(slot: int) -> int:
    return slot - 1


def slot_of(ordinal: int) -> int:
    return ordinal + 1


def is_held_back(service: Service, slot: int) -> bool:
    """Say whether the service's partition keeps updates from a slot."""
    return is_stateful(service) and ordinal_of(slot) < service.spec.stateful.partition


def give_name(task: Task, service: Service) -> None:
    """Write into a task of a stateful service what its slot is called."""
    ordinal = ordinal_of(task.slot)
    task.name = f"{service.spec.name}-{ordinal}"
    task.hostname = f"{service.spec.stateful.hostname or service.spec.name}-{ordinal}"
    task.environment[ORDINAL] = str(ordinal)
    task.environment[TASK_NAME] = task.name
