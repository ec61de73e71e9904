"""Base classes for controllers that are keyed by service and watch its tasks and nodes."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar

from swarmpy.core.model.actions import IN_ORDER, Decision
from swarmpy.core.model.node import is_down, is_drained
from swarmpy.core.model.service import mode_of
from swarmpy.core.model.task import ends, is_placed, keeps_slot, serves_otherwise, slot_is_otherwise
from swarmpy.core.orchestrator.depends_on import is_news, unmet
from swarmpy.ids import IdSource
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import ControlLoop
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class ServiceLoop(ControlLoop):
    """Reconciles one service at a time, for the service modes in `modes`."""

    tables: ClassVar[tuple[str, ...]] = ("services", "tasks", "nodes")
    modes: ClassVar[frozenset[str]]

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self.mine: dict[str, None] = {}
        """Ids of the services with these modes, as an ordered set."""

    @abstractmethod
    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        """Return the actions that reconcile a service. Pure."""

    def keys(self, view: View) -> Iterable[str]:
        self.mine = {row.id: None for row in view.services if mode_of(row) in self.modes}
        return self.mine

    def touched(self, change: RowChange) -> Iterable[str]:
        match change.table:
            case "services":
                if change.new is None:
                    self.mine.pop(change.id, None)
                elif mode_of(change.new) in self.modes:
                    self.mine[change.id] = None
                return (change.id,)
            case "nodes":
                on_it = self.store.view.tasks.by("node_id", change.id)
                return [task.service_id for task in on_it]
            case _:
                raise AssertionError(change.table)

    def touched_by_tasks(self, service_id: str, changes: Sequence[RowChange]) -> Iterable[str]:
        return (service_id,) if service_id in self.mine and self.concerned(changes) else ()

    @abstractmethod
    def concerned(self, changes: Sequence[RowChange]) -> bool:
        """Return whether these changes to a service's tasks could change the decision."""

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        service = view.services.find(key)
        if service is None or mode_of(service) not in self.modes:
            return IN_ORDER
        return self.decide_for(view, service, now_ms)


class StartingLoop(ServiceLoop):
    """Creates a service's first tasks, so it also runs when a dependency becomes ready."""

    def touched(self, change: RowChange) -> Iterable[str]:
        touched = super().touched(change)
        if change.table == "services":
            return (*touched, *self._waiting_for((change.new or change.old).spec.name))
        if is_down(change.old) and change.new is not None and not is_down(change.new):
            on_it = self.store.view.tasks.by("node_id", change.id)
            names = {task.service_name for task in on_it}
            return (*touched, *(one for name in names for one in self._waiting_for(name)))
        return touched

    def touched_by_tasks(self, service_id: str, changes: Sequence[RowChange]) -> Iterable[str]:
        touched = super().touched_by_tasks(service_id, changes)
        waiting = self._waiting_for((changes[0].new or changes[0].old).service_name)
        if waiting and any(is_news(old, new) for _, _, old, new in changes):
            return (*touched, *waiting)
        return touched

    def may_start(self, view: View, service: Service, tasks: list[Task]) -> bool:
        """Return whether the service has already started, or all of its dependencies are ready."""

        def find(name: str) -> Service | None:
            return next(iter(view.services.by("name", name)), None)

        return bool(tasks) or not unmet(
            service, find, lambda other: tasks_of(view, other), view.nodes.find
        )

    def _waiting_for(self, name: str) -> Iterable[str]:
        return [service.id for service in self.store.view.services.by("depends_on", name)]


class FillingLoop(StartingLoop):
    """Keeps slots filled. It runs when a slot is taken or released, or a task is to be evicted.

    Evictions wait for the service's disruption budget, so while one is pending the controller also
    runs when any task starts or stops serving. The same applies to stateful services, whose tasks
    start and stop in order.
    """

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._drained: set[str] = set()
        self._evicted: set[str] = set()
        """Evicted tasks that still occupy their slot."""

    def keys(self, view: View) -> Iterable[str]:
        self._drained = {node.id for node in view.nodes if is_drained(node)}
        self._evicted = {task.id for task in view.tasks if _is_evicted(task)}
        return super().keys(view)

    def touched(self, change: RowChange) -> Iterable[str]:
        if change.table == "nodes":
            self._drained.discard(change.id)
            if change.new is not None and is_drained(change.new):
                self._drained.add(change.id)
        return super().touched(change)

    def concerned(self, changes: Sequence[RowChange]) -> bool:
        evicted = {new.id for _, _, _, new in changes if new is not None and _is_evicted(new)}
        self._evicted.difference_update(change.id for change in changes)
        self._evicted |= evicted
        return bool(evicted) or any(self._matters(old, new) for _, _, old, new in changes)

    def _matters(self, old: Task | None, new: Task | None) -> bool:
        if slot_is_otherwise(old, new):
            return True
        if _is_of_a_row(old, new) and (serves_otherwise(old, new) or ends(old, new)):
            return True
        if old is not None and new is not None and is_placed(old, new):
            return self._may_leave(old, new)
        return bool(self._drained or self._evicted) and serves_otherwise(old, new)

    def _may_leave(self, old: Task, new: Task) -> bool:
        """Return whether a task's newly assigned node may have become unsuitable.

        The scheduler has seen only the node changes from before the task became pending.
        """
        node = self.store.view.nodes.find(new.node_id)
        return node is None or node.version > old.version or bool(node.spec.taints)


def _is_of_a_row(old: Task | None, new: Task | None) -> bool:
    """Return whether this is a stateful task, which other tasks of its service may wait for."""
    task = new or old
    return task is not None and bool(task.name)


def _is_evicted(task: Task) -> bool:
    return task.HasField("eviction") and keeps_slot(task)


def tasks_of(view: View, service: Service) -> list[Task]:
    return view.tasks.by("service_id", service.id)


def nodes_of(view: View, tasks: Iterable[Task]) -> Mapping[str, Node]:
    """Return the nodes of these tasks by id, omitting deleted nodes."""
    ids = {task.node_id for task in tasks}
    return {node.id: node for node_id in ids if (node := view.nodes.find(node_id)) is not None}
