"""Orchestrator for jobs: services whose tasks run to completion.

A replicated job has `completions` slots and fills `parallelism` of them at a time. A global job
has one slot on every eligible node, including nodes that join later. A slot is complete when one
of its tasks has completed. Failed tasks are retried with backoff, as the restart policy allows.

model/job_status.py computes the run's status. A failed run stops its remaining tasks and starts no
more. A new version of the service is a new run, and the old run's tasks are removed.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, islice

from swarmpy.core.model.actions import (
    Action,
    CreateTask,
    Decision,
    RemoveService,
    SetDesiredState,
    SetJob,
    take,
)
from swarmpy.core.model.job_status import ends_at_ms, forgotten_at_ms, is_done, standing, told
from swarmpy.core.model.service import REPLICATED_JOB, is_of_this_version, mode_of, recorded
from swarmpy.core.model.slots import Slot, slots_of
from swarmpy.core.model.task import is_live, wants_to_run
from swarmpy.core.orchestrator.eviction import moves, next_leave_ms
from swarmpy.core.orchestrator.global_mode import fill, leaving
from swarmpy.core.orchestrator.reaper import remove
from swarmpy.core.orchestrator.stop_first import starts
from swarmpy.core.orchestrator.task_factory import may_make_tasks, new_task
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    JobStatus,
    Node,
    Service,
    Task,
)
from swarmpy.pb.types_pb2 import TASK_STATE_SHUTDOWN


def reconcile(
    service: Service,
    tasks: Iterable[Task],
    nodes: Mapping[str, Node],
    now_ms: int,
    *,
    may_start: bool = True,
) -> Decision:
    """Return the actions that advance the job. `tasks` are all its tasks, and `nodes` all nodes.

    The job does not start unless `may_start` is true.
    """
    rows = list(tasks)
    if service.removing:
        return take(remove(rows))
    of_this_run = [task for task in rows if is_of_this_version(service, task)]
    slots = slots_of(of_this_run)
    may_begin = may_start and may_make_tasks(service)
    status = standing(service, slots, now_ms, may_begin=may_begin)
    forgotten_ms = forgotten_at_ms(service)
    if forgotten_ms is not None and now_ms >= forgotten_ms:
        return Decision((RemoveService(service.id),))
    return take(
        chain(
            remove(task for task in rows if not is_of_this_version(service, task)),
            _record(service, status),
            _forward(service, status, slots, nodes, now_ms),
            starts(of_this_run, nodes, now_ms),
        ),
        look_again_ms=_first(
            forgotten_ms or ends_at_ms(service, status), next_leave_ms(slots, nodes, now_ms)
        ),
    )


def _first(*times_ms: int | None) -> int | None:
    return min((time_ms for time_ms in times_ms if time_ms is not None), default=None)


def _record(service: Service, status: JobStatus) -> Iterator[tuple[Action, ...]]:
    if status != recorded(service):
        event = told(service, status)
        yield (SetJob(service.id, status), *((event,) if event else ()))


def _forward(
    service: Service,
    status: JobStatus,
    slots: list[Slot],
    nodes: Mapping[str, Node],
    now_ms: int,
) -> Iterator[tuple[Action, ...]]:
    if status.state == JOB_STATE_FAILED:
        yield from _stop(slots)
        return
    yield from _leave(service, slots, nodes, now_ms)
    ends_once = bool(service.cron_job_id) or mode_of(service) == REPLICATED_JOB
    is_final = status.state == JOB_STATE_COMPLETE and ends_once
    if status.started_at_ms and not is_final and may_make_tasks(service):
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
        undone = {slot.node_id: slot for slot in slots if not is_done(slot)}
        done = {slot.node_id for slot in slots if is_done(slot)}
        left = {node_id: node for node_id, node in nodes.items() if node_id not in done}
        yield from fill(service, undone, left, now_ms)
        return
    job = service.spec.replicated_job
    busy = sum(_is_busy(slot) for slot in slots)
    room = max(0, (job.parallelism or job.completions) - busy)
    taken = {slot.number for slot in slots if slot.holders or is_done(slot)}
    free = (number for number in range(1, job.completions + 1) if number not in taken)
    for number in islice(free, room):
        yield (CreateTask(new_task(service, slot=number)),)


def _leave(
    service: Service, slots: list[Slot], nodes: Mapping[str, Node], now_ms: int
) -> Iterator[tuple[Action, ...]]:
    """Yield the steps that evict tasks from unsuitable nodes and remove those of dropped slots."""
    if mode_of(service) == REPLICATED_JOB:
        completions = service.spec.replicated_job.completions
        for slot in slots:
            if slot.number > completions and slot.is_live:
                yield from remove(slot.tasks)
        kept = (slot for slot in slots if slot.number <= completions)
        yield from moves(service, kept, nodes, now_ms)
        return
    for slot in slots:
        node = nodes.get(slot.node_id)
        if node is None:
            yield from remove(slot.tasks)
            continue
        for task in leaving(service, slot, node, now_ms):
            if is_live(task):
                yield (SetDesiredState(task.id, TASK_STATE_SHUTDOWN),)


def _is_busy(slot: Slot) -> bool:
    """Return whether the slot is running or will run, including a pending retry."""
    return not is_done(slot) and any(wants_to_run(task) for task in slot.holders)
