"""Groups a service's tasks by slot: the position that one task at a time fills.

A replicated service has slots 1, 2, 3 and so on; a global service has one slot per node. Tasks
that replace each other share a slot. During a restart or an update a slot may hold two tasks, so
the size of a service is always counted in slots and never in tasks.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

from swarmpy.core.model.task import is_live, is_ready, occupies_slot
from swarmpy.pb.objects_pb2 import Task

type SlotKey = tuple[int, str]
"""(number, "") or (0, node id)."""


class SlotId(NamedTuple):
    """Identifies a slot among those of one node."""

    service_id: str
    number: int


@dataclass(frozen=True, slots=True)
class Slot:
    """All tasks of one slot, oldest first. There is at least one."""

    key: SlotKey
    tasks: tuple[Task, ...]
    holders: tuple[Task, ...]
    """The tasks that occupy the slot, oldest first. Empty if the slot is free."""

    @property
    def number(self) -> int:
        return self.key[0]

    @property
    def node_id(self) -> str:
        """The node of a global slot, or "" for a numbered slot."""
        return self.key[1]

    @property
    def is_available(self) -> bool:
        """Whether a task that occupies the slot is ready."""
        return any(is_ready(task) for task in self.holders)

    @property
    def is_live(self) -> bool:
        return any(is_live(task) for task in self.holders)


def slot_key(task: Task) -> SlotKey:
    return (task.slot, "" if task.slot else task.node_id)


def slot_id(task: Task) -> SlotId:
    return SlotId(task.service_id, task.slot)


def slots_of(tasks: Iterable[Task]) -> list[Slot]:
    """Return the slots of one service's tasks, sorted by key."""
    groups: dict[SlotKey, list[Task]] = {}
    for task in sorted(tasks, key=oldest_first):
        groups.setdefault(slot_key(task), []).append(task)
    return [
        Slot(key, tuple(groups[key]), tuple(filter(occupies_slot, groups[key])))
        for key in sorted(groups)
    ]


def occupied_slots(tasks: Iterable[Task]) -> dict[SlotKey, Slot]:
    """Return only the occupied slots."""
    return {slot.key: slot for slot in slots_of(tasks) if slot.holders}


def oldest_first(task: Task) -> tuple[int, int, int, str]:
    """Sort key by Raft log order, since clocks differ between leaders and can be set back."""
    return (task.sequence, task.created_at_ms, task.start_after_ms, task.id)
