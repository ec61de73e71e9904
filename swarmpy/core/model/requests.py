"""Computes the resource reservations of a task and the limits of its containers."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.container.devices import GPU, gpus_of
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import Resources


def reservations_of(spec: TaskSpec) -> Resources:
    """Return a task's total reservations: its own plus those of its containers.

    The containers count as the sum over the main containers, or as the largest init container if
    that is greater. GPUs that containers request from the engine are reserved too.

    The result may be shared and must not be modified.
    Source: https://kubernetes.io/docs/concepts/workloads/pods/init-containers/#resource-sharing
    """
    if not _says_more(spec):
        return spec.reservations
    mains = [one.reservations for one in spec.containers]
    inits = [one.reservations for one in spec.init_containers]
    total = Resources()
    total.CopyFrom(spec.reservations)
    total.nano_cpus += _most((one.nano_cpus for one in mains), (one.nano_cpus for one in inits))
    total.memory_bytes += _most(
        (one.memory_bytes for one in mains), (one.memory_bytes for one in inits)
    )
    for kind in {kind for one in (*mains, *inits) for kind in one.generic}:
        total.generic[kind] += _most(
            (one.generic.get(kind, 0) for one in mains), (one.generic.get(kind, 0) for one in inits)
        )
    gpus = _most(map(gpus_of, spec.containers), map(gpus_of, spec.init_containers))
    if gpus > total.generic.get(GPU, 0):
        total.generic[GPU] = gpus
    return total


def has_gpus(spec: TaskSpec) -> bool:
    """Return whether any container of the task requests GPUs, which it holds from its creation."""
    return any(map(gpus_of, spec.containers)) or any(map(gpus_of, spec.init_containers))


def limits_of(spec: TaskSpec, container: ContainerSpec) -> Resources:
    """Return a container's own limits, or else those of its task."""
    return container.limits if container.HasField("limits") else spec.limits


def _most(at_once: Iterable[int], one_by_one: Iterable[int]) -> int:
    return max(sum(at_once), max(one_by_one, default=0))


def _says_more(spec: TaskSpec) -> bool:
    """Return whether any container has its own reservations. Called for every scheduled task."""
    for one in spec.containers:
        if one.HasField("reservations") or one.device_requests:
            return True
    return any(one.HasField("reservations") or one.device_requests for one in spec.init_containers)
