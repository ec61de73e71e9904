"""The six ways in which a service keeps tasks."""

from __future__ import annotations

from swarmpy.pb.objects_pb2 import Service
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
