"""Orchestrator for jobs: services whose tasks run to completion.

A replicated job has `completions` slots and fills `parallelism` of them at a time. A global job
has one slot on every eligible node, including nodes that join later. A slot is complete when one
of its tasks has completed. Failed tasks are retried with backoff, as the restart policy allows.

model/job_status.py computes the run's status. A failed run stops its remaining tasks and starts no
more. A new version of the service is a new run, and the old run's tasks are removed. If other
services wait for the job, a version that a rollback restores counts as completed and does not run.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, islice

from swarmpy.core.model.actions import (
    Action,
    CreateTask,
    Decision,
    RemoveService,
    SetDesiredState,
    SetJobStatus,
    batch_steps,
    earliest,
    removal_steps,
)
from swarmpy.core.model.job_status import (
    active_deadline_ms,
    compute_job_status,
    is_slot_complete,
    job_status_event,
    ttl_expiry_ms,
)
from swarmpy.core.model.service import (
    REPLICATED_JOB,
    is_current_version,
    is_skipped,
    mode_of,
    recorded_job_status,
)
from swarmpy.core.model.slots import Slot, slots_of
from swarmpy.core.model.task import is_live, should_run
from swarmpy.core.model.volumes import VolumeById, no_volume
from swarmpy.core.orchestrator.eviction import eviction_steps, next_taint_eviction_ms
from swarmpy.core.orchestrator.global_mode import fill_node_slots, tasks_to_stop
from swarmpy.core.orchestrator.node_wait import next_wait_end_ms
from swarmpy.core.orchestrator.stop_first import start_steps
from swarmpy.core.orchestrator.task_factory import can_create_tasks, new_task
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    JobStatus,
    Node,
    Service,
    Task,
)
from swarmpy.pb.types_pb2 import TASK_STATE_SHUTDOWN


def reconcile(  # noqa: PLR0913
    service: Service,
    tasks: Iterable[Task],
    nodes: Mapping[str, Node],
    now_ms: int,
    *,
    may_start: bool = True,
    find_volume: VolumeById = no_volume,
    node_wait_ms: int = 0,
) -> Decision:
    """Return the actions that advance the job. `tasks` are all its tasks, and `nodes` all nodes.

    The job does not start unless `may_start` is true.
    """
    all_tasks = list(tasks)
    if service.removing:
        return batch_steps(removal_steps(all_tasks))
    current_tasks = [task for task in all_tasks if is_current_version(service, task)]
    slots = slots_of(current_tasks)
    if is_skipped(service) and recorded_job_status(service).state != JOB_STATE_COMPLETE:
        return batch_steps((*removal_steps(all_tasks), (_skip(service, now_ms),)))
    may_begin = may_start and can_create_tasks(service)
    status = recorded_job_status(service)
    if not is_skipped(service):
        status = compute_job_status(service, slots, now_ms, may_start=may_begin)
    expiry_ms = ttl_expiry_ms(service)
    if expiry_ms is not None and now_ms >= expiry_ms:
        return Decision((RemoveService(service.id),))
    wait_end_ms = next_wait_end_ms(current_tasks, nodes, node_wait_ms, now_ms)
    # A recorded failure would let the next cron run start beside a task that cannot be stopped.
    is_failure_deferred = status.state == JOB_STATE_FAILED and wait_end_ms is not None
    return batch_steps(
        chain(
            removal_steps(task for task in all_tasks if not is_current_version(service, task)),
            () if is_failure_deferred else _record_status(service, status),
            ()
            if status.state == JOB_STATE_FAILED
            else _evict(service, slots, nodes, now_ms, find_volume, node_wait_ms=node_wait_ms),
            _advance(service, status, slots, nodes, now_ms),
            start_steps(current_tasks, nodes, now_ms),
        ),
        requeue_at_ms=earliest(
            expiry_ms or active_deadline_ms(service, status),
            next_taint_eviction_ms(slots, nodes, now_ms),
            wait_end_ms,
        ),
    )


def _skip(service: Service, now_ms: int) -> Action:
    status = JobStatus(
        state=JOB_STATE_COMPLETE,
        started_at_ms=now_ms,
        ended_at_ms=now_ms,
        spec_version=service.spec_version,
        iteration=service.job_iteration,
        completions=service.spec.replicated_job.completions,
    )
    return SetJobStatus(service.id, status)


def _record_status(service: Service, status: JobStatus) -> Iterator[tuple[Action, ...]]:
    if status != recorded_job_status(service):
        event = job_status_event(service, status)
        yield (SetJobStatus(service.id, status), *((event,) if event else ()))


def _advance(
    service: Service,
    status: JobStatus,
    slots: list[Slot],
    nodes: Mapping[str, Node],
    now_ms: int,
) -> Iterator[tuple[Action, ...]]:
    if status.state == JOB_STATE_FAILED:
        yield from _stop(slots)
        return
    ends_once = (
        bool(service.cron_job_id) or is_skipped(service) or mode_of(service) == REPLICATED_JOB
    )
    is_final = status.state == JOB_STATE_COMPLETE and ends_once
    if status.started_at_ms and not is_final and can_create_tasks(service):
        yield from _fill(service, slots, nodes, now_ms)


def _stop(slots: list[Slot]) -> Iterator[tuple[Action, ...]]:
    for slot in slots:
        for task in slot.holders:
            if is_live(task):
                yield (SetDesiredState(task.id, TASK_STATE_SHUTDOWN),)


def _fill(
    service: Service, slots: list[Slot], nodes: Mapping[str, Node], now_ms: int
) -> Iterator[tuple[Action, ...]]:
    if mode_of(service) != REPLICATED_JOB:
        incomplete = {slot.node_id: slot for slot in slots if not is_slot_complete(slot)}
        done = {slot.node_id for slot in slots if is_slot_complete(slot)}
        remaining = {node_id: node for node_id, node in nodes.items() if node_id not in done}
        yield from fill_node_slots(service, incomplete, remaining, now_ms)
        return
    job = service.spec.replicated_job
    busy = sum(_is_busy(slot) for slot in slots)
    capacity = max(0, (job.parallelism or job.completions) - busy)
    taken = {slot.number for slot in slots if slot.holders or is_slot_complete(slot)}
    free = (number for number in range(1, job.completions + 1) if number not in taken)
    for number in islice(free, capacity):
        yield (CreateTask(new_task(service, slot=number)),)


def _evict(
    service: Service,
    slots: list[Slot],
    nodes: Mapping[str, Node],
    now_ms: int,
    find_volume: VolumeById,
    *,
    node_wait_ms: int,
) -> Iterator[tuple[Action, ...]]:
    """Yield the steps that evict tasks from unsuitable nodes and remove those of dropped slots."""
    if mode_of(service) == REPLICATED_JOB:
        completions = service.spec.replicated_job.completions
        for slot in slots:
            if slot.number > completions and slot.is_live:
                yield from removal_steps(slot.tasks)
        kept = (slot for slot in slots if slot.number <= completions)
        yield from eviction_steps(
            service, kept, nodes, now_ms, find_volume, node_wait_ms=node_wait_ms
        )
        return
    for slot in slots:
        node = nodes.get(slot.node_id)
        if node is None:
            yield from removal_steps(slot.tasks)
            continue
        for task in tasks_to_stop(service, slot, node, now_ms):
            if is_live(task):
                yield (SetDesiredState(task.id, TASK_STATE_SHUTDOWN),)


def _is_busy(slot: Slot) -> bool:
    """Return whether the slot is running or will run, including a pending retry."""
    return not is_slot_complete(slot) and any(should_run(task) for task in slot.holders)
