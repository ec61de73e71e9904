"""Assigns pending tasks to nodes, or records why they are unschedulable."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import ClassVar

from swarmpy.core.model.actions import NO_ACTION, Decision
from swarmpy.core.model.task import awaits_restart, is_terminated, occupies_slot
from swarmpy.core.scheduler.cache import SchedulerCache
from swarmpy.core.scheduler.pending_reason import unschedulable_events
from swarmpy.core.scheduler.place import is_pending
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.queries.selectors import scheduling_context
from swarmpy.pb.objects_pb2 import Cluster, Service, Task
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange

PENDING = "pending"
"""The only key: tasks compete for the same resources, so all are scheduled together."""


class Scheduler(Controller):
    """Runs when a task becomes pending, resources are freed, or a node changes.

    A task carries its own requirements, so only a service's labels are relevant: affinities select
    by them.
    """

    tables: ClassVar[tuple[str, ...]] = ("tasks", "nodes", "services", "clusters")

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._cache: SchedulerCache | None = None
        """None before the first decision and after a resync."""

    def keys(self, view: View) -> Iterable[str]:
        self._cache = None
        return (PENDING,)

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if self._cache is not None:
            self._update_cache(self._cache, change)
        old, new = change.old, change.new
        match change.table:
            case "nodes":
                is_relevant = True
            case "services":
                is_relevant = _labels_changed(old, new)
            case _:
                is_relevant = _strategy_changed(old, new)
        return (PENDING,) if is_relevant else ()

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        if self._cache is not None:
            for _, _, old, new in changes:
                self._cache.apply_task_change(old, new)
        is_relevant = any(
            _became_pending(old, new) or _frees_resources(old, new) for _, _, old, new in changes
        )
        return (PENDING,) if is_relevant else ()

    def _update_cache(self, cache: SchedulerCache, change: RowChange) -> None:
        old, new = change.old, change.new
        match change.table:
            case "nodes" if old is None:
                self._cache = cache if cache.add_node(new) else None
            case "nodes":
                cache.apply_node_change(old, new)
            case "services" if _labels_changed(old, new):
                cache.invalidate_context()
            case "clusters" if _strategy_changed(old, new):
                cache.invalidate_context()

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        assert key == PENDING
        if self._cache is None:
            self._cache = SchedulerCache(view.nodes, view.tasks, now_ms)
        if not self._cache.has_pending_tasks:
            return NO_ACTION
        decision = self._cache.decide(lambda: scheduling_context(view), now_ms)
        tasks_of = partial(view.tasks.by, "service_id")
        events = tuple(unschedulable_events(decision.actions, view.tasks.get, tasks_of))
        return replace(decision, actions=events + decision.actions) if events else decision


def _labels_changed(old: Service | None, new: Service | None) -> bool:
    """Return whether a service's labels or name changed, by which affinities select it."""
    if old is None or new is None:
        return False
    return old.spec.labels != new.spec.labels or old.spec.name != new.spec.name


def _strategy_changed(old: Cluster | None, new: Cluster | None) -> bool:
    return old is not None and new is not None and old.spec.strategy != new.spec.strategy


def _became_pending(old: Task | None, new: Task | None) -> bool:
    """Return whether a task is newly pending, or pending with other requirements."""
    if new is None or not is_pending(new):
        return False
    if old is None or not is_pending(old) or old.needs_policies != new.needs_policies:
        return True
    return old.image_platforms != new.image_platforms or old.needs_snapshots != new.needs_snapshots


def _frees_resources(old: Task | None, new: Task | None) -> bool:
    """Return whether a change may free resources that a task used or had reserved."""
    if old is None or not (old.node_id or old.nominated_node_id):
        return False
    return (
        new is None
        or is_terminated(new) != is_terminated(old)
        or occupies_slot(new) != occupies_slot(old)
        or awaits_restart(new) != awaits_restart(old)
        or new.nominated_node_id != old.nominated_node_id
    )
