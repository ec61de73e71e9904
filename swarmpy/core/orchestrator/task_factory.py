"""Builds tasks, either from a service's current spec or as the replacement of another task.

The id, sequence number and timestamps are left empty and are set when the task is stored.
"""

from collections.abc import Iterable, Iterator

from swarmpy.core.allocator.ports import is_allocated
from swarmpy.core.container.images import digests_for, runs_pinned_digests
from swarmpy.core.container.platforms import required_platforms
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.requests import effective_task_spec
from swarmpy.core.model.service import (
    REPLICATED_JOB,
    is_bare,
    is_stateful,
    mode_of,
    phase,
    requests_ports,
    set_stateful_identity,
)
from swarmpy.core.model.task import has_node
from swarmpy.core.model.volumes import mount_sources
from swarmpy.core.orchestrator.stop_first import is_held_for_data
from swarmpy.core.storage.model import keeps_data_on_node
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import (
    PUBLISH_MODE_HOST,
    TASK_STATE_NEW,
    TASK_STATE_PENDING,
    TASK_STATE_RUNNING,
    PortConfig,
    TaskState,
)

COMPLETION_INDEX = "JOB_COMPLETION_INDEX"
"""Environment variable with a job task's completion index, from 0. Source: Kubernetes, Job."""


def new_task(
    service: Service,
    *,
    slot: int = 0,
    node_id: str = "",
    start_after_ms: int = 0,
    stop_first: bool = False,
) -> Task:
    """Return a task with the service's current spec, for a numbered slot or for a node.

    The task does not start before `start_after_ms`. With `stop_first`, that time is only the
    deadline
    of its wait for its predecessors in the slot.
    """
    assert bool(slot) != bool(node_id), "a task needs exactly one of slot and node_id"
    task = Task(
        spec=effective_task_spec(service),
        service_id=service.id,
        service_name=service.spec.name,
        slot=slot,
        node_id=node_id,
        desired_state=TASK_STATE_RUNNING,
        spec_version=service.spec_version,
        ports=service.ports,
        start_after_ms=start_after_ms,
        stop_first=stop_first,
        drain_s=service.spec.endpoint.drain_s,
        job_iteration=service.job_iteration,
        image_digests=digests_for(service),
        image_platforms=required_platforms(service),
        pod_security=service.pod_security,
    )
    task.status.state = _initial_state(task)
    for port in service.loopback_ports:
        task.loopback_ports.add(port=port)
    if mode_of(service) == REPLICATED_JOB:
        task.environment[COMPLETION_INDEX] = str(slot - 1)
    if is_stateful(service):
        set_stateful_identity(task, service)
    if is_bare(service):
        task.name = service.spec.name
    return task


def new_tasks(service: Service, slots: Iterable[int]) -> Iterator[Task]:
    """Yield a task for each slot of a replicated service. They differ only in the slot number."""
    first: Task | None = None
    for slot in slots:
        if first is None:
            first = new_task(service, slot=slot)
        task = Task()
        task.CopyFrom(first)
        task.slot = slot
        yield task


def successor(task: Task, *, start_after_ms: int = 0) -> Task:
    """Return a replacement with the same spec and slot as `task`, even if the service has changed.

    Only a rollout moves a slot to another spec.
    """
    replacement = Task(
        spec=task.spec,
        service_id=task.service_id,
        service_name=task.service_name,
        slot=task.slot,
        node_id="" if task.slot else task.node_id,
        desired_state=TASK_STATE_RUNNING,
        spec_version=task.spec_version,
        ports=task.ports,
        start_after_ms=start_after_ms,
        drain_s=task.drain_s,
        job_iteration=task.job_iteration,
        environment=task.environment,
        name=task.name,
        hostname=task.hostname if task.name else "",  # others get theirs with their data
        image_digests=task.image_digests,
        image_platforms=task.image_platforms,
        pod_security=task.pod_security,
        resumes_on_node=bool(task.volumes) or task.resumes_on_node,  # the allocator confirms it
    )
    if is_held_for_data(task):
        replacement.start_after_ms, replacement.stop_first = task.start_after_ms, True
    replacement.status.state = _initial_state(replacement)
    for claim in task.loopback_ports:
        replacement.loopback_ports.add(port=claim.port)
    return near_data_of(replacement, task)


def near_data_of(task: Task, predecessor: Task) -> Task:
    """Return a new task, made to prefer the node on which its predecessor may have left data.

    Loopback ports count too, because their clients are on that node. A displaced slot stays so.
    """
    if not task.slot:
        return task
    task.displaced_from_node_id = predecessor.displaced_from_node_id
    keeps_ports = task.loopback_ports and predecessor.loopback_ports
    if has_node(predecessor) and (keeps_ports or keeps_data_on_node(predecessor)):
        task.preferred_node_ids[:] = [predecessor.node_id]
    elif predecessor.preferred_node_ids:
        task.preferred_node_ids[:] = predecessor.preferred_node_ids
    return task


def _initial_state(task: Task) -> TaskState.ValueType:
    """Return NEW if the task needs the allocator for networks, mounts or a pod's files."""
    needs_allocation = bool(task.spec.networks) or any(mount_sources(task.spec))
    return (
        TASK_STATE_NEW
        if needs_allocation or follows_kubernetes_rules(task.spec)
        else TASK_STATE_PENDING
    )


def can_create_tasks(service: Service) -> bool:
    """Return whether the service is neither removed nor stopped, and its ports are allocated."""
    return phase(service).wants_tasks and (not requests_ports(service) or is_allocated(service))


def is_current(service: Service, task: Task) -> bool:
    """Return whether `task` is equivalent to a new task of `service`.

    This compares specs and not versions, so after a rollback the tasks that were never updated are
    already up to date.
    """
    if task.spec_version != service.spec_version and not (
        task.spec == effective_task_spec(service) and runs_pinned_digests(service, task)
    ):
        return False
    if task.loopback_ports or service.loopback_ports:
        claimed = (claim.port for claim in task.loopback_ports)
        if _immutable_ports(claimed) != _immutable_ports(service.loopback_ports):
            return False
    if not task.ports and not service.ports:
        return True
    return _immutable_ports(task.ports) == _immutable_ports(service.ports)


def changes_tasks(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Return whether a new spec replaces the tasks of the old one, whatever their images are."""
    before, after = (
        _immutable_ports((*spec.endpoint.ports, *spec.endpoint.loopback_ports))
        for spec in (old, new)
    )
    return old.task != new.task or before != after


def _immutable_ports(ports: Iterable[PortConfig]) -> set[tuple[int, int, int, str]]:
    """Return the port settings that cannot change on a running container."""
    return {
        (port.protocol, port.target, port.published, port.address)
        if port.mode == PUBLISH_MODE_HOST
        else (port.protocol, port.target, 0, "")
        for port in ports
    }
