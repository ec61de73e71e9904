"""Exports routes as `x-swarmpy.ingress` of their backend services."""

from collections.abc import Mapping, Sequence
from copy import deepcopy
from typing import Any

from swarmpy.core.routes.host_redirect import redirects_to
from swarmpy.manifest.compose.ingress import BALANCING, PATHS, PROTOCOLS
from swarmpy.manifest.export.container import ShortName
from swarmpy.manifest.export.formatting import (
    duration,
    keyword_for,
    non_empty,
    remaining_fields,
    take,
)
from swarmpy.manifest.traefik.routers import ROUTERS
from swarmpy.pb.http_pb2 import (
    HTTP_VERSION_2,
    BackendPolicy,
    BackendTls,
    Compression,
    ForwardAuth,
    HttpFilter,
    HttpMatch,
    RateLimit,
    RouteBackend,
    RouteSpec,
    RouteTls,
)
from swarmpy.pb.specs_pb2 import StackSpec


def export_routes(stack: StackSpec, services: dict[str, Any], short: ShortName) -> list[str]:
    """Add a stack's routes to its exported services, and return what could not be exported."""
    missing: list[str] = []
    labelled = {short(entry.name): dict(entry.labels) for entry in stack.services}
    for entry in stack.services:
        labelled[short(entry.name)].update(entry.task.containers[0].labels)
    without_backends = [route for route in stack.routes if not route.backends]
    for route in stack.routes:
        if not route.backends:
            continue
        names = [short(backend.service) for backend in route.backends]
        if any(_is_defined_by_labels(labelled.get(name, {}), short(route.name)) for name in names):
            continue
        if len(route.matches) != 1 or route.matches[0].unless or not set(names) <= services.keys():
            missing.append(f"routes[{route.name}]")
            continue
        item, unsupported = _item(route, short)
        for redirect in [one for one in without_backends if redirects_to(one, route)]:
            item.setdefault("redirect_from", []).extend(redirect.matches[0].hosts)
            without_backends.remove(redirect)
        missing += [f"routes[{route.name}].{field}" for field in unsupported]
        for name, backend in zip(names, route.backends, strict=True):
            own = {**item, **_backend(backend, route.policy)}
            services[name].setdefault("x-swarmpy", {}).setdefault("ingress", []).append(own)
    for route in without_backends:
        if not any(_is_defined_by_labels(one, short(route.name)) for one in labelled.values()):
            missing.append(f"routes[{route.name}]")
    return missing


def _backend(backend: RouteBackend, policy: BackendPolicy) -> dict[str, Any]:
    found = non_empty(
        {"port": backend.port, "weight": backend.weight, "mirror": backend.mirror_percent}
    )
    if backend.HasField("tls"):
        found |= _backend_tls(backend.tls, policy)
    return found


def _backend_tls(tls: BackendTls, policy: BackendPolicy) -> dict[str, Any]:
    ca = {"content": tls.ca_pem} if tls.ca_pem else {}
    settings = non_empty({"ca": ca, "server_name": tls.server_name})
    if policy.version == HTTP_VERSION_2:
        return {"protocol": "grpc", "backend_tls": settings}  # an empty mapping enables TLS too
    return non_empty({"protocol": "https", "backend_tls": settings})


def _is_defined_by_labels(labels: Mapping[str, str], name: str) -> bool:
    """Return whether Traefik labels define the route. The labels are exported anyway."""
    return any(key.lower().startswith(f"{ROUTERS}{name}.".lower()) for key in labels)


def _item(route: RouteSpec, short: ShortName) -> tuple[dict[str, Any], list[str]]:
    rest = deepcopy(route)
    for field in ("name", "backends"):
        rest.ClearField(field)
    (match,) = take(rest, "matches")
    filters, unsupported = _filters(take(rest, "filters"))
    if rest.compress == Compression():
        rest.ClearField("compress")
    page = take(rest, "maintenance_page")
    found = {
        **_match(match),
        "priority": take(rest, "priority"),
        **filters,
        "preserve_path": take(rest, "preserve_path"),
        "compress": route.HasField("compress"),
        "maintenance_page": {"content": page.decode(errors="replace")} if page else {},
        "trusted_headers": take(rest, "trusted_headers"),
        "tls": _tls(take(rest, "tls"), short),
        **_policy(take(rest, "policy") or BackendPolicy()),
    }
    return non_empty(found), unsupported + [
        entry.removeprefix(".") for entry in remaining_fields(rest, "")
    ]


def _match(match: HttpMatch) -> dict[str, Any]:
    return {
        "host": list(match.hosts),
        "path": match.path,
        "path_match": keyword_for(PATHS, match.path_match) if match.path_match else "",
        "method": list(match.methods),
        "header": {entry.name: entry.value for entry in match.headers},
        "client": list(match.clients),
        "scheme": match.scheme,
    }


def _filters(filters: Sequence[HttpFilter]) -> tuple[dict[str, Any], list[str]]:
    found: dict[str, Any] = {}
    unsupported = []
    for entry in filters:
        match entry.WhichOneof("filter"):
            case "ip_allow_list":
                found["allow"] = list(entry.ip_allow_list.ranges)
            case "rate_limit":
                found["rate_limit"] = _rate(entry.rate_limit)
            case "basic_auth":
                found["basic_auth"] = list(entry.basic_auth.users)
            case "forward_auth":
                found["forward_auth"] = _forward_auth(entry.forward_auth)
                if entry.forward_auth.response_headers_regex:
                    unsupported.append("filters.forward_auth.response_headers_regex")
            case "strip_prefix" | "replace_prefix" | "add_prefix" as kind:
                found[kind] = getattr(entry, kind)
            case "headers":
                found["request_headers"] = dict(entry.headers.request)
                found["response_headers"] = dict(entry.headers.response)
            case kind:
                unsupported.append(f"filters.{kind}")
    return found, unsupported


def _forward_auth(auth: ForwardAuth) -> dict[str, Any]:
    return non_empty(
        {
            "address": auth.address,
            "response_headers": list(auth.response_headers),
            "request_headers": list(auth.request_headers),
            "response_cookies": list(auth.response_cookies),
            "sign_in_url": auth.sign_in_url,
        }
    )


def _rate(limit: RateLimit) -> dict[str, Any]:
    period = duration(limit.period_s)
    return non_empty({"average": limit.average, "period": period, "burst": limit.burst})


def _tls(tls: RouteTls | None, short: ShortName) -> dict[str, Any]:
    if tls is None:
        return {}
    source = tls.WhichOneof("certificate")
    certificate = {"secret": short(tls.secret)} if source == "secret" else {"from": source}
    return {**certificate, "redirect": tls.redirect, **non_empty({"hsts": duration(tls.hsts_s)})}


def _policy(policy: BackendPolicy) -> dict[str, Any]:
    return {
        "balance": keyword_for(BALANCING, policy.balancing) if policy.balancing else "",
        "sticky_cookie": policy.sticky_cookie,
        "protocol": keyword_for(PROTOCOLS, policy.version) if policy.version else "",
        "max_in_flight": policy.max_in_flight,
        "timeout": duration(policy.timeout_s),
        "max_body": policy.max_body_bytes,
        "proxy_protocol": policy.send_proxy_protocol,
        "health_check": policy.health_check.path,
    }
