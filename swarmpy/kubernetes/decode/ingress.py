"""Decodes an Ingress into one route per backend."""

import re
from collections.abc import Iterator

from swarmpy.core.routes.route_parts import part_name
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.ingress_annotations import (
    ANY_SUFFIX,
    CLASS,
    IGNORE_CASE,
    IngressOptions,
    read_ingress_options,
)
from swarmpy.kubernetes.decode.metadata import Metadata
from swarmpy.kubernetes.decode.pod.scope import read_port, to_stored_name
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder, BasicAuthRoutes
from swarmpy.manifest.host_names import ascii_hosts
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.http_pb2 import (
    PATH_MATCH_EXACT,
    PATH_MATCH_PREFIX,
    PATH_MATCH_REGEX,
    BackendPolicy,
    HttpFilter,
    HttpMatch,
    PathRewrite,
    Redirect,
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
TO_HTTPS = HttpFilter(redirect=Redirect(scheme="https", permanent=True))
_PREFIX_PATTERN = re.compile(
    r"(?=/)([^][()*+?|^${}\\]*?)(?:/\??)?\((?:/\|\$|/\|\$\)\(|\.\*)[()./|$*]*\)"
)
"""Matches paths such as /shop(/|$)(.*), which make nginx forward the part below /shop."""
_REGEX_CHARACTER = re.compile(r"[][()*+?|^${}\\]")


def read_ingress(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    section = item.section("spec")
    if section is None:
        item.error("spec", "is missing", "rules, or a default backend")
        return []
    options = read_ingress_options(item, metadata.namespace)
    router = section.text("ingressClassName") or metadata.annotations.get(CLASS)
    if options.ssl_redirect is None:
        options.ssl_redirect = router == NGINX  # the default of ingress-nginx
    certificates = _certificates(section, metadata, options)
    routes: dict[bytes, RouteSpec] = {}
    for host, match, backend, filters in _rules(section, metadata, options):
        tls = certificates.get(host, certificates.get(""))
        redirects = [TO_HTTPS] if options.force_ssl_redirect and tls is None else []
        route = RouteSpec(
            labels=metadata.labels,
            filters=[*redirects, *options.filters, *filters],
            backends=[backend],
            tls=tls,
            cors=options.cors,
            priority=options.priority,
            policy=options.policy if options.policy != BackendPolicy() else None,
        )
        key = route.SerializeToString(deterministic=True)
        routes.setdefault(key, route).matches.append(match)
    section.done()
    for number, route in enumerate(routes.values(), 1):
        route.name = part_name(metadata.stored_name, number)
    builder.stack(metadata).routes.extend(routes.values())
    context.unenforced.extend(options.restrictions)
    if options.auth_secret:
        names = frozenset(route.name for route in routes.values())
        secret = to_stored_name(metadata.namespace, options.auth_secret)
        builder.basic_auth_routes.append(
            BasicAuthRoutes(names, secret, options.realm, item.position_of("metadata"))
        )
    return [ObjectName(kind="route", name=route.name) for route in routes.values()]


def _rules(
    section: Reader, metadata: Metadata, options: IngressOptions
) -> Iterator[tuple[str, HttpMatch, RouteBackend, list[HttpFilter]]]:
    for key in ("defaultBackend", "backend"):
        default = section.section(key)
        if default is not None:
            yield "", HttpMatch(headers=options.headers), _backend(default, metadata, options), []
    for rule in section.readers("rules"):
        host = "".join(ascii_hosts(rule, "host", [rule.text("host")]))
        http = rule.section("http")
        paths = list(_paths(http, host, metadata, options)) if http else []
        yield from ((host, *path) for path in paths)
        for alias in options.aliases if host else ():
            for match, backend, filters in paths:
                alias_match = HttpMatch()
                alias_match.CopyFrom(match)
                alias_match.hosts[:] = [alias]
                yield host, alias_match, backend, filters


def _paths(
    http: Reader, host: str, metadata: Metadata, options: IngressOptions
) -> Iterator[tuple[HttpMatch, RouteBackend, list[HttpFilter]]]:
    for entry in http.readers("paths"):
        match = HttpMatch(
            hosts=[host] if host else [],
            headers=options.headers,
            path=entry.text("path"),
            path_match=entry.choice("pathType", PATH_TYPES, PATH_MATCH_PREFIX),
        )
        filters = _convert_path(match, options)
        backend = entry.section("backend")
        if backend is None:
            entry.error("backend", "is missing", "a Service", "add it")
        else:
            yield match, _backend(backend, metadata, options), filters
    http.done()


def _backend(section: Reader, metadata: Metadata, options: IngressOptions) -> RouteBackend:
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
    for reader in (port, service):
        if reader is not None:
            reader.done()
    section.done({"resource": "name a Service"})
    if not name or not (number or port_name):
        expected = "a Service and one of its ports"
        section.problems.add(section.place, section.path, "is incomplete", expected)
    return RouteBackend(
        service=to_stored_name(metadata.namespace, name),
        port=number,
        port_name=port_name,
        tls=options.backend_tls,
    )


def _certificates(
    section: Reader, metadata: Metadata, options: IngressOptions
) -> dict[str, RouteTls]:
    """Return the TLS settings of each host in `tls`."""
    by_host = {}
    for entry in section.readers("tls"):
        secret = entry.text("secretName")
        tls = RouteTls(redirect=bool(options.ssl_redirect))
        if options.use_acme:
            tls.acme = True
        elif secret:
            tls.secret = to_stored_name(metadata.namespace, secret)
        else:
            tls.cluster = True
        hosts = ascii_hosts(entry, "hosts", entry.texts("hosts"))
        by_host.update(dict.fromkeys(hosts or [""], tls))
    return by_host


def _convert_path(match: HttpMatch, options: IngressOptions) -> list[HttpFilter]:
    """Convert an nginx path pattern in `match` in place, and return the filters that rewrite it."""
    rest = _PREFIX_PATTERN.fullmatch(match.path) if options.use_regex else None
    if rest is not None:
        match.path, match.path_match = rest[1] or "/", PATH_MATCH_PREFIX
    elif options.use_regex and _REGEX_CHARACTER.search(match.path):
        regex = f"{IGNORE_CASE}^(?:{match.path}){ANY_SUFFIX}"
        match.path, match.path_match = f"{IGNORE_CASE}{match.path}{ANY_SUFFIX}", PATH_MATCH_REGEX
        if options.rewrite_target is not None:
            rewrite = PathRewrite(regex=regex, replacement=options.rewrite_target)
            return [HttpFilter(rewrite_path=rewrite)]
    if options.rewrite_target is None:
        return []
    prefix = re.sub(r"\$\d.*", "", options.rewrite_target)
    if match.path in {"", "/"} and prefix == "/":
        return []
    return [HttpFilter(replace_prefix=prefix)]
