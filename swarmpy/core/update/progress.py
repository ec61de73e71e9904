"""Derives the progress of an update, slot by slot, from the tasks alone.

OUTDATED     the slot is occupied only by tasks of an older spec
IN_PROGRESS  the new task is not running and ready yet, or not for long enough
DONE         the new task stayed ready for the monitor period, or completed where that is allowed
FAILED       a new task terminated before that, missed the progress deadline, or is a pod in a
             crash loop

Failures from before the update was resumed are ignored, and their slots are OUTDATED again.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum

from swarmpy.core.model.pod import crash_loop
from swarmpy.core.model.slots import Slot, held_slots
from swarmpy.core.model.task import (
    has_completed,
    has_failed,
    is_ended,
    is_ready,
    is_running,
    ran_ms,
    readiness_since_ms,
    since_ms,
)
from swarmpy.core.orchestrator.restart import may_end
from swarmpy.core.orchestrator.stop_first import waits_until_told
from swarmpy.core.orchestrator.task_factory import is_current
from swarmpy.pb.objects_pb2 import Node, Service, Task


class Stage(StrEnum):
    """The stage of one slot in an update."""

    TO_DO = "outdated"
    UNDER_WAY = "in progress"
    DONE = "done"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class SlotProgress:
    """The progress of one slot."""

    slot: Slot
    stage: Stage
    leaving: tuple[Task, ...] = ()
    """The tasks that occupy the slot besides the newest up-to-date one."""
    taken_over: bool = False
    """Whether the newest task is stable, possibly after a retry, so that the others can stop."""
    proven_ms: int = 0
    """When the new task's monitor period ended or will end, or 0 if unknown."""
    next_ms: int | None = None
    """When the stage will change through time alone."""


@dataclass(frozen=True, slots=True)
class Progress:
    """The progress of all occupied slots of a service."""

    slots: tuple[SlotProgress, ...]

    def at(self, stage: Stage) -> list[Slot]:
        return [entry.slot for entry in self.slots if entry.stage == stage]

    @property
    def proven_ms(self) -> int:
        """The latest end of a running new task's monitor period, or 0 if there is none."""
        return max((entry.proven_ms for entry in self.slots), default=0)

    @property
    def next_ms(self) -> int | None:
        return min((e.next_ms for e in self.slots if e.next_ms is not None), default=None)


@dataclass(frozen=True, slots=True)
class Yardstick:
    """The criteria that progress is measured against."""

    service: Service
    monitor_ms: int
    deadline_ms: int
    """How long a new task may take to become ready. An unschedulable task fails by this."""
    started_ms: int
    """When the update started or was resumed."""
    forgiven_ms: int
    """Failures of tasks created before this time are ignored."""
    now_ms: int
    nodes: Mapping[str, Node]
    """Must include the nodes of the tasks."""


def progress_of(tasks: Iterable[Task], yardstick: Yardstick) -> Progress:
    """Return the progress of each occupied slot. `tasks` are all tasks of the service."""
    return Progress(tuple(_progress(slot, yardstick) for slot in held_slots(tasks).values()))


def _progress(slot: Slot, by: Yardstick) -> SlotProgress:
    current = [
        task for task in slot.holders if is_current(by.service, task) and not _is_forgiven(by, task)
    ]
    if not current:
        return SlotProgress(slot, Stage.TO_DO)
    newest = current[-1]
    leaving = tuple(holder for holder in slot.holders if holder is not newest)
    progress = _by_newest(SlotProgress(slot, Stage.UNDER_WAY, leaving), newest, by)
    if any(_failed_early(by, task) for task in slot.tasks):
        return replace(progress, stage=Stage.FAILED)
    return progress


def _by_newest(progress: SlotProgress, task: Task, by: Yardstick) -> SlotProgress:
    """Return the slot's progress based only on its newest task."""
    if is_ready(task):
        proven_ms = readiness_since_ms(task) + by.monitor_ms
        if proven_ms > by.now_ms:
            return replace(progress, proven_ms=proven_ms, next_ms=proven_ms)
        return replace(progress, stage=Stage.DONE, taken_over=True, proven_ms=proven_ms)
    if is_ended(task):
        return replace(progress, stage=Stage.DONE, taken_over=not _failed_early(by, task))
    if waits_until_told(task):
        return progress
    begun_ms = max(task.created_at_ms, task.start_after_ms, by.started_ms)
    if is_running(task):
        begun_ms = max(begun_ms, _last_ready_ms(task), _back_since_ms(by.nodes.get(task.node_id)))
    limit_ms = begun_ms + by.deadline_ms
    if limit_ms <= by.now_ms or crash_loop(task.status.containers):
        return replace(progress, stage=Stage.FAILED)
    return replace(progress, next_ms=limit_ms)


def _last_ready_ms(task: Task) -> int:
    """Return when an unready task was last ready, or 0 if it never was."""
    lost_ms = readiness_since_ms(task)
    return lost_ms if lost_ms > since_ms(task) else 0


def _back_since_ms(node: Node | None) -> int:
    """Return when the node came up. Readiness could not be observed while it was down."""
    return 0 if node is None else node.status.since_ms


def _is_forgiven(by: Yardstick, task: Task) -> bool:
    return task.created_at_ms < by.forgiven_ms and _did_not_stay_up(by, task)


def _failed_early(by: Yardstick, task: Task) -> bool:
    return task.created_at_ms >= by.forgiven_ms and _did_not_stay_up(by, task)


def _did_not_stay_up(by: Yardstick, task: Task) -> bool:
    """Return whether a task of this update terminated before the end of its monitor period."""
    if task.spec_version != by.service.spec_version or not is_current(by.service, task):
        return False
    ended = has_failed(task) or (has_completed(task) and not may_end(by.service, task))
    return ended and (not task.status.started_at_ms or ran_ms(task) < by.monitor_ms)
