"""Describes the problems that keep a route's requests from reaching its services."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import TypeAlias

from swarmpy.core.routes.entry import weighted_backends
from swarmpy.core.routes.matcher import ranked_routes
from swarmpy.pb.http_pb2 import HttpMatch
from swarmpy.pb.objects_pb2 import LoadBalancer, Route, Service
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST

PortLookup: TypeAlias = Callable[[str], Collection[int | str] | None]
"""Returns the routable ports of a service or load balancer, by number and by name, or None if it
does not exist.
"""


def routable_ports(target: Service | LoadBalancer) -> Collection[int | str]:
    """Return the ports that routes can use."""
    if isinstance(target, LoadBalancer):
        return {known for port in target.spec.ports for known in (port.port, port.name)}
    return {
        known
        for port in target.spec.endpoint.ports
        if port.mode != PUBLISH_MODE_HOST
        for known in (port.target, port.name)
    }


def match_keys(route: Route) -> set[str]:
    """Return a route's host and path pairs. Only a route that shares one can shadow it."""
    return {
        host.lower() + match.path
        for match in route.spec.matches or [HttpMatch()]
        for host in match.hosts or [""]
    }


def route_problems(route: Route, rivals: Iterable[Route], ports: PortLookup) -> list[str]:
    """Return a message for each problem of a route.

    `rivals` are the routes that share one of its `match_keys`, including the route itself.
    """
    return [*_missing_backends(route, ports), *_shadowed_matches(route, rivals)]


def _missing_backends(route: Route, ports: PortLookup) -> Iterator[str]:
    redirects = any(one.HasField("redirect") for one in route.spec.filters)
    if not weighted_backends(route.spec.backends) and not redirects:
        yield "has no backend service: every response is 503"
    for backend in route.spec.backends:
        available = ports(backend.service)
        port = backend.port or backend.port_name
        if available is None:
            yield f"points to {backend.service}, which does not exist"
        elif port not in available:
            yield (
                f"points to port {port} of {backend.service}, which is not open to routes: "
                f"add the port to the service, with mode routed to keep it unpublished"
            )


def _shadowed_matches(route: Route, routes: Iterable[Route]) -> Iterator[str]:
    """Yield a message for each match that another route shadows."""
    first: dict[tuple[str, bytes], Route] = {}
    for one, matches in ranked_routes(routes):
        for match in matches:
            for host in match.hosts or [""]:
                name = host.lower()
                winner = first.setdefault((name, _without_hosts(match)), one)
                if one.id == route.id and winner.id != route.id:
                    where = (name or "any host") + match.path
                    yield f"is shadowed by route {winner.spec.name} for {where}"


def _without_hosts(match: HttpMatch) -> bytes:
    rest = HttpMatch()
    rest.CopyFrom(match)
    rest.ClearField("hosts")
    return rest.SerializeToString(deterministic=True)
