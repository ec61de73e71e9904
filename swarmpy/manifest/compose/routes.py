"""Collects the HTTP routes of a Compose file, from `x-swarmpy.ingress` and Traefik labels."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from swarmpy.core.routes.auth_address import auth_port
from swarmpy.core.routes.fallback_port import DEFAULT_PORT
from swarmpy.core.routes.filter import restrictions
from swarmpy.core.routes.host_redirect import redirect_route, target_host
from swarmpy.core.routes.match_sets import covers
from swarmpy.errors import InvalidInput
from swarmpy.manifest.auth_service import auth_service
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.files import DeclaredFile
from swarmpy.manifest.compose.ingress import DeclaredRoute, read_ingress
from swarmpy.manifest.reader import EXTENSION, Reader
from swarmpy.manifest.traefik.labels import read_labels
from swarmpy.manifest.traefik.routers import LabelledService, TraefikTranslator
from swarmpy.manifest.tree import Scalar, SequenceNode
from swarmpy.pb.http_pb2 import HttpMatch, RouteSpec
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, PUBLISH_MODE_HOST, PUBLISH_MODE_ROUTED, PortConfig

_EXPOSED = re.compile(r"(\d{1,5})(-\d+)?(/tcp)?", re.ASCII | re.IGNORECASE)


def read_routes(
    services: Mapping[str, Reader],
    specs: Mapping[str, ServiceSpec],
    secrets: Mapping[str, DeclaredFile],
    entry_points: Mapping[str, str],
    context: Context,
) -> list[RouteSpec]:
    """Return the routes, and add their target ports to the services.

    `specs` maps each service of the file to the spec that runs it.
    """
    pairs = [(service, specs[name]) for name, service in services.items()]
    names = _dns_names({name: specs[name] for name in services})
    traefik = TraefikTranslator(
        [
            LabelledService(
                read_labels(one),
                spec.name,
                _only_port(spec) or DEFAULT_PORT,
                _fallback_port(one, spec),
            )
            for one, spec in pairs
        ],
        context.stack,
        names,
        context.elsewhere,
        entry_points,
    )
    by_name = {spec.name: (service, spec) for service, spec in pairs}
    routes: dict[bytes, RouteSpec] = {}
    taken: set[str] = set()
    requested = [
        (service, route.name or spec.name, route, redirect_from)
        for number, (service, spec) in enumerate(pairs)
        for route, redirect_from in (
            *_extension_routes(service, spec, context, names),
            *map(DeclaredRoute, traefik.routes(number)),
        )
    ]
    for service, name, route, _ in sorted(requested, key=lambda item: _is_mirror(item[2])):
        route.name = _unique_name(name, taken)
        for backend in route.backends:
            _open_port(*by_name[backend.service], backend.port)
        _find_secret(service, route, secrets)
        if _merge_route(service, route, routes):
            continue
        if _is_mirror(route):
            what = "mirrors requests that no service in this file serves"
            service.error(EXTENSION, what, "the host and path of another service's route")
        routes[_match_key(route)] = route
    traefik.done()
    sites = [
        (service, routes[_match_key(route)], redirect_from)
        for service, _, route, redirect_from in requested
        if redirect_from
    ]
    redirects = list(_redirect_routes(sites, routes.values(), taken))
    # Other stacks can use a Traefik middleware that no route of this file does.
    used = [one.forward_auth for route in routes.values() for one in route.filters]
    for auth in (*used, *traefik.shared_authentications()):
        if auth.service in by_name:
            _add_routed_port(by_name[auth.service][1], auth_port(auth))
    return [*routes.values(), *redirects]


def _redirect_routes(
    sites: Sequence[tuple[Reader, RouteSpec, Sequence[str]]],
    routes: Iterable[RouteSpec],
    taken_names: set[str],
) -> Iterator[RouteSpec]:
    """Yield a route for the `redirect_from` of each site. Sites with one host may repeat it."""
    fully_served = {
        host.lower(): route.name
        for route in routes
        for match in route.matches
        if covers(match, HttpMatch())
        for host in match.hosts
    }
    destinations = {target_host(site) for _, site, _ in sites}
    redirected: dict[str, str] = {}
    for service, site, hosts in sites:
        target = target_host(site)
        new_hosts = [host for host in dict.fromkeys(hosts) if redirected.get(host) != target]
        for host in new_hosts:
            if host in fully_served:
                conflict = f"is served by route {fully_served[host]}"
            elif host in redirected:
                conflict = f"already redirects to {redirected[host]}"
            elif host in destinations:
                conflict = "is the target of another redirect"
            else:
                redirected[host] = target
                continue
            what = f"ingress.redirect_from: {host} {conflict}"
            service.error(EXTENSION, what, remedy="remove it from one of the routes")
        if new_hosts:
            route = redirect_route(site, new_hosts)
            route.name = _unique_name(route.name, taken_names)
            yield route


def _only_port(spec: ServiceSpec) -> int:
    """Return a service's TCP port, or 0 if it has none or several."""
    targets = _tcp_targets(spec)
    return targets.pop() if len(targets) == 1 else 0


def _tcp_targets(spec: ServiceSpec) -> set[int]:
    ports = (*spec.endpoint.ports, *spec.endpoint.loopback_ports)
    return {port.target for port in ports if port.protocol == PROTOCOL_TCP}


def _fallback_port(service: Reader, spec: ServiceSpec) -> int | None:
    """Return the lowest port under `ports` and `expose`, or 0; None if they decide the default."""
    targets, exposed = _tcp_targets(spec), service.value("expose")
    routed = {one.target for one in spec.endpoint.ports if one.mode == PUBLISH_MODE_ROUTED}
    targets -= routed & {DEFAULT_PORT}  # an export lists the port that the route itself added
    if len(targets) == 1:
        return None
    for item in exposed if isinstance(exposed, SequenceNode) else ():
        if isinstance(item, Scalar) and (found := _EXPOSED.fullmatch(item.text)):
            targets.add(int(found[1]))
    lowest = min((port for port in targets if 0 < port <= 65535), default=0)
    return None if DEFAULT_PORT in targets else lowest


def _dns_names(specs: Mapping[str, ServiceSpec]) -> dict[str, str]:
    """Map each lowercase name by which a service is known to its name in the swarm."""
    aliases = {
        alias: spec.name
        for spec in specs.values()
        for network in spec.task.networks
        for alias in network.aliases
    }
    containers = {spec.container_name: spec.name for spec in specs.values()}
    names = aliases | containers | {name: spec.name for name, spec in specs.items()}
    return {name.lower(): service for name, service in names.items() if name}


def _extension_routes(
    service: Reader, spec: ServiceSpec, context: Context, names: Mapping[str, str]
) -> Iterator[DeclaredRoute]:
    extension = service.section(EXTENSION)
    if extension is not None and extension.has("ingress"):
        if extension.has("cron"):
            extension.error("ingress", "cannot be set on a cron job", remedy="remove it")
        for route in read_ingress(extension, spec.name, _only_port(spec), context):
            filters = route.spec.filters
            for auth in (one.forward_auth for one in filters if one.HasField("forward_auth")):
                try:
                    auth.service = auth_service(auth.address, context.stack, names)
                except InvalidInput as error:
                    extension.error(
                        "ingress", f"forward_auth: {error.message}", remedy=error.remedy
                    )
            yield route


def _is_mirror(route: RouteSpec) -> bool:
    return any(item.mirror_percent for item in route.backends)


def _unique_name(name: str, taken: set[str]) -> str:
    """Return a unique name: NAME, then NAME-2 and so on."""
    number = 1
    free = name
    while free in taken:
        number += 1
        free = f"{name}-{number}"
    taken.add(free)
    return free


def _match_key(route: RouteSpec) -> bytes:
    """Return a key that is equal for routes that match the same requests."""
    requested = RouteSpec(matches=route.matches, priority=route.priority)
    return requested.SerializeToString(deterministic=True)


def _merge_route(service: Reader, route: RouteSpec, routes: Mapping[bytes, RouteSpec]) -> bool:
    """Merge a route into an earlier one with the same matches; return False if there is none.

    Different backends must all have weights, or be mirrors.
    """
    first = routes.get(_match_key(route))
    if first is None:
        return False
    first.maintenance_page = first.maintenance_page or route.maintenance_page
    if route.maintenance_page and route.maintenance_page != first.maintenance_page:
        what = f"has another maintenance_page than route {first.name}, for the same requests"
        service.error(EXTENSION, what, remedy="keep one of them")
    first.preserve_path |= route.preserve_path
    first.trusted_headers[:] = dict.fromkeys([*first.trusted_headers, *route.trusted_headers])
    if route.HasField("compress") and not first.HasField("compress"):
        first.compress.CopyFrom(route.compress)
    if first.backends == route.backends and first.filters == route.filters:
        if route.HasField("tls"):
            first.tls.MergeFrom(route.tls)
        return True
    backends = [*first.backends, *route.backends]
    if _is_mirror(route) or all(item.weight for item in backends):
        if any(one not in first.filters for one in restrictions(route.filters)):
            what = f"restricts requests that it shares with {first.backends[0].service}"
            service.error(EXTENSION, what, remedy="give that service's route the same restrictions")
        first.backends.extend(route.backends)
        return True
    service.problems.add(
        service.place,
        service.path,
        f"matches the same requests as {first.backends[0].service}",
        "another host or path",
        "or give both a weight",
    )
    return True


def _find_secret(service: Reader, route: RouteSpec, secrets: Mapping[str, DeclaredFile]) -> None:
    """Replace the name of a route's TLS secret with its swarm-wide name."""
    name = route.tls.secret
    if name and name not in secrets:
        service.error(EXTENSION, f"secret {name!r} is not in this file", remedy="declare it")
    elif name:
        route.tls.secret = secrets[name].name


def _open_port(service: Reader, spec: ServiceSpec, target: int) -> None:
    """Make a route's target port reachable."""
    if not _add_routed_port(spec, target):
        what = f"publishes port {target} in mode host, but a route targets it"
        service.error("ports", what, "mode ingress", "or leave the port out")


def _add_routed_port(spec: ServiceSpec, target: int) -> bool:
    """Add a port to the service without publishing it. Return False if it is in host mode."""
    ports = [
        port
        for port in spec.endpoint.ports
        if (port.target, port.protocol) == (target, PROTOCOL_TCP)
    ]
    if not ports:
        spec.endpoint.ports.append(PortConfig(target=target, mode=PUBLISH_MODE_ROUTED))
    return not ports or any(port.mode != PUBLISH_MODE_HOST for port in ports)
