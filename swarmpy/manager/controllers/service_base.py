"""Base classes for controllers that are keyed by service and watch its tasks and nodes."""

from abc import abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar

from swarmpy.core.model.actions import NO_ACTION, Decision
from swarmpy.core.model.node import is_down, is_drained
from swarmpy.core.model.service import has_orphaned_pods, is_held, mode_of
from swarmpy.core.model.task import (
    just_assigned,
    just_terminated,
    occupies_slot,
    readiness_changed,
    slot_occupancy_changed,
)
from swarmpy.core.model.volumes import follows_tasks
from swarmpy.core.orchestrator.standalone import reconcile_orphaned
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.storage.users import services_mounting
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class ServiceController(Controller):
    """Reconciles one service at a time, for the service modes in `modes`."""

    tables: ClassVar[tuple[str, ...]] = ("services", "tasks", "nodes", "volumes")
    modes: ClassVar[frozenset[str]]

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self.service_ids: dict[str, None] = {}
        """Ids of the services with these modes, as an ordered set."""

    @abstractmethod
    def decide_for(self, view: View, service: Service, now_ms: int) -> Decision:
        """Return the actions that reconcile a service. Pure."""

    def keys(self, view: View) -> Iterable[str]:
        self.service_ids = {row.id: None for row in view.services if mode_of(row) in self.modes}
        return self.service_ids

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        match change.table:
            case "services":
                if change.new is not None and mode_of(change.new) in self.modes:
                    self.service_ids[change.id] = None
                elif change.id in self.service_ids:
                    del self.service_ids[change.id]
                else:
                    return ()
                return (change.id,)
            case "nodes":
                if not self.service_ids:
                    return ()
                view = self.store.view
                ids = [task.service_id for task in view.tasks.by("node_id", change.id)]
                volumes = filter(follows_tasks, view.volumes.by("node_id", change.id))
                ids += (row.id for volume in volumes for row in services_mounting(view, volume))
                return [key for key in ids if key in self.service_ids]
            case "volumes":
                users = services_mounting(self.store.view, change.new or change.old)
                return [service.id for service in users if service.id in self.service_ids]
            case _:
                raise AssertionError(change.table)

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        return (
            (service_id,) if service_id in self.service_ids and self.is_affected_by(changes) else ()
        )

    @abstractmethod
    def is_affected_by(self, changes: Sequence[RowChange]) -> bool:
        """Return whether these changes to a service's tasks could change the decision."""

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        service = view.services.find(key)
        if service is None or mode_of(service) not in self.modes or is_held(service):
            return NO_ACTION
        return self.decide_for(view, service, now_ms)


class SlotController(ServiceController):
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
        service_ids = super().keys(view)
        tasks = (task for key in self.service_ids for task in view.tasks.by("service_id", key))
        self._evicted = {task.id for task in tasks if _is_evicted(task)}
        return service_ids

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table == "nodes":
            self._drained.discard(change.id)
            if change.new is not None and is_drained(change.new):
                self._drained.add(change.id)
            if change.old is None and any(map(is_down, self.store.view.nodes)):
                return self.service_ids  # their tasks may have been waiting for the only node
        return super().affected_keys(change)

    def is_affected_by(self, changes: Sequence[RowChange]) -> bool:
        evicted = {new.id for _, _, _, new in changes if new is not None and _is_evicted(new)}
        if self._evicted:
            self._evicted.difference_update(change.id for change in changes)
        self._evicted |= evicted
        return bool(evicted) or any(self._is_relevant(old, new) for _, _, old, new in changes)

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        service = view.services.find(key)
        if service is None or not has_orphaned_pods(service) or service.removing:
            return super().decide(view, key, now_ms)
        tasks = tasks_of(view, service)
        return reconcile_orphaned(service, tasks, nodes_of(view, tasks), now_ms)

    def _is_relevant(self, old: Task | None, new: Task | None) -> bool:
        if slot_occupancy_changed(old, new):
            return True
        if _is_stateful(old, new) and (readiness_changed(old, new) or just_terminated(old, new)):
            return True
        if old is not None and new is not None and just_assigned(old, new):
            return self._may_need_eviction(old, new)
        return bool(self._drained or self._evicted) and readiness_changed(old, new)

    def _may_need_eviction(self, old: Task, new: Task) -> bool:
        """Return whether a task's newly assigned node may have become unsuitable.

        The scheduler has seen only the node changes from before the task became pending.
        """
        node = self.store.view.nodes.find(new.node_id)
        return node is None or node.version > old.version or bool(node.spec.taints)


def _is_stateful(old: Task | None, new: Task | None) -> bool:
    """Return whether this is a stateful task, which other tasks of its service may wait for."""
    task = new or old
    return task is not None and bool(task.name)


def _is_evicted(task: Task) -> bool:
    return task.HasField("eviction") and occupies_slot(task)


def tasks_of(view: View, service: Service) -> list[Task]:
    return view.tasks.by("service_id", service.id)


def nodes_of(view: View, tasks: Iterable[Task]) -> Mapping[str, Node]:
    """Return the nodes of these tasks by id, omitting deleted nodes."""
    ids = {task.node_id for task in tasks}
    return {node.id: node for node_id in ids if (node := view.nodes.find(node_id)) is not None}
