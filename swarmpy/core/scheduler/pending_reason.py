"""Builds the pending reason of an unschedulable task, and the event that reports it.

The reason lists each unmet requirement with the number of nodes that fail it, and the closest
match. It is stored in every pending task, so it omits free capacity, which changes with every
placement. `swarmpy why` shows those numbers for each node.

A task that is bound to a node by its volumes can run nowhere else. Its reason suggests repairing
that node, or reattaching the volumes if the host has rejoined as a new node.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TypeAlias

from swarmpy.core.model.actions import Action, SetPendingReason
from swarmpy.core.model.events import Tell, of_task
from swarmpy.core.model.node import is_down
from swarmpy.core.scheduler.filters.base import Filter, Need
from swarmpy.core.scheduler.filters.node import Ready
from swarmpy.core.scheduler.filters.pipeline import FILTERS, asked
from swarmpy.core.scheduler.node_info import NodeTally
from swarmpy.pb.objects_pb2 import Task


def begin_to_wait(
    actions: Iterable[Action],
    get: Callable[[str], Task],
    tasks_of: Callable[[str], Iterable[Task]],
) -> Iterator[Tell]:
    """Yield an event for each service that had no task with a pending reason before these actions.

    `get` looks up a task by id, and `tasks_of` returns the tasks of a service id.
    """
    seen: set[str] = set()
    for action in actions:
        if not isinstance(action, SetPendingReason):
            continue
        task = get(action.task_id)
        if task.service_id in seen:
            continue
        seen.add(task.service_id)
        if not any(one.pending_reason for one in tasks_of(task.service_id)):
            yield of_task(task, "NoNode", action.reason, warning=True)


_READY = Ready()


def bound_reason(need: Need, task: Task, on: NodeTally | None) -> str:
    """Return one line with the node that holds the task's volumes and why it cannot run
    the task.
    """
    names = task.bound_by.split(", ")
    volumes = f"volume {names[0]} is" if len(names) == 1 else f"volumes {task.bound_by} are"
    commands = " and ".join(f"`swarmpy volume reattach {name} NODE`" for name in names)
    reattach = f"{commands} (`swarmpy volume ls` shows which nodes hold the data)"
    if on is None:
        return (
            f"{volumes} on node {task.node_id}, which is no longer in the swarm; join the "
            "host that has the data and stop its old containers; if this task stays pending, run "
            f"{reattach}"
        )
    where = f"{volumes} on node {on.name}"
    if not _READY.passes(need, on):
        waits = f"{where}, which {_READY.sentence(need, on)}; {_READY.help(need, on)}"
        may_have_left = is_down(on.node) and not on.node.status.engine_silence
        return (
            f"{waits}, or, if it rejoined as a new node, run {reattach}" if may_have_left else waits
        )
    lacking = [one.wish(need) for one in asked(FILTERS, need) if not one.passes(need, on)]
    return f"{where}, which cannot run the task; needs {', '.join(lacking) or 'a retry'}"


Miss: TypeAlias = tuple[NodeTally, Sequence[Filter]]
"""A node and the filters that it fails."""


def pending_reason(need: Need, nodes: Iterable[NodeTally]) -> str:
    """Return one line with the unmet requirements and a fix for the closest node."""
    misses = _misses(need, nodes)
    if not misses:
        return "the swarm has no nodes"
    missing = []
    for one in asked(FILTERS, need):
        count = sum(one in failed for _, failed in misses)
        if count:
            missing.append((-count, f"{one.wish(need)} (missing on {count} of {len(misses)})"))
    needs = ", ".join(text for _, text in sorted(missing))
    return f"no suitable node; needs {needs}; closest match is {_help(need, misses)}"


def nearest_miss(need: Need, nodes: Iterable[NodeTally]) -> str:
    """Return the node that fails the fewest filters with a fix, or "" if a node passes all."""
    misses = _misses(need, nodes)
    return _help(need, misses) if misses and all(failed for _, failed in misses) else ""


def _misses(need: Need, nodes: Iterable[NodeTally]) -> list[Miss]:
    filters = asked(FILTERS, need)
    return [(on, [one for one in filters if not one.passes(need, on)]) for on in nodes]


def _help(need: Need, misses: Iterable[Miss]) -> str:
    on, failed = min(misses, key=lambda miss: (len(miss[1]), miss[0].name, miss[0].id))
    return f"{on.name}: " + "; ".join(one.help(need, on) for one in failed)
