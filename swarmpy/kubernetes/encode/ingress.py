"""Encodes routes as Ingresses, with their other features as ingress-nginx annotations.

A decoded Ingress has one route per backend; these routes are merged again here.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from swarmpy.core.routes.route_parts import is_further_part
from swarmpy.kubernetes.decode.ingress_annotations import (
    ALL,
    ANY_CASE,
    BALANCING,
    FRONT_PAGE,
    ISSUERS,
    NGINX,
    REST,
    UNSAID,
)
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.columns import AGE, NAME
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import given, metadata, size, whole
from swarmpy.pb.http_pb2 import (
    BALANCING_CLIENT_HASH,
    HTTP_VERSION_2,
    PATH_MATCH_EXACT,
    PATH_MATCH_PREFIX,
    PATH_MATCH_REGEX,
    BackendPolicy,
    HttpFilter,
    HttpMatch,
    RouteBackend,
    RouteSpec,
)
from swarmpy.pb.objects_pb2 import Route

BALANCED = {number: word for word, number in BALANCING.items() if number}


def annotations_of(routes: Sequence[RouteSpec]) -> dict[str, str]:
    """Return the annotations for the routes.

    One annotation lists the features that the others cannot express, so that applying the Ingress
    again does not drop them silently.
    """
    found: dict[str, str] = {}
    unsaid: set[str] = set()
    for route in routes:
        if route.HasField("tls"):
            found[f"{NGINX}ssl-redirect"] = str(route.tls.redirect).lower()
            if route.tls.acme:
                found[ISSUERS[0]] = "acme"
            if route.tls.hsts_s:
                unsaid.add("hsts")
        if len(route.backends) > 1:
            unsaid.add("weights")
        for said in (*_of_policy(route.policy), *_of_filters(route.filters), *_of_matches(route)):
            if isinstance(said, str):
                unsaid.add(said)
            else:
                found[f"{NGINX}{said[0]}"] = said[1]
    if unsaid:
        found[UNSAID] = ", ".join(sorted(unsaid))
    return found


def pattern_of(match: HttpMatch) -> str:
    """Return the regex path as the Ingress wrote it, or "" if the match is not such a pattern."""
    is_one = match.path_match == PATH_MATCH_REGEX and match.path.startswith(ANY_CASE)
    return match.path.removeprefix(ANY_CASE).removesuffix(REST) if is_one else ""


def _of_policy(policy: BackendPolicy) -> Iterator[tuple[str, str] | str]:
    for field, value in policy.ListFields():
        if field.name == "sticky_cookie":
            yield "affinity", "cookie"
            yield "session-cookie-name", value
        elif field.name == "max_body_bytes":
            yield "proxy-body-size", size(value).removesuffix("i").lower()
        elif field.name == "timeout_s":
            yield "proxy-read-timeout", f"{whole(value)}s"
        elif field.name == "version" and value == HTTP_VERSION_2:
            yield "backend-protocol", "GRPC"
        elif field.name == "balancing" and value == BALANCING_CLIENT_HASH:
            yield "upstream-hash-by", "$remote_addr"
        elif field.name == "balancing" and value in BALANCED:
            yield "load-balance", BALANCED[value]
        else:
            yield field.name


def _of_filters(filters: Sequence[HttpFilter]) -> Iterator[tuple[str, str] | str]:
    for one in filters:
        kind = one.WhichOneof("filter") or ""
        limit, redirect = one.rate_limit, one.redirect
        if kind == "replace_prefix":
            yield "rewrite-target", one.replace_prefix
        elif kind == "ip_allow_list":
            yield "whitelist-source-range", ",".join(one.ip_allow_list.ranges)
        elif kind == "rate_limit" and limit.period_s in {1, 60} and limit.average:
            yield "limit-rps" if limit.period_s == 1 else "limit-rpm", str(whole(limit.average))
            yield "limit-burst-multiplier", str(whole(limit.burst / limit.average))
        elif kind == "redirect" and redirect.regex == FRONT_PAGE:
            yield "app-root", redirect.replacement.removeprefix("${1}")
        elif kind == "redirect" and redirect.regex == ALL:
            word = "permanent" if redirect.permanent else "temporal"
            yield f"{word}-redirect", redirect.replacement
        else:
            yield kind


def _of_matches(route: RouteSpec) -> Iterator[tuple[str, str] | str]:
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


def ingresses(swarm: Swarm) -> Iterator[Object]:
    rows = sorted(swarm.rows("routes"), key=lambda row: (len(row.spec.name), row.spec.name))
    parts: dict[str, list[Route]] = {}
    for row in rows:
        name = row.spec.name
        owner = name.rpartition("_")[0] if is_further_part(name, parts) else name
        parts.setdefault(owner, []).append(row)
    return (_ingress(swarm, name, routes) for name, routes in parts.items())


def _ingress(swarm: Swarm, name: str, routes: list[Route]) -> Object:
    first = routes[0]
    rules: dict[str, list[Object]] = {}
    certificates = []
    for route in routes:
        hosts = {host: None for match in route.spec.matches for host in match.hosts}
        for match in route.spec.matches:
            for host in match.hosts or [""]:
                paths = rules.setdefault(host, [])
                answering = [one for one in route.spec.backends if not one.mirror_percent]
                paths.extend(_path(swarm, route, match, one) for one in answering)
        if route.spec.HasField("tls"):
            secret = swarm.name(route.spec.tls.secret, route.stack_id)
            certificates.append(given(hosts=list(hosts), secretName=secret))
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
            **given(tls=certificates),
            "rules": [{**given(host=host), "http": {"paths": rules[host]}} for host in rules],
        },
        "status": {"loadBalancer": given(ingress=addresses)},
    }


def _path(swarm: Swarm, route: Route, match: HttpMatch, backend: RouteBackend) -> Object:
    port = given(number=backend.port, name=backend.port_name)
    return {
        "path": pattern_of(match) or match.path or "/",
        "pathType": PATH_TYPES.get(match.path_match, "ImplementationSpecific"),
        "backend": {"service": {"name": swarm.name(backend.service, route.stack_id), "port": port}},
    }


def _addresses(one: Object, _now_s: float) -> str:
    return ",".join(address["ip"] for address in one["status"]["loadBalancer"].get("ingress", ()))


def _hosts(one: Object, _now_s: float) -> str:
    return ",".join(rule.get("host", "*") for rule in one["spec"]["rules"]) or "*"


INGRESS_COLUMNS = (
    NAME,
    Column("CLASS", lambda _one, _: "swarmpy"),
    Column("HOSTS", _hosts),
    Column("ADDRESS", _addresses),
    Column("PORTS", lambda one, _: "80, 443" if "tls" in one["spec"] else "80"),
    AGE,
)
