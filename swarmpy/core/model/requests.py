"""Computes the resource reservations of a task and the limits of its containers."""

from collections.abc import Iterable

from swarmpy.core.container.devices import GPU, gpus_of
from swarmpy.pb.objects_pb2 import CronJob, Service
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import Resources

DEFAULTED = ("nano_cpus", "memory_bytes", "disk_bytes")
"""The fields of `Resources` that a LimitRange has defaults for."""


def reservations_of(spec: TaskSpec) -> Resources:
    """Return a task's total reservations: its own plus those of its containers.

    The containers count as the sum over the main containers, or as the largest init container if
    that is greater. GPUs that containers request from the engine are reserved too.

    The result may be shared and must not be modified.
    Source: https://kubernetes.io/docs/concepts/workloads/pods/init-containers/#resource-sharing
    """
    if not _has_container_reservations(spec):
        return spec.reservations
    mains = [item.reservations for item in spec.containers]
    inits = [item.reservations for item in spec.init_containers]
    total = Resources()
    total.CopyFrom(spec.reservations)
    total.nano_cpus += _effective_request(
        (item.nano_cpus for item in mains), (item.nano_cpus for item in inits)
    )
    total.memory_bytes += _effective_request(
        (item.memory_bytes for item in mains), (item.memory_bytes for item in inits)
    )
    total.disk_bytes += _effective_request(
        (item.disk_bytes for item in mains), (item.disk_bytes for item in inits)
    )
    for kind in {kind for item in (*mains, *inits) for kind in item.generic}:
        total.generic[kind] += _effective_request(
            (item.generic.get(kind, 0) for item in mains),
            (item.generic.get(kind, 0) for item in inits),
        )
    gpus = _effective_request(map(gpus_of, spec.containers), map(gpus_of, spec.init_containers))
    if gpus > total.generic.get(GPU, 0):
        total.generic[GPU] = gpus
    return total


def has_gpus(spec: TaskSpec) -> bool:
    """Return whether any container of the task requests GPUs, which it holds from its creation."""
    return any(map(gpus_of, spec.containers)) or any(map(gpus_of, spec.init_containers))


def limits_of(spec: TaskSpec, container: ContainerSpec) -> Resources:
    """Return a container's own limits, or else those of its task."""
    return container.limits if container.HasField("limits") else spec.limits


def effective_task_spec(row: Service | CronJob) -> TaskSpec:
    """Return the spec of a workload's new tasks: its own, completed with its resource defaults.

    A default never puts a reservation above its limit. The result must not be modified.
    """
    written = row.spec.task if isinstance(row, Service) else row.spec.job.task
    if not row.HasField("resource_defaults"):
        return written
    spec, defaults = TaskSpec(), row.resource_defaults
    spec.CopyFrom(written)
    containers = [*spec.containers, *spec.init_containers]
    for field in DEFAULTED:
        shared = getattr(written.reservations, field)
        for container in containers:
            limits = limits_of(spec, container)
            reserved = getattr(container.reservations, field) or shared
            if not getattr(limits, field) and (limit := getattr(defaults.limits, field)):
                setattr(limits, field, max(limit, reserved))
            if not reserved and (amount := getattr(defaults.reservations, field)):
                holder = spec if len(containers) == 1 else container
                setattr(holder.reservations, field, min(amount, getattr(limits, field) or amount))
    return spec


def _effective_request(concurrent: Iterable[int], sequential: Iterable[int]) -> int:
    return max(sum(concurrent), max(sequential, default=0))


def _has_container_reservations(spec: TaskSpec) -> bool:
    """Return whether any container has its own reservations. Called for every scheduled task."""
    for container in spec.containers:
        if container.HasField("reservations") or container.device_requests:
            return True
    return any(
        container.HasField("reservations") or container.device_requests
        for container in spec.init_containers
    )
