"""Knows who takes over from a task that leaves its node, where its service may miss none.

    task     RUNNING ──────────────────────────────── SHUTDOWN
    relief        NEW ── placed elsewhere ── ready ───│

So does an update of such a service. A relief that no node takes, or that does not come up, says why
in its row; after the progress deadline of an update it is waited for no longer.
"""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.model.slots import Slot
from swarmpy.core.model.task import keeps_slot
from swarmpy.core.update.update import deadline_ms
from swarmpy.pb.objects_pb2 import Service, Task


def reliefs_of(slot: Slot, task: Task) -> list[Task]:
    """Return the tasks that were made to take over from one of the slot, the last of which may;
    none when that is yet to be made.
    """
    after = slot.tasks[slot.tasks.index(task) + 1 :]
    alike = [one for one in after if one.spec_version == task.spec_version]
    return alike if any(map(keeps_slot, alike)) else []


def limit_ms(service: Service, reliefs: Iterable[Task]) -> int:
    """Return until when these are waited for."""
    return min(relief.created_at_ms for relief in reliefs) + deadline_ms(service.spec.update)


def next_limit_ms(service: Service, slots: Iterable[Slot], now_ms: int) -> int | None:
    """Return when the next relief has been waited for long enough; None when there is none."""
    awaited = (reliefs_of(slot, slot.holders[0]) for slot in slots if len(slot.holders) > 1)
    limits = [limit_ms(service, reliefs) for reliefs in awaited if reliefs]
    return min((limit for limit in limits if limit > now_ms), default=None)
