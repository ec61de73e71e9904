"""Gives up tasks whose node will not tell their end. The decision is in core/orchestrator/enforce.py."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from swarmpy.core.model.actions import Decision
from swarmpy.core.model.task import is_being_stopped
from swarmpy.core.orchestrator.enforce import orphans
from swarmpy.manager.controllers.base import ControlLoop
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class EnforceLoop(ControlLoop):
    """One key per node, also for one that is gone while tasks name it."""

    tables: ClassVar[tuple[str, ...]] = ("nodes", "tasks")

    def keys(self, view: View) -> Iterable[str]:
        named = {task.node_id: None for task in view.tasks if task.node_id}
        return {node.id: None for node in view.nodes} | named

    def touched(self, change: RowChange) -> Iterable[str]:
        return [change.id]

    def touched_by_tasks(self, service_id: str, changes: Sequence[RowChange]) -> Iterable[str]:
        tasks = (change.new for change in changes if change.new is not None)
        return [task.node_id for task in tasks if is_being_stopped(task) and task.node_id]

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        tasks = view.tasks.by("node_id", key)
        return orphans(key, view.nodes.find(key), tasks, now_ms)
