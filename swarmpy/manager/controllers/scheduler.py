"""Assigns pending tasks to nodes, or records why they are unschedulable."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import ClassVar

from swarmpy.core.model.actions import IN_ORDER, Decision
from swarmpy.core.model.task import is_ended, keeps_slot
from swarmpy.core.scheduler.cache import Ledger
from swarmpy.core.scheduler.pending_reason import begin_to_wait
from swarmpy.core.scheduler.place import is_pending
from swarmpy.ids import IdSource
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import ControlLoop
from swarmpy.manager.queries.selectors import around
from swarmpy.pb.objects_pb2 import Cluster, Service, Task
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange

PENDING = "pending"
"""The only key: tasks compete for the same resources, so all are scheduled together."""


class Scheduler(ControlLoop):
    """Runs when a task becomes pending, resources are freed, or a node changes.

    A task carries its own requirements, so only a service's labels are relevant: affinities select
    by them.
    """

    tables: ClassVar[tuple[str, ...]] = ("tasks", "nodes", "services", "clusters")

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._ledger: Ledger | None = None
        """None before the first decision and after a resync."""

    def keys(self, view: View) -> Iterable[str]:
        self._ledger = None
        return (PENDING,)

    def touched(self, change: RowChange) -> Iterable[str]:
        if self._ledger is not None:
            self._follow(self._ledger, change)
        old, new = change.old, change.new
        match change.table:
            case "nodes":
                matters = True
            case "services":
                matters = _is_selected_anew(old, new)
            case _:
                matters = _places_otherwise(old, new)
        return (PENDING,) if matters else ()

    def touched_by_tasks(self, service_id: str, changes: Sequence[RowChange]) -> Iterable[str]:
        if self._ledger is not None:
            for _, _, old, new in changes:
                self._ledger.follow_task(old, new)
        matters = any(
            _begins_to_wait(old, new) or _leaves_room(old, new) for _, _, old, new in changes
        )
        return (PENDING,) if matters else ()

    def _follow(self, ledger: Ledger, change: RowChange) -> None:
        old, new = change.old, change.new
        match change.table:
            case "nodes" if old is None:
                self._ledger = None
            case "nodes":
                ledger.follow_node(old, new)
            case "services" if _is_selected_anew(old, new):
                ledger.look_around()
            case "clusters" if _places_otherwise(old, new):
                ledger.look_around()

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        assert key == PENDING
        if self._ledger is None:
            self._ledger = Ledger(view.nodes, view.tasks, now_ms)
        if not self._ledger.waiting:
            return IN_ORDER
        decision = self._ledger.decide(lambda: around(view), now_ms)
        tasks_of = partial(view.tasks.by, "service_id")
        told = tuple(begin_to_wait(decision.actions, view.tasks.get, tasks_of))
        return replace(decision, actions=told + decision.actions) if told else decision


def _is_selected_anew(old: Service | None, new: Service | None) -> bool:
    """Return whether a service's labels changed, which can change what affinities select."""
    return old is not None and new is not None and old.spec.labels != new.spec.labels


def _places_otherwise(old: Cluster | None, new: Cluster | None) -> bool:
    return old is not None and new is not None and old.spec.strategy != new.spec.strategy


def _begins_to_wait(old: Task | None, new: Task | None) -> bool:
    return new is not None and is_pending(new) and (old is None or not is_pending(old))


def _leaves_room(old: Task | None, new: Task | None) -> bool:
    """Return whether a change may free resources that a task used or had reserved."""
    if old is None or not (old.node_id or old.nominated_node_id):
        return False
    return (
        new is None
        or is_ended(new) != is_ended(old)
        or keeps_slot(new) != keeps_slot(old)
        or new.nominated_node_id != old.nominated_node_id
    )
