"""Collects the HTTP routes of a Compose file, from `x-swarmpy.ingress` and Traefik labels."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from swarmpy.manifest.compose.files import DeclaredFile
from swarmpy.manifest.compose.ingress import read_ingress
from swarmpy.manifest.reader import EXTENSION, Reader
from swarmpy.manifest.traefik.labels import read_labels
from swarmpy.manifest.traefik.routers import DeployedLabels, LabelledService, TraefikTranslator
from swarmpy.pb.http_pb2 import RouteSpec
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, PUBLISH_MODE_HOST, PUBLISH_MODE_ROUTED, PortConfig

PORT = 80
"""The default for a service that has no TCP target port, or several."""


def read_routes(
    services: Mapping[str, Reader],
    specs: Mapping[str, ServiceSpec],
    secrets: Mapping[str, DeclaredFile],
    elsewhere: DeployedLabels,
) -> list[RouteSpec]:
    """Return the routes, and add their target ports to the services.

    `specs` maps each service of the file to the spec that runs it. `elsewhere` returns the labels
    of services that are already deployed.
    """
    pairs = [(service, specs[name]) for name, service in services.items()]
    traefik = TraefikTranslator(
        [
            LabelledService(read_labels(service), spec.name, port_of(spec))
            for service, spec in pairs
        ],
        elsewhere,
    )
    by_name = {spec.name: (service, spec) for service, spec in pairs}
    routes: dict[bytes, RouteSpec] = {}
    taken: set[str] = set()
    requested = [
        (service, route.name or spec.name, route)
        for number, (service, spec) in enumerate(pairs)
        for route in (*_extension_routes(service, spec), *traefik.routes(number))
    ]
    for service, name, route in sorted(requested, key=lambda item: _is_mirror(item[2])):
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
    return list(routes.values())


def port_of(spec: ServiceSpec) -> int:
    """Return the default target port for a service's routes."""
    ports = (*spec.endpoint.ports, *spec.endpoint.loopback_ports)
    targets = {port.target for port in ports if port.protocol == PROTOCOL_TCP}
    return targets.pop() if len(targets) == 1 else PORT


def _extension_routes(service: Reader, spec: ServiceSpec) -> Iterator[RouteSpec]:
    extension = service.section(EXTENSION)
    if extension is not None and extension.has("ingress"):
        if extension.has("cron"):
            extension.error("ingress", "cannot be set on a cron job", remedy="remove it")
        yield from read_ingress(extension, spec.name, port_of(spec))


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
    if first.backends == route.backends and first.filters == route.filters:
        if route.HasField("tls"):
            first.tls.MergeFrom(route.tls)
        return True
    backends = [*first.backends, *route.backends]
    if _is_mirror(route) or all(item.weight for item in backends):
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
    """Add a route's target port to the service without publishing it."""
    ports = [
        port
        for port in spec.endpoint.ports
        if (port.target, port.protocol) == (target, PROTOCOL_TCP)
    ]
    if not ports:
        spec.endpoint.ports.append(PortConfig(target=target, mode=PUBLISH_MODE_ROUTED))
    elif all(port.mode == PUBLISH_MODE_HOST for port in ports):
        what = f"publishes port {target} in mode host, but a route targets it"
        service.error("ports", what, "mode ingress", "or leave the port out")
