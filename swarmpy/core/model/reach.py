"""Tells what runs from what may run: of a node that is down only what it said last is known."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from swarmpy.core.model.node import is_down
from swarmpy.core.model.task import counts_for_service
from swarmpy.pb.objects_pb2 import Node, Task


def is_up(task: Task, node: Node | None) -> bool:
    """Say whether a task serves, and the node that it is on is there to say so."""
    return counts_for_service(task) and not is_down(node)


def within_reach(tasks: Iterable[Task], nodes: Mapping[str, Node]) -> list[Task]:
    """Return those of these tasks that are on nodes that are up, by id.

    Where there is none, those on nodes that are down: they may run on, and nobody else does.
    """
    known = sorted((task for task in tasks if task.node_id in nodes), key=lambda task: task.id)
    return [task for task in known if not is_down(nodes[task.node_id])] or known
