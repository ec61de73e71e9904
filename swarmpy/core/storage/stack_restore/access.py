"""Keeps today's access restrictions in the revision that a restore deploys.

Those are logins, allowed addresses, TLS and limits. An earlier port returns unless it would bypass
one of them.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import deepcopy

from swarmpy.core.findings.catalogue import traffic
from swarmpy.core.model.events import port_name
from swarmpy.core.release.rollback.restrictions import (
    distinct_matches,
    restricted_parts,
    serving_route,
    with_restrictions,
)
from swarmpy.core.routes.filter import restrictions
from swarmpy.core.stack.route_succession import match_set, remainder, routes_to
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.http_pb2 import HttpMatch, RouteBackend, RouteSpec
from swarmpy.pb.objects_pb2 import Route
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, PUBLISH_MODE_ROUTED, PortConfig


def with_current_access(
    earlier: StackSpec,
    newest: StackSpec,
    routes: Iterable[Route],
    services: Mapping[str, ServiceSpec],
) -> tuple[StackSpec, list[Finding]]:
    """Return a copy of `earlier` that is no more open than the stack, and the changes of ports.

    `routes` and `services` are the stack's current ones. Network policies and
    permissions are those of the `newest` revision.
    """
    spec = deepcopy(earlier)
    served = [part for row in routes for part in with_restrictions(row)]
    limited = [_with_clients(route, served) for route in earlier.routes]
    restricted: list[RouteSpec] = []
    for route in limited:
        parts = restricted_parts(route, limited, [served], served) if route.backends else []
        restricted += with_restrictions(Route(spec=route, restricted_parts=parts))
    spec.ClearField("routes")
    for route in restricted:
        spec.routes.extend(_with_tls_and_limits(route, restricted, served))
    findings: list[Finding] = []
    for service in spec.services:
        findings += _close_bypasses(
            spec, service, served, services.get(service.name, ServiceSpec())
        )
    for field in ("network_policies", "roles", "role_bindings"):
        spec.ClearField(field)
        getattr(spec, field).extend(getattr(newest, field))
    return spec, [*findings, *_port_changes(spec, services)]


# --- routes


def _with_clients(route: RouteSpec, served: Sequence[RouteSpec]) -> RouteSpec:
    """Return a route that matches only the clients for which its requests are routed today."""
    own = routes_to({one.service for one in route.backends}, served)
    matches = distinct_matches(route, (), ())
    unchanged = deepcopy(matches)
    for match in matches if route.backends else ():
        if serving_route(served, match) is not None:
            continue
        same_requests = [x for x in served if serving_route([_for_all_clients(x)], match)]
        current = [one for other in same_requests or own for one in other.matches or [HttpMatch()]]
        if current and all(one.clients for one in current):
            match.clients[:] = sorted({client for one in current for client in one.clients})
    if matches == unchanged:
        return route
    limited = deepcopy(route)
    limited.ClearField("matches")
    limited.matches.extend(matches)
    return limited


def _for_all_clients(route: RouteSpec) -> RouteSpec:
    copy = deepcopy(route)
    for match in copy.matches:
        match.ClearField("clients")
    return copy


def _current_route(
    route: RouteSpec, match: HttpMatch, served: Sequence[RouteSpec]
) -> RouteSpec | None:
    """Return the route that serves a match today, or else one that guards the same services."""
    own = routes_to({one.service for one in route.backends}, served)
    is_guarded_everywhere = bool(own) and all(map(_is_guarded, own))
    return serving_route(served, match) or (own[0] if is_guarded_everywhere else None)


def _with_tls_and_limits(
    route: RouteSpec, stored: Sequence[RouteSpec], served: Sequence[RouteSpec]
) -> Iterator[RouteSpec]:
    """Yield the route, in several parts if its requests have different settings today."""
    unchanged = deepcopy(route)
    unchanged.ClearField("matches")
    parts: list[tuple[RouteSpec, list[HttpMatch]]] = []
    for match in distinct_matches(route, stored, served) if route.backends else ():
        current = _current_route(route, match, served)
        settings = unchanged if current is None else _hardened(unchanged, current)
        if settings.tls.redirect and match.scheme == "http":
            match.ClearField("scheme")  # or nothing would serve the target of the redirect
        if current is not None and not match.hosts and settings.tls != unchanged.tls:
            hosts = (host for one in current.matches for host in one.hosts)
            match.hosts.extend(dict.fromkeys(hosts))  # the certificate is for these
        matches = next((known for other, known in parts if other == settings), None)
        if matches is None:
            parts.append((settings, [match]))
        else:
            matches.append(match)
    if all(settings == unchanged for settings, _ in parts):
        yield route
        return
    for index, (settings, matches) in enumerate(parts):
        part = deepcopy(settings)
        part.name += f"-kept-{index}" if index else ""
        is_whole = len(parts) == 1 and matches == distinct_matches(route, stored, served)
        part.matches.extend(route.matches if is_whole else matches)
        yield part


def _hardened(route: RouteSpec, current: RouteSpec) -> RouteSpec:
    """Return a copy of a route with the TLS and the limits that `current` has."""
    result = deepcopy(route)
    if current.tls.WhichOneof("certificate"):
        result.tls.MergeFrom(current.tls)
    result.tls.redirect |= _refuses_plain_http(current) and not _refuses_plain_http(route)
    if not result.tls.ByteSize():
        result.ClearField("tls")
    if limits := [one for one in current.filters if one.HasField("rate_limit")]:
        own = [one for one in route.filters if one.HasField("rate_limit")]
        if own != limits:
            others = [one for one in route.filters if one not in own]
            result.ClearField("filters")
            result.filters.extend([*limits, *others])
    for field in ("max_body_bytes", "max_in_flight"):
        if value := getattr(current.policy, field):
            setattr(result.policy, field, value)
    added = [name for name in current.trusted_headers if name not in route.trusted_headers]
    result.trusted_headers.extend(added)
    return result


def _refuses_plain_http(route: RouteSpec) -> bool:
    is_https_only = bool(route.matches) and all(one.scheme == "https" for one in route.matches)
    return bool(route.tls.WhichOneof("certificate")) and (route.tls.redirect or is_https_only)


def _is_guarded(route: RouteSpec) -> bool:
    """Return whether a direct connection to a route's backend would bypass something."""
    has_rate_limit = any(one.HasField("rate_limit") for one in route.filters)
    has_clients = bool(route.matches) and all(match.clients for match in route.matches)
    is_restricted = bool(restrictions(route.filters)) or has_clients
    return is_restricted or has_rate_limit or _refuses_plain_http(route)


# --- ports


def _close_bypasses(
    spec: StackSpec,
    service: ServiceSpec,
    served: Sequence[RouteSpec],
    current: ServiceSpec,
) -> Iterator[Finding]:
    """Replace the ports of a service that lead past today's restrictions by today's ports."""
    own_routes = routes_to({service.name}, spec.routes)
    guarded = list(filter(_is_guarded, routes_to({service.name}, served)))
    # The service may have had another name, or another port.
    inherited = [route for route in own_routes if _has_guarded_match(route, spec.routes, served)]
    backends = [
        x for one in (*guarded, *inherited) for x in one.backends if x.service == service.name
    ]
    open_today = _published(current.endpoint.ports)
    closed = [
        port
        for port in _published(service.endpoint.ports)
        if any(_may_reach(one, port, has_own_route=bool(own_routes)) for one in backends)
        and not any(_is_as_open(other, port) for other in open_today)
    ]
    if not closed:
        return
    yield traffic.RESTORE_KEEPS_PORT_CLOSED(service.name, ports=_describe(closed))
    for port in closed:
        _replace_port(service, port, current)
    if not own_routes:
        _add_routes(spec, service.name, guarded)


def _has_guarded_match(
    route: RouteSpec, stored: Sequence[RouteSpec], served: Sequence[RouteSpec]
) -> bool:
    current = (serving_route(served, match) for match in distinct_matches(route, stored, served))
    return any(one is not None and _is_guarded(one) for one in current)


def _may_reach(backend: RouteBackend, port: PortConfig, *, has_own_route: bool) -> bool:
    """Return whether a published port may lead to the same server as a route's backend."""
    if port.protocol != PROTOCOL_TCP:
        return False
    if backend.port_name:
        return port.name == backend.port_name
    if backend.HasField("fallback_port") and not has_own_route:
        return True  # only the image knows which port the route uses
    return port.target in {backend.port, backend.fallback_port}


def _is_as_open(current: PortConfig, earlier: PortConfig) -> bool:
    is_same_server = (current.protocol, current.target) == (earlier.protocol, earlier.target)
    return is_same_server and current.address in {"", earlier.address}


def _add_routes(spec: StackSpec, service: str, routes: Iterable[RouteSpec]) -> None:
    """Keep today's routes to a service that would otherwise have no way in."""
    for route in routes:
        if (rest := remainder(route, match_set(spec.routes))) is None:
            continue
        rest.ClearField("backends")
        rest.backends.extend(one for one in route.backends if one.service == service)
        while any(one.name == rest.name for one in spec.routes):
            rest.name += "-kept"
        spec.routes.append(rest)


def _published(ports: Iterable[PortConfig]) -> list[PortConfig]:
    return [deepcopy(port) for port in ports if port.mode != PUBLISH_MODE_ROUTED]


def _replace_port(service: ServiceSpec, port: PortConfig, current: ServiceSpec) -> None:
    """Reach a port's target as `current` does: through routes, and perhaps on some addresses."""
    endpoint, target = service.endpoint, (port.protocol, port.target)
    endpoint.ports.remove(port)
    for own, today in (
        (endpoint.ports, _published(current.endpoint.ports)),
        (endpoint.loopback_ports, _published(current.endpoint.loopback_ports)),
    ):
        own.extend([x for x in today if (x.protocol, x.target) == target and x not in own])
    if all((one.protocol, one.target) != target for one in endpoint.ports):
        endpoint.ports.add(name=port.name, target=port.target, mode=PUBLISH_MODE_ROUTED)


def _all_published(service: ServiceSpec) -> list[PortConfig]:
    return _published([*service.endpoint.ports, *service.endpoint.loopback_ports])


def _port_changes(spec: StackSpec, services: Mapping[str, ServiceSpec]) -> Iterator[Finding]:
    ports = {name: _all_published(one) for name, one in services.items()}
    restored = {one.name: _all_published(one) for one in spec.services}
    for kind, having, lacking in (
        (traffic.RESTORE_OPENS_PORT, restored, ports),
        (traffic.RESTORE_CLOSES_PORT, ports, restored),
    ):
        for name in sorted(having):
            others = {_describe([port]) for port in lacking.get(name, ())}
            if changed := [port for port in having[name] if _describe([port]) not in others]:
                yield kind(name, ports=_describe(changed))


def _describe(ports: Iterable[PortConfig]) -> str:
    """Return the ports as a Compose file has them: "127.0.0.1:8080:80/tcp"."""
    return ", ".join(
        ":".join(map(str, filter(None, (x.address, x.published, port_name(x.protocol, x.target)))))
        for x in ports
    )
