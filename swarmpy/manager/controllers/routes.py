"""Records warning events for routes that cannot serve their traffic."""

from collections.abc import Iterable
from typing import ClassVar

from swarmpy.core.model.actions import NO_ACTION, Decision
from swarmpy.core.model.events import route_event
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.queries.route_status import configuration_problems
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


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
