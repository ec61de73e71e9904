"""The controllers of routes: for warning events, and for the restrictions of earlier versions."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from swarmpy.core.model.actions import NO_ACTION, Decision
from swarmpy.core.model.events import route_event
from swarmpy.ids import IdSource
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.history.restrictions import has_restrictions, restriction_changes
from swarmpy.manager.queries.route_status import configuration_problems
from swarmpy.store.store import Store
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange

_RESTRICTED = (
    "an earlier version may answer, so its access restrictions apply; "
    "to lift them, deploy that version without them"
)


class RouteController(Controller):
    """One key per route."""

    tables: ClassVar[tuple[str, ...]] = (
        "routes", "services", "load_balancers", "secrets", "certificates", "clusters",
    )  # fmt: skip

    def keys(self, view: View) -> Iterable[str]:
        return [route.id for route in view.routes]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        view = self.store.view
        if change.table == "clusters":
            old, new = change.old, change.new
            return () if old and new and old.acme_dns == new.acme_dns else self.keys(view)
        if change.table not in {"services", "load_balancers"}:
            return self.keys(view)
        names = {row.spec.name for row in (change.old, change.new) if row is not None}
        return [route.id for name in sorted(names) for route in view.routes.by("backend", name)]

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        route = view.routes.find(key)
        if route is None:
            return NO_ACTION
        recorded = {event.message for event in view.events.by("object_id", route.id)}
        return Decision(
            tuple(
                route_event(route, "RouteInTrouble", problem, warning=True)
                for problem in configuration_problems(view, route, now_ms / 1000)
                if problem not in recorded
            )
        )


class RestrictionController(Controller):
    """One key per stack. It follows only those that have had a route with an access restriction."""

    tables: ClassVar[tuple[str, ...]] = ("stack_revisions", "routes", "revisions", "tasks")

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._followed: set[str] = set()

    def keys(self, view: View) -> Iterable[str]:
        self._followed.clear()
        return list(view.routes.distinct("stack_id"))

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        row = change.new or change.old
        if change.table == "revisions":
            return self.affected_keys_for_tasks(row.service_id, ())
        return [row.stack_id]

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        service = self.store.view.services.find(service_id) if self._followed else None
        return [service.stack_id] if service and service.stack_id in self._followed else []

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        self._followed.discard(key)
        if not view.routes.among("stack_id", [key]):
            return NO_ACTION
        if has_restrictions(view.stack_revisions.by("stack_id", key)):
            self._followed.add(key)
        changes = restriction_changes(Transaction(view), key)
        restricted = (view.routes.get(one.route_id) for one in changes if one.parts)
        events = (
            route_event(route, "RestrictionRestored", _RESTRICTED, warning=True)
            for route in restricted
            if not route.restricted_parts
        )
        return Decision((*changes, *events))
