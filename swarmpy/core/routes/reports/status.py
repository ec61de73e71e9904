"""Describes the problems that keep a route's requests from reaching its services."""

from collections.abc import Callable, Iterable, Iterator, Sequence

from swarmpy.core.model.service import desired_replicas, is_job, is_job_finished, phase
from swarmpy.core.model.task import occupies_slot
from swarmpy.core.network.balancer import balancer_problem, receives_traffic, target_of, weight_of
from swarmpy.core.routes.auth_address import auth_backends
from swarmpy.core.routes.entry import weighted_backends
from swarmpy.core.routes.hosts.host_claims import path_claim
from swarmpy.core.routes.match_sets import covers
from swarmpy.core.routes.matcher import ranked_routes
from swarmpy.pb.http_pb2 import HttpMatch, RouteBackend
from swarmpy.pb.objects_pb2 import LoadBalancer, Route, Service, Task
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, PUBLISH_MODE_HOST

type TargetLookup = Callable[[str], Service | LoadBalancer | None]
"""Returns what the name of a backend refers to."""


def match_keys(route: Route) -> set[str]:
    """Return a route's host and path pairs. Only a route that shares one can shadow it."""
    return {
        path_claim(host, match)
        for match in route.spec.matches or [HttpMatch()]
        for host in match.hosts or [""]
    }


def route_problems(route: Route, rivals: Iterable[Route], find: TargetLookup) -> list[str]:
    """Return a message for each problem that follows from the specs.

    `rivals` are the routes that share one of its `match_keys`, including the route itself.
    """
    unusable = () if route.retiring else _unusable_backends(route, find)
    shadowed = (
        f"is shadowed by route {winner.spec.name} for {where}"
        for loser, winner, where in shadowed_matches(rivals)
        if loser.id == route.id and not (loser.retiring and winner.stack_id == loser.stack_id)
    )
    return [*unusable, *shadowed]


def endpoint_problems(
    route: Route, find: TargetLookup, selected: Callable[[LoadBalancer], Sequence[Task] | None]
) -> Iterator[str]:
    """Yield a message if usable backends have no tasks for the route, and will not get any.

    Tasks that are starting or failing are a problem of their service, and are not reported here.
    `selected` returns a load balancer's tasks, or None if Endpoints give it backends.
    """
    idle, backends = [], weighted_backends(route.spec.backends)
    for backend, _ in backends:
        target = find(backend.service)
        if target is None or _backend_problem(backend, target):
            continue
        tasks = selected(target) if isinstance(target, LoadBalancer) else ()
        if tasks is None:
            continue
        if reason := _idle_reason(target, tasks):
            idle.append(f"points to {backend.service}, {reason}")
        elif isinstance(target, LoadBalancer) and _lacks_target_port(backend, target, tasks):
            yield (
                f"points to port {_port_of(backend)} of {backend.service}, whose tasks do not "
                "declare its target port: add that port to their service, with mode routed"
            )
    if len(idle) == len(backends) and not _redirects(route):  # else the others take their share
        yield from idle


def _redirects(route: Route) -> bool:
    return any(one.HasField("redirect") for one in route.spec.filters)


def _port_of(backend: RouteBackend) -> int | str:
    return backend.port or backend.port_name


def _unusable_backends(route: Route, find: TargetLookup) -> Iterator[str]:
    if not weighted_backends(route.spec.backends) and not _redirects(route):
        yield "has no backend service: every response is 503"
    for subject, backends in (
        ("", route.spec.backends),
        ("forward_auth ", auth_backends(route.spec)),
    ):
        for backend in backends:
            target = find(backend.service)
            if target is None:
                yield f"{subject}points to {backend.service}, which does not exist"
            elif problem := _backend_problem(backend, target):
                previous = (
                    one for one in route.previous_backends if one.service == backend.service
                )
                if subject or all(_backend_problem(one, target) for one in previous):
                    yield subject + problem


def _backend_problem(backend: RouteBackend, target: Service | LoadBalancer) -> str:
    name, port = backend.service, _port_of(backend)
    if isinstance(target, Service):
        ports = (one for one in target.spec.endpoint.ports if one.mode != PUBLISH_MODE_HOST)
        protocols = {one.protocol for one in ports if port in {one.target, one.name}}
        remedy = "add the port to the service, with mode routed to keep it unpublished"
    elif external := target.spec.external_name:
        return (
            f"points to {name}, which is only a DNS alias for {external} (ExternalName): routes "
            "do not resolve names, so list its addresses in the Endpoints of a Service without a "
            "selector, or route to a service that runs a proxy"
        )
    else:
        protocols = {one.protocol for one in target.spec.ports if port in {one.port, one.name}}
        remedy = "add the port to it, or route to one of its ports"
    if not protocols:
        return f"points to port {port} of {name}, which is not open to routes: {remedy}"
    if PROTOCOL_TCP not in protocols:
        return f"points to port {port} of {name}, which is not a TCP port: route to one that is"
    return ""


def _idle_reason(target: Service | LoadBalancer, selected: Sequence[Task]) -> str:
    if isinstance(target, LoadBalancer):
        current = [task for task in selected if occupies_slot(task)]
        if any(weight_of(target.spec, task) for task in current):
            return ""
        problem = balancer_problem(target, current, ())
        return problem and f"but {problem}: correct it, or start a service that it selects"
    if phase(target).is_stopped:
        return ""
    if is_job(target):
        return "a job that has ended: route to a service" if is_job_finished(target) else ""
    if desired_replicas(target) == 0:
        return "which has 0 replicas: scale it up, or remove the route"
    return ""


def _lacks_target_port(
    backend: RouteBackend, balancer: LoadBalancer, selected: Sequence[Task]
) -> bool:
    """Return whether some tasks are ready, and the ingress can reach none of them at the port."""
    ports = [one for one in balancer.spec.ports if _port_of(backend) in {one.port, one.name}]
    ready = [task for task in selected if receives_traffic(balancer.spec, task)]
    return bool(ready) and not any(
        (bound.protocol, bound.target) == (PROTOCOL_TCP, target_of(port, task))
        for task in ready
        for bound in task.status.ports
        for port in ports
    )


def shadowed_matches(routes: Iterable[Route]) -> Iterator[tuple[Route, Route, str]]:
    """Yield each route that gets no request of a match, the route that does, and host and path.

    A retiring route does not count against the routes of its own stack, which replace it.
    """
    earlier: dict[str, list[tuple[Route, HttpMatch]]] = {}
    for route, matches in ranked_routes(routes):
        for match in matches:
            for host in match.hosts or [""]:
                rivals = earlier.setdefault(path_claim(host, match), [])
                winners = (
                    one
                    for one, other in rivals
                    if other.scheme in {"", match.scheme} and covers(other, match)
                    if not (one.retiring and one.stack_id == route.stack_id)
                )
                if (winner := next(winners, route)).id != route.id:
                    yield route, winner, (host.lower() or "any host") + match.path
                rivals.append((route, match))
