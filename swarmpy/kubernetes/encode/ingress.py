"""Encodes routes as Ingresses, with their other features as ingress-nginx annotations.

A decoded Ingress has one route per backend; these routes are merged again here.
"""

from collections.abc import Iterator, Sequence

from swarmpy.core.routes.auth_address import ALL_COOKIES
from swarmpy.core.routes.route_parts import is_further_part
from swarmpy.kubernetes.decode.ingress_annotations import (
    ANY_SUFFIX,
    ANY_URL,
    BALANCING,
    IGNORE_CASE,
    ISSUERS,
    NGINX,
    PROTOCOLS,
    ROOT_URL,
    UNSUPPORTED_FEATURES,
)
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.columns import AGE, NAME
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import byte_quantity, int_if_whole, metadata, omit_empty
from swarmpy.pb.http_pb2 import (
    BALANCING_CLIENT_HASH,
    PATH_MATCH_EXACT,
    PATH_MATCH_PREFIX,
    PATH_MATCH_REGEX,
    BackendPolicy,
    ForwardAuth,
    HttpFilter,
    HttpMatch,
    RouteBackend,
    RouteSpec,
)
from swarmpy.pb.objects_pb2 import Route

BALANCING_NAMES = {number: name for name, number in BALANCING.items() if number}
PROTOCOL_NAMES = {protocol: name for name, protocol in PROTOCOLS.items()}


def annotations_of(routes: Sequence[RouteSpec]) -> dict[str, str]:
    """Return the annotations for the routes.

    One annotation lists the features that the others cannot express, so that applying the Ingress
    again does not drop them silently.
    """
    annotations: dict[str, str] = {}
    unsupported: set[str] = set()
    for route in routes:
        if route.HasField("tls"):
            annotations[f"{NGINX}ssl-redirect"] = str(route.tls.redirect).lower()
            if route.tls.acme:
                annotations[ISSUERS[0]] = "acme"
            if route.tls.hsts_s:
                unsupported.add("hsts")
        if len(route.backends) > 1:
            unsupported.add("weights")
        unsupported.update(
            field.name
            for field, _ in route.ListFields()
            if field.name in {"compress", "cors", "preserve_path", "trusted_headers"}
        )
        for entry in (
            *_policy_annotations(route.policy),
            *_protocol_annotations(route),
            *_filter_annotations(route.filters),
            *_match_annotations(route),
        ):
            if isinstance(entry, str):
                unsupported.add(entry)
            else:
                annotations[f"{NGINX}{entry[0]}"] = entry[1]
    if unsupported:
        annotations[UNSUPPORTED_FEATURES] = ", ".join(sorted(unsupported))
    return annotations


def pattern_of(match: HttpMatch) -> str:
    """Return the regex path as the Ingress wrote it, or "" if the match is not such a pattern."""
    is_pattern = match.path_match == PATH_MATCH_REGEX and match.path.startswith(IGNORE_CASE)
    return match.path.removeprefix(IGNORE_CASE).removesuffix(ANY_SUFFIX) if is_pattern else ""


def _policy_annotations(policy: BackendPolicy) -> Iterator[tuple[str, str] | str]:
    for field, value in policy.ListFields():
        if field.name == "sticky_cookie":
            yield "affinity", "cookie"
            yield "session-cookie-name", value
        elif field.name == "max_body_bytes":
            yield "proxy-body-size", byte_quantity(value).removesuffix("i").lower()
        elif field.name == "timeout_s":
            yield "proxy-read-timeout", f"{int_if_whole(value)}s"
        elif field.name == "balancing" and value == BALANCING_CLIENT_HASH:
            yield "upstream-hash-by", "$remote_addr"
        elif field.name == "balancing" and value in BALANCING_NAMES:
            yield "load-balance", BALANCING_NAMES[value]
        elif field.name != "version":  # see _protocol_annotations
            yield field.name


def _protocol_annotations(route: RouteSpec) -> Iterator[tuple[str, str] | str]:
    with_tls = [backend.tls for backend in route.backends if backend.HasField("tls")]
    protocol = PROTOCOL_NAMES[route.policy.version, bool(with_tls)]
    if protocol != "HTTP":
        yield "backend-protocol", protocol
    for tls in with_tls:
        if tls.server_name:
            yield "proxy-ssl-name", tls.server_name
        if tls.ca_pem:
            yield "backend_tls.ca"


def _filter_annotations(filters: Sequence[HttpFilter]) -> Iterator[tuple[str, str] | str]:
    for http_filter in filters:
        kind = http_filter.WhichOneof("filter") or ""
        limit, redirect = http_filter.rate_limit, http_filter.redirect
        if kind == "replace_prefix":
            yield "rewrite-target", http_filter.replace_prefix
        elif kind == "ip_allow_list":
            yield "whitelist-source-range", ",".join(http_filter.ip_allow_list.ranges)
        elif kind == "rate_limit" and limit.period_s in {1, 60} and limit.average:
            yield (
                "limit-rps" if limit.period_s == 1 else "limit-rpm",
                str(int_if_whole(limit.average)),
            )
            yield "limit-burst-multiplier", str(int_if_whole(limit.burst / limit.average))
        elif kind == "redirect" and redirect.regex == ROOT_URL:
            yield "app-root", redirect.replacement.removeprefix("${1}")
        elif kind == "redirect" and redirect.regex == ANY_URL:
            name = "permanent" if redirect.permanent else "temporal"
            yield f"{name}-redirect", redirect.replacement
        elif kind == "forward_auth":
            yield from _auth_annotations(http_filter.forward_auth)
        else:
            yield kind


def _auth_annotations(auth: ForwardAuth) -> Iterator[tuple[str, str] | str]:
    yield "auth-url", auth.address
    if auth.response_headers:
        yield "auth-response-headers", ",".join(auth.response_headers)
    if auth.sign_in_url:
        yield "auth-signin", auth.sign_in_url
    if (
        auth.request_headers
        or auth.response_headers_regex
        or auth.response_cookies != [ALL_COOKIES]
    ):
        yield "forward_auth"


def _match_annotations(route: RouteSpec) -> Iterator[tuple[str, str] | str]:
    for match in route.matches:
        for header in match.headers:
            yield "canary-by-header", header.name
            yield "canary-by-header-value", header.value
        if pattern_of(match):
            yield "use-regex", "true"
        elif match.path_match not in {PATH_MATCH_PREFIX, PATH_MATCH_EXACT}:
            yield "path_match"
        if match.methods:
            yield "methods"
        if match.clients:
            yield "clients"


PATH_TYPES = {PATH_MATCH_PREFIX: "Prefix", PATH_MATCH_EXACT: "Exact"}


def ingresses(swarm: ClusterView) -> Iterator[Object]:
    rows = sorted(swarm.rows("routes"), key=lambda route: (len(route.spec.name), route.spec.name))
    parts: dict[str, list[Route]] = {}
    for route in rows:
        name = route.spec.name
        owner = name.rpartition("_")[0] if is_further_part(name, parts) else name
        parts.setdefault(owner, []).append(route)
    return (_ingress(swarm, name, routes) for name, routes in parts.items())


def _ingress(swarm: ClusterView, name: str, routes: list[Route]) -> Object:
    first = routes[0]
    rules: dict[str, list[Object]] = {}
    certificates = []
    for route in routes:
        hosts = {host: None for match in route.spec.matches for host in match.hosts}
        for match in route.spec.matches:
            for host in match.hosts or [""]:
                paths = rules.setdefault(host, [])
                backends = [
                    backend for backend in route.spec.backends if not backend.mirror_percent
                ]
                paths.extend(_path(swarm, route, match, backend) for backend in backends)
        if route.spec.HasField("tls"):
            secret = swarm.name(route.spec.tls.secret, route.stack_id)
            certificates.append(omit_empty(hosts=list(hosts), secretName=secret))
    addresses = [{"ip": address} for address in swarm.node_addresses()]
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": metadata(
            first,
            swarm.name(name, first.stack_id),
            namespace=swarm.namespace(first.stack_id),
            labels=first.spec.labels,
            annotations=annotations_of([route.spec for route in routes]),
        ),
        "spec": {
            **omit_empty(tls=certificates),
            "rules": [{**omit_empty(host=host), "http": {"paths": rules[host]}} for host in rules],
        },
        "status": {"loadBalancer": omit_empty(ingress=addresses)},
    }


def _path(swarm: ClusterView, route: Route, match: HttpMatch, backend: RouteBackend) -> Object:
    port = omit_empty(number=backend.port, name=backend.port_name)
    return {
        "path": pattern_of(match) or match.path or "/",
        "pathType": PATH_TYPES.get(match.path_match, "ImplementationSpecific"),
        "backend": {"service": {"name": swarm.name(backend.service, route.stack_id), "port": port}},
    }


def _addresses(obj: Object, _now_s: float) -> str:
    return ",".join(
        one.get("ip") or one.get("hostname", "")
        for one in obj["status"]["loadBalancer"].get("ingress", ())
    )


def _hosts(obj: Object, _now_s: float) -> str:
    return ",".join(rule.get("host", "*") for rule in obj["spec"].get("rules", ())) or "*"


INGRESS_COLUMNS = (
    NAME,
    Column("CLASS", lambda obj, _: obj["spec"].get("ingressClassName", "swarmpy")),
    Column("HOSTS", _hosts),
    Column("ADDRESS", _addresses),
    Column("PORTS", lambda obj, _: "80, 443" if "tls" in obj["spec"] else "80"),
    AGE,
)
