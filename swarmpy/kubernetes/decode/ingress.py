"""Decodes an Ingress into one route per backend."""

from __future__ import annotations

import re
from collections.abc import Iterator

from swarmpy.core.routes.route_parts import part_name
from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.ingress_annotations import ANY_CASE, CLASS, REST, Wishes, read_wishes
from swarmpy.kubernetes.decode.metadata import Metadata
from swarmpy.kubernetes.decode.pod.scope import read_port, stored
from swarmpy.kubernetes.decode.request import Asked, Lock
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.http_pb2 import (
    PATH_MATCH_EXACT,
    PATH_MATCH_PREFIX,
    PATH_MATCH_REGEX,
    BackendPolicy,
    HttpFilter,
    HttpMatch,
    RouteBackend,
    RouteSpec,
    RouteTls,
)

PATH_TYPES = {
    "Exact": PATH_MATCH_EXACT,
    "Prefix": PATH_MATCH_PREFIX,
    "ImplementationSpecific": PATH_MATCH_PREFIX,
}
NGINX = "nginx"
_REST = re.compile(r"(/[^()]*?)/?\((?:/\|\$|/\|\$\)\(|\.\*)[()./|$*]*\)")
"""Matches paths such as /shop(/|$)(.*), which make nginx forward the part below /shop."""
_PATTERN = re.compile(r"[][()*+?|^${}\\]")


def read_ingress(
    item: Reader, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    section = item.section("spec")
    if section is None:
        item.fault("spec", "is missing", "rules, or a default backend")
        return []
    wishes = read_wishes(item)
    router = section.text("ingressClassName") or metadata.annotations.get(CLASS)
    if wishes.redirects is None:
        wishes.redirects = router == NGINX  # the default of ingress-nginx
    certificates = _certificates(section, metadata, wishes)
    routes: dict[bytes, RouteSpec] = {}
    for host, match, backend, filters in _rules(section, metadata, wishes):
        route = RouteSpec(
            labels=metadata.labels,
            filters=[*wishes.filters, *filters],
            backends=[backend],
            tls=certificates.get(host, certificates.get("")),
            priority=wishes.priority,
            policy=wishes.policy if wishes.policy != BackendPolicy() else None,
        )
        key = route.SerializeToString(deterministic=True)
        routes.setdefault(key, route).matches.append(match)
    section.done()
    for number, route in enumerate(routes.values(), 1):
        route.name = part_name(metadata.stored_name, number)
    asked.stack(metadata).routes.extend(routes.values())
    if wishes.passwords:
        names = frozenset(route.name for route in routes.values())
        secret = stored(metadata.namespace, wishes.passwords)
        asked.locks.append(Lock(names, secret, wishes.realm, item.place_of("metadata")))
    return [ObjectName(kind="route", name=route.name) for route in routes.values()]


def _rules(
    section: Reader, metadata: Metadata, wishes: Wishes
) -> Iterator[tuple[str, HttpMatch, RouteBackend, list[HttpFilter]]]:
    for key in ("defaultBackend", "backend"):
        default = section.section(key)
        if default is not None:
            yield "", HttpMatch(headers=wishes.headers), _backend(default, metadata), []
    for rule in section.readers("rules"):
        host = rule.text("host")
        http = rule.section("http")
        found = list(_paths(http, host, metadata, wishes)) if http else []
        yield from ((host, *one) for one in found)
        for alias in wishes.aliases if host else ():
            for match, backend, filters in found:
                again = HttpMatch()
                again.CopyFrom(match)
                again.hosts[:] = [alias]
                yield host, again, backend, filters


def _paths(
    http: Reader, host: str, metadata: Metadata, wishes: Wishes
) -> Iterator[tuple[HttpMatch, RouteBackend, list[HttpFilter]]]:
    for entry in http.readers("paths"):
        match = HttpMatch(
            hosts=[host] if host else [],
            headers=wishes.headers,
            path=entry.text("path"),
            path_match=entry.choice("pathType", PATH_TYPES, PATH_MATCH_PREFIX),
        )
        filters = _rewritten(entry, match, wishes)
        backend = entry.section("backend")
        if backend is None:
            entry.fault("backend", "is missing", "a Service", "add it")
        else:
            yield match, _backend(backend, metadata), filters
    http.done()


def _backend(section: Reader, metadata: Metadata) -> RouteBackend:
    """Read either form: {service: {name, port: {number}}}, or {serviceName, servicePort}."""
    service = section.section("service")
    port = service.section("port") if service else None
    if service is None:
        name = section.text("serviceName")
        number, port_name = read_port(section, "servicePort")
    else:
        name = service.text("name")
        number, port_name = read_port(port, "number") if port else (0, "")
        port_name = port_name or (port.text("name") if port else "")
    for one in (port, service):
        if one is not None:
            one.done()
    section.done({"resource": "name a Service"})
    if not name or not (number or port_name):
        what = "a Service and one of its ports"
        section.problems.add(section.place, section.path, "is incomplete", what)
    return RouteBackend(service=stored(metadata.namespace, name), port=number, port_name=port_name)


def _certificates(section: Reader, metadata: Metadata, wishes: Wishes) -> dict[str, RouteTls]:
    """Return the TLS settings of each host in `tls`."""
    found = {}
    for entry in section.readers("tls"):
        secret = entry.text("secretName")
        tls = RouteTls(redirect=bool(wishes.redirects))
        if wishes.is_issued:
            tls.acme = True
        elif secret:
            tls.secret = stored(metadata.namespace, secret)
        else:
            tls.cluster = True
        found.update(dict.fromkeys(entry.texts("hosts") or [""], tls))
    return found


def _rewritten(entry: Reader, match: HttpMatch, wishes: Wishes) -> list[HttpFilter]:
    """Convert an nginx path pattern in `match` in place, and return the filters that rewrite it."""
    rest = _REST.fullmatch(match.path) if wishes.has_patterns else None
    if rest is not None:
        match.path, match.path_match = rest[1], PATH_MATCH_PREFIX
    elif wishes.has_patterns and _PATTERN.search(match.path):
        match.path, match.path_match = f"{ANY_CASE}{match.path}{REST}", PATH_MATCH_REGEX
        if wishes.rewrite_target is not None:
            entry.fault("path", "cannot be rewritten", "a pattern such as /shop(/|$)(.*)")
    if wishes.rewrite_target is None:
        return []
    prefix = re.sub(r"\$\d.*", "", wishes.rewrite_target)
    if match.path in {"", "/"} and prefix == "/":
        return []
    return [HttpFilter(replace_prefix=prefix)]
