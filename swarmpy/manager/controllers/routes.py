"""Records warning events for routes that cannot serve their traffic."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from swarmpy.core.model.actions import IN_ORDER, Decision
from swarmpy.core.model.events import of_route
from swarmpy.manager.controllers.base import ControlLoop
from swarmpy.manager.queries.route_status import troubles_of
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class RouteLoop(ControlLoop):
    """One key per route."""

    tables: ClassVar[tuple[str, ...]] = (
        "routes", "services", "load_balancers", "secrets", "certificates",
    )  # fmt: skip

    def keys(self, view: View) -> Iterable[str]:
        return [route.id for route in view.routes]

    def touched(self, change: RowChange) -> Iterable[str]:
        view = self.store.view
        if change.table not in {"services", "load_balancers"}:
            return self.keys(view)
        names = {row.spec.name for row in (change.old, change.new) if row is not None}
        return [
            route.id
            for route in view.routes
            if any(backend.service in names for backend in route.spec.backends)
        ]

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        route = view.routes.find(key)
        if route is None:
            return IN_ORDER
        told = {event.message for event in view.events.by("object_id", route.id)}
        return Decision(
            tuple(
                of_route(route, "RouteInTrouble", trouble, warning=True)
                for trouble in troubles_of(view, route, now_ms / 1000)
                if trouble not in told
            )
        )
