"""Reads `x-swarmpy.ingress`: the HTTP routes to a service.

x-swarmpy:
  ingress: shop.example                        # or shop.example/cart, or /cart for every host
  ingress: {host: [shop.example, www.shop.example], path: /cart, port: 8080, tls: acme}
  ingress:                                     # several
    - {host: shop.example, weight: 90}         # a second service with the same host gets the rest
    - {host: api.example, strip_prefix: /v1, rate_limit: {average: 100}, tls: {secret: api-cert}}
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from swarmpy.core.routes.fallback_port import DEFAULT_PORT
from swarmpy.core.routes.host_redirect import target_host
from swarmpy.core.validation.route import HOST, MAINTENANCE_PAGE_MAX_BYTES
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.host_names import ascii_hosts
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.text_file import read_text
from swarmpy.manifest.tree import MappingNode, Scalar, SequenceNode
from swarmpy.pb.http_pb2 import (
    BALANCING_CLIENT_HASH,
    BALANCING_LEAST_CONNECTIONS,
    BALANCING_PEAK_EWMA,
    BALANCING_ROUND_ROBIN,
    HTTP_VERSION_1,
    HTTP_VERSION_2,
    PATH_MATCH_EXACT,
    PATH_MATCH_PREFIX,
    PATH_MATCH_REGEX,
    BackendPolicy,
    BackendTls,
    BasicAuth,
    Compression,
    ForwardAuth,
    HeaderChange,
    HeaderMatch,
    HttpFilter,
    HttpMatch,
    IpAllowList,
    RateLimit,
    RouteBackend,
    RouteSpec,
    RouteTls,
)

PATHS = {"prefix": PATH_MATCH_PREFIX, "exact": PATH_MATCH_EXACT, "regex": PATH_MATCH_REGEX}
BALANCING = {
    "fastest": BALANCING_PEAK_EWMA,
    "round-robin": BALANCING_ROUND_ROBIN,
    "least-connections": BALANCING_LEAST_CONNECTIONS,
    "client-hash": BALANCING_CLIENT_HASH,
}
PROTOCOLS = {
    "http": HTTP_VERSION_1,
    "https": HTTP_VERSION_1,
    "h2c": HTTP_VERSION_2,
    "grpc": HTTP_VERSION_2,
}
DEFAULT_TLS_PORT = 443


class DeclaredRoute(NamedTuple):
    spec: RouteSpec
    redirect_from: Sequence[str] = ()


def read_ingress(
    extension: Reader, service: str, port: int, context: Context
) -> Iterator[DeclaredRoute]:
    """Yield the unnamed routes to `service`. `port` is its only TCP port, or else 0."""
    value = extension.value("ingress")
    if isinstance(value, Scalar):
        backend = RouteBackend(service=service, port=port or DEFAULT_PORT)
        yield DeclaredRoute(RouteSpec(matches=[_short_match(extension)], backends=[backend]))
    elif isinstance(value, SequenceNode):
        for path, item in extension.items("ingress"):
            yield _route(Reader(item, path, extension.problems), service, port, context)
    elif isinstance(value, MappingNode):
        section = Reader(value, extension.path_of("ingress"), extension.problems)
        yield _route(section, service, port, context)


def _short_match(extension: Reader) -> HttpMatch:
    """Parse the short syntax HOST/PATH, such as `shop.example/cart`."""
    host, slash, path = extension.text("ingress").partition("/")
    hosts = ascii_hosts(extension, "ingress", [host] if host else [])
    return HttpMatch(hosts=hosts, path=slash + path)


def _backend(item: Reader, service: str, port: int, context: Context) -> RouteBackend:
    tls = _backend_tls(item, context)
    default_port = port or (DEFAULT_PORT if tls is None else DEFAULT_TLS_PORT)
    return RouteBackend(
        service=service,
        port=item.integer("port", default_port, least=1),
        weight=item.integer("weight"),
        mirror_percent=item.integer("mirror"),
        tls=tls,
    )


def _backend_tls(item: Reader, context: Context) -> BackendTls | None:
    """Return None if the tasks are reached without TLS."""
    value = item.value("protocol")
    protocol = value.text if isinstance(value, Scalar) else ""
    section = item.section("backend_tls")
    if section is None:
        return BackendTls() if protocol == "https" else None
    if protocol in {"http", "h2c"}:
        what = f"cannot be combined with protocol {protocol}, which has no TLS"
        item.error("backend_tls", what, remedy="use protocol https or grpc")
        return None
    names = ascii_hosts(section, "server_name", [section.text("server_name")])
    tls = BackendTls(ca_pem=_ca_pem(section, context), server_name="".join(names))
    section.done()
    return tls


def _ca_pem(section: Reader, context: Context) -> str:
    """Return the PEM as OpenSSL needs it: in ASCII, also in its comments, and not indented."""
    expected = "certificates in PEM format"
    if "ca" in section.names() and not section.has("ca"):  # it must not turn the check off
        section.error("ca", "is empty", expected)
    text = _file_text(section, "ca", context, expected, strict=False)
    # Files that were concatenated can each have a byte order mark.
    pem = "".join(line.strip("\ufeff \t") + "\n" for line in text.splitlines())
    return pem.encode("ascii", errors="replace").decode()


def _route(item: Reader, service: str, port: int, context: Context) -> DeclaredRoute:
    route = RouteSpec(
        matches=[_match(item)],
        filters=_filters(item),
        backends=[_backend(item, service, port, context)],
        priority=item.integer("priority"),
        preserve_path=item.boolean("preserve_path"),
        compress=Compression() if item.boolean("compress") else None,
        maintenance_page=_maintenance_page(item, context),
        trusted_headers=_texts(item, "trusted_headers"),
    )
    _read_tls(item, route)
    policy = _policy(item)
    if policy != BackendPolicy():
        route.policy.CopyFrom(policy)
    redirect_from = _redirected_hosts(item, route)
    item.done()
    return DeclaredRoute(route, redirect_from)


def _redirected_hosts(item: Reader, route: RouteSpec) -> list[str]:
    key = "redirect_from"
    hosts = [host.lower() for host in _hosts(item, key)]
    if hosts and not target_host(route):
        item.error(key, "has no host to redirect to", remedy="add a host that is not a wildcard")
        return []
    own = {host.lower() for host in route.matches[0].hosts}
    for host in hosts:
        if not HOST.fullmatch(host):
            expected = "a name like www.shop.example"
            item.error(key, f"found {host!r}", expected, "omit the scheme, port and path")
            return []
        if host in own:
            item.error(key, f"{host} is also under host", remedy="remove it from one of them")
            return []
    return hosts


def _maintenance_page(item: Reader, context: Context) -> bytes:
    """Return the page in UTF-8, or nothing if there is none or after recording an error."""
    key = "maintenance_page"
    page = _file_text(item, key, context, "an HTML page").encode(errors="replace")
    if b"\0" in page:
        item.error(key, "is not text", "an HTML page", "save the file as UTF-8")
    elif len(page) > MAINTENANCE_PAGE_MAX_BYTES:
        expected = f"at most {MAINTENANCE_PAGE_MAX_BYTES >> 10} KiB"
        item.error(key, f"has {len(page)} bytes", expected, "load large images from another site")
    else:
        return page
    return b""


def _file_text(
    item: Reader, key: str, context: Context, expected: str, *, strict: bool = True
) -> str:
    """Return the text of a file that is stored with the route. `strict` is as for `read_text`.

    The result is empty if the key is absent, or after recording an error.
    """
    if not item.has(key):
        return ""
    try:
        text = _read_file(item, key, context, strict=strict)
    except InvalidManifest as error:
        item.error(key, error.message, remedy=error.remedy)
        return ""
    if not text.strip():
        item.error(key, "is empty", expected)
        return ""
    context.budget.charge(item.position_of(key), characters=len(text))
    return text


def _read_file(item: Reader, key: str, context: Context, *, strict: bool) -> str:
    """Read a file name, or a mapping with `content`. Raises InvalidManifest."""
    value = item.value(key)
    if isinstance(value, MappingNode):
        section = Reader(value, item.path_of(key), item.problems)
        content = section.text("content")
        section.done()
        return content
    if not isinstance(value, Scalar) or not value.text:
        raise InvalidManifest("names no file", remedy="write a path, or {content: TEXT}")
    if context.is_text_only:
        raise InvalidManifest(
            "files cannot be used here",
            remedy="write the file's text as {content: TEXT}, or use swarmpy stack deploy",
        )
    return read_text(context.path(value.text, item.position_of(key)), value.text, strict=strict)


def _match(item: Reader) -> HttpMatch:
    return HttpMatch(
        hosts=_hosts(item, "host"),
        path=item.text("path"),
        path_match=item.choice("path_match", PATHS, PATH_MATCH_PREFIX),
        methods=_texts(item, "method"),
        headers=[
            HeaderMatch(name=name, value=value or "")
            for name, value in sorted(item.pairs("header").items())
        ],
        clients=_texts(item, "client"),
        scheme=item.text("scheme"),
    )


def _hosts(item: Reader, key: str) -> list[str]:
    return ascii_hosts(item, key, _texts(item, key))


def _texts(item: Reader, key: str) -> list[str]:
    """Return a list of strings; a single string counts as a list of one."""
    value = item.value(key)
    if value is None:
        return []
    return item.texts(key) if isinstance(value, SequenceNode) else [item.text(key)]


def _filters(item: Reader) -> Iterator[HttpFilter]:
    """Yield the filters in execution order: access control comes before rewriting."""
    if item.has("allow"):
        yield HttpFilter(ip_allow_list=IpAllowList(ranges=_texts(item, "allow")))
    rate = item.section("rate_limit")
    if rate is not None:
        yield HttpFilter(
            rate_limit=RateLimit(
                average=rate.number("average"),
                period_s=rate.duration_s("period"),
                burst=rate.integer("burst"),
            )
        )
        rate.done()
    if item.has("basic_auth"):
        yield HttpFilter(basic_auth=BasicAuth(users=_texts(item, "basic_auth")))
    if item.has("forward_auth"):
        yield HttpFilter(forward_auth=_forward_auth(item))
    for key in ("strip_prefix", "replace_prefix", "add_prefix"):
        if item.has(key):
            yield HttpFilter(**{key: item.text(key)})  # type: ignore[arg-type]
    changes = HeaderChange(
        request={name: value or "" for name, value in item.pairs("request_headers").items()},
        response={name: value or "" for name, value in item.pairs("response_headers").items()},
    )
    if changes != HeaderChange():
        yield HttpFilter(headers=changes)


def _forward_auth(item: Reader) -> ForwardAuth:
    """Read a URL or a mapping. The service is filled in once all services are known."""
    section = (
        item.section("forward_auth")
        if isinstance(item.value("forward_auth"), MappingNode)
        else None
    )
    if section is None:
        return ForwardAuth(address=item.text("forward_auth"))
    auth = ForwardAuth(
        address=section.text("address"),
        response_headers=_texts(section, "response_headers"),
        request_headers=_texts(section, "request_headers"),
        response_cookies=_texts(section, "response_cookies"),
        sign_in_url=section.text("sign_in_url"),
    )
    section.done()
    return auth


def _read_tls(item: Reader, route: RouteSpec) -> None:
    """Read `tls: acme`, `tls: cluster` or a mapping. By default, HTTP redirects to HTTPS."""
    value = item.value("tls")
    if value is None:
        return
    tls = RouteTls(redirect=True)
    section = item.section("tls") if isinstance(value, MappingNode) else None
    source = item.text("tls") if section is None else section.text("from")
    if section is not None:
        tls.redirect = section.boolean("redirect", default=True)
        tls.hsts_s = section.duration_s("hsts")
        if section.has("secret"):
            tls.secret = section.text("secret")
        section.done()
    if source == "acme":
        tls.acme = True
    elif source == "cluster":
        tls.cluster = True
    elif source or not tls.secret:
        expected = "acme, cluster, or {secret: NAME}"
        item.error("tls", f"found {source!r}" if source else "has no certificate source", expected)
    route.tls.CopyFrom(tls)


def _policy(item: Reader) -> BackendPolicy:
    policy = BackendPolicy(
        balancing=item.choice("balance", BALANCING, BALANCING_PEAK_EWMA),
        sticky_cookie=item.text("sticky_cookie"),
        version=item.choice("protocol", PROTOCOLS, HTTP_VERSION_1),
        max_in_flight=item.integer("max_in_flight"),
        timeout_s=item.duration_s("timeout"),
        max_body_bytes=item.size_bytes("max_body"),
        send_proxy_protocol=item.boolean("proxy_protocol"),
    )
    if item.has("health_check"):
        policy.health_check.path = item.text("health_check")
    return policy
