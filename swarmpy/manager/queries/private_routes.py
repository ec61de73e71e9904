"""Finds the routes that 0.7 made of a Traefik router, and that a deployment now leaves out."""

from collections.abc import Iterable, Iterator

from swarmpy.core.findings.catalogue.traffic import PRIVATE_ROUTE_CLOSED, PRIVATE_ROUTE_SERVED
from swarmpy.core.routes.other_proxies.private_routers import PrivateRouter, private_routers
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Route
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec
from swarmpy.store.view import View


def private_route_problems(view: View, route: Route) -> Iterator[Finding]:
    """Yield a finding if a route serves the requests of a router that may be private."""
    backends = (view.services.by("name", one.service) for one in route.spec.backends)
    services = [row.spec for rows in backends for row in rows]
    if route.retiring or _router_of(route, services, StackSpec()) is None:
        return
    revisions = view.stack_revisions.by("stack_id", route.stack_id)
    newest = max(revisions, key=lambda row: row.number, default=None)
    if newest is not None and (router := _router_of(route, services, newest.spec)):
        yield PRIVATE_ROUTE_SERVED(route.spec.name, reason_text=router.reason)


def closed_routes(view: View, spec: StackSpec, stack_id: str) -> Iterator[Finding]:
    """Yield a risk for each such route that a deployment removes, although its labels stay."""
    kept = {route.name for route in spec.routes}
    for route in view.routes.by("stack_id", stack_id):
        if route.spec.name in kept or not any(private_route_problems(view, route)):
            continue
        if router := _router_of(route, spec.services, spec):
            yield PRIVATE_ROUTE_CLOSED(route.spec.name, reason_text=router.reason)


def _router_of(
    route: Route, services: Iterable[ServiceSpec], stack: StackSpec
) -> PrivateRouter | None:
    for service in services:
        maps = (*(one.labels for one in service.task.containers), service.labels)
        labels = {key.lower(): value for one in maps for key, value in one.items()}
        for router in private_routers(labels, stack.entry_points):
            if route.spec.name == f"{service.name.partition('_')[0]}_{router.name}":
                return router
    return None
