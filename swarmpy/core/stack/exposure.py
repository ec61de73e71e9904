"""Finds the routes and ports that a change opens to everyone, or serves without TLS."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import deepcopy

from swarmpy.core.findings.catalogue.traffic import BINDING_LOST, ROUTE_BYPASSED, ROUTE_EXPOSED
from swarmpy.core.model.events import port_name
from swarmpy.core.network.loopback import loopback_address
from swarmpy.core.release.rollback.restrictions import serving_route, single_matches
from swarmpy.core.routes.filter import restrictions
from swarmpy.core.stack.route_succession import match_set, routes_to
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.http_pb2 import HttpMatch, RouteBackend, RouteSpec
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, PUBLISH_MODE_ROUTED, PortConfig

_ANY_ADDRESS = frozenset({"", "0.0.0.0", "::"})  # noqa: S104  nothing listens here


def exposed_routes(before: Sequence[RouteSpec], after: Sequence[RouteSpec]) -> Iterator[Finding]:
    """Yield a risk for each of a stack's routes that loses its last restriction, or its TLS.

    Routes are compared by their requests, because generated names depend on the order in the file.
    """
    opened = _unprotected_successors(before, after, _is_restricted)
    for name in sorted(_bypassing_routes(before, after).union(opened)):
        yield ROUTE_EXPOSED(
            name,
            lost="restriction",
            effect_text="admits everyone to requests that needed a login or an allowed address",
        )
    without_tls = _unprotected_successors(before, after, _has_tls)
    for name in sorted({*without_tls, *_lost_redirects(before, after)}):
        yield ROUTE_EXPOSED(name, lost="tls", effect_text="serves requests without TLS that had it")


def exposed_ports(
    old: ServiceSpec, new: ServiceSpec, routes: Iterable[RouteSpec]
) -> Iterator[Finding]:
    """Yield a risk for each port that was bound to an address or behind a restricted route.

    `routes` are those whose restrictions the clients of the service have had to pass.
    """
    before = _published(old)
    restricted = filter(_is_restricted, routes)
    backends = [x for route in restricted for x in route.backends if x.service == old.name]
    for port in _published(new):
        if loopback_address(port.address):
            continue
        same = [x for x in before if (x.protocol, x.target) == (port.protocol, port.target)]
        if any(_is_as_open(earlier, port) for earlier in same):
            continue
        name = port_name(port.protocol, port.target)
        if same:
            address = port.address or "all addresses"
            yield BINDING_LOST(new.name, port=name, previous=same[0].address, address=address)
        elif any(_reaches(backend, port) for backend in backends):
            yield ROUTE_BYPASSED(new.name, port=name)


def with_all_ports_published(
    new: ServiceSpec, old: ServiceSpec, routes: Iterable[RouteSpec]
) -> ServiceSpec:
    """Return a service on the host's network as if it published every known port of `old`."""
    ports = {(x.protocol, x.target): x.name for x in (*old.endpoint.ports, *_published(old))}
    for backend in (x for route in routes for x in route.backends if x.service == old.name):
        if backend.port:
            ports.setdefault((PROTOCOL_TCP, backend.port), "")
    spec = ServiceSpec(name=new.name)
    for (protocol, target), name in ports.items():
        spec.endpoint.ports.add(name=name, protocol=protocol, target=target)
    return spec


def _published(service: ServiceSpec) -> list[PortConfig]:
    ports = (*service.endpoint.ports, *service.endpoint.loopback_ports)
    return [port for port in ports if port.mode != PUBLISH_MODE_ROUTED]


def _is_as_open(earlier: PortConfig, port: PortConfig) -> bool:
    """A port may move from one address of a node to another, as when that node is replaced."""
    if earlier.address in _ANY_ADDRESS:
        return True
    return port.address not in _ANY_ADDRESS and not loopback_address(earlier.address)


def _reaches(backend: RouteBackend, port: PortConfig) -> bool:
    if backend.port_name:
        return port.name == backend.port_name
    return port.protocol == PROTOCOL_TCP and port.target in {backend.port, backend.fallback_port}


def _bypassing_routes(before: Sequence[RouteSpec], after: Sequence[RouteSpec]) -> set[str]:
    """Return the routes that open a restricted route's paths of its backend, on any host.

    A route for only a part of these paths, such as a webhook's, is a deliberate exception.
    """
    names: set[str] = set()
    for old in filter(_is_restricted, before):
        for match in single_matches(old):
            if not any(_open_ways(before, old, match)):
                names.update(route.name for route in _open_ways(after, old, match))
    return names


def _open_ways(
    routes: Sequence[RouteSpec], restricted: RouteSpec, match: HttpMatch
) -> Iterator[RouteSpec]:
    """Yield the unrestricted routes that serve a match on one of their hosts, with that backend."""
    for route in routes:
        if _is_restricted(route) or _targets(route).isdisjoint(_targets(restricted)):
            continue
        for own in single_matches(route):
            moved = deepcopy(match)
            moved.hosts[:] = own.hosts
            if serving_route(routes, moved) == route:
                yield route


def _targets(route: RouteSpec) -> set[tuple[str, int, str]]:
    return {(one.service, one.port, one.port_name) for one in route.backends}


def _is_restricted(route: RouteSpec) -> bool:
    """An allow list that has every address restricts nothing."""
    return any(
        not any(text.endswith("/0") for text in one.ip_allow_list.ranges)
        for one in restrictions(route.filters)
    )


def _has_tls(route: RouteSpec) -> bool:
    return route.HasField("tls")


def _requires_tls(route: RouteSpec) -> bool:
    is_only_https = all(match.scheme == "https" for match in single_matches(route))
    return _has_tls(route) and (route.tls.redirect or is_only_https)


def _lost_redirects(before: Sequence[RouteSpec], after: Sequence[RouteSpec]) -> Iterator[str]:
    """Yield the names of the routes that serve plain requests which were redirected to HTTPS."""
    for old in filter(_requires_tls, before):
        for match in single_matches(old):
            plain = deepcopy(match)
            plain.scheme = "http"
            earlier, new = (_route_for(side, plain, "http") for side in (before, after))
            was_redirected = earlier is None or _requires_tls(earlier)
            if new is None or _requires_tls(new) or not was_redirected:
                continue
            if _backends(old) & _backends(new):
                yield new.name


def _unprotected_successors(
    before: Sequence[RouteSpec],
    after: Sequence[RouteSpec],
    is_protected: Callable[[RouteSpec], bool],
) -> list[str]:
    """Return the names of the routes that replace a protected one, and are not protected."""
    names: set[str] = set()
    for old in before:
        if not is_protected(old) or old in after:
            continue
        names.update(new.name for new in _successors(old, before, after) if not is_protected(new))
        # If the host or path changes too, only the backend connects the two routes.
        old_routes, new_routes = (routes_to(_backends(old), side) for side in (before, after))
        if all(map(is_protected, old_routes)) and not any(map(is_protected, new_routes)):
            names.update(new.name for new in new_routes)
    return sorted(names)


def _successors(
    old: RouteSpec, before: Sequence[RouteSpec], after: Sequence[RouteSpec]
) -> Iterator[RouteSpec]:
    """Yield the routes that get the requests of an old one, and have its match or its backend.

    A wider route to another service exposes nothing: it only gets the requests of a removed one.
    """
    for match in single_matches(old):
        scheme = match.scheme or ("https" if _has_tls(old) else "http")
        new = _route_for(after, match, scheme)
        if new is None or _route_for(before, match, scheme) != old:
            continue
        has_same_match = match_set([RouteSpec(matches=[match])]) <= match_set([new])
        if has_same_match or _backends(old) & _backends(new):
            yield new


def _route_for(routes: Sequence[RouteSpec], match: HttpMatch, scheme: str) -> RouteSpec | None:
    """Return the route that serves a match. If there is one for each scheme, `scheme` decides."""
    for_scheme = (
        route
        for route in routes
        if any(one.scheme in {"", scheme} for one in single_matches(route))
    )
    return serving_route(for_scheme, match) or serving_route(routes, match)


def _backends(route: RouteSpec) -> set[str]:
    return {one.service for one in route.backends}
