"""Decodes the ingress-nginx annotations of an Ingress.

Source: https://kubernetes.github.io/ingress-nginx/user-guide/nginx-configuration/annotations/
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from swarmpy.manifest.reader import Reader
from swarmpy.manifest.units import duration_s
from swarmpy.pb.http_pb2 import (
    BALANCING_CLIENT_HASH,
    BALANCING_PEAK_EWMA,
    BALANCING_ROUND_ROBIN,
    HTTP_VERSION_1,
    HTTP_VERSION_2,
    BackendPolicy,
    HeaderMatch,
    HttpFilter,
    IpAllowList,
    RateLimit,
    Redirect,
)

NGINX = "nginx.ingress.kubernetes.io/"
CLASS = "kubernetes.io/ingress.class"
ISSUERS = ("cert-manager.io/cluster-issuer", "cert-manager.io/issuer", "kubernetes.io/tls-acme")
UNSAID = "swarmpy/also"
"""Set on an encoded Ingress. Lists the route features that no annotation can express."""
BALANCING = {"round_robin": BALANCING_ROUND_ROBIN, "ewma": BALANCING_PEAK_EWMA}
BY_CLIENT = ("$remote_addr", "$binary_remote_addr")
PROTOCOLS = {"HTTP": HTTP_VERSION_1, "GRPC": HTTP_VERSION_2}
ALL, FRONT_PAGE = "^.*$", "^(https?://[^/]+)/?$"
"""Regular expressions for the URLs to redirect."""
ANY_CASE, REST = "(?i)", ".*"
"""Prefix and suffix that make a path pattern match as it does in nginx."""
BURST = 5
"""The default burst size, as a multiple of the rate limit."""
IN_ORDER = ("ip_allow_list", "rate_limit", "redirect")
"""Access checks run first, so that a rejected client does not see a redirect."""
GUARDS = (
    *("auth-tls-secret", "auth-url", "denylist-source-range", "global-rate-limit"),
    *("modsecurity-snippet",),
)
"""Unsupported annotations that restrict access. Ignoring one would admit too many clients."""


@dataclass(slots=True)
class Wishes:
    """Settings that apply to all routes of an Ingress."""

    rewrite_target: str | None = None
    has_patterns: bool = False
    """Paths that contain regex characters are treated as regular expressions."""
    redirects: bool | None = None
    """Whether HTTP requests are redirected to HTTPS. None if no annotation sets it."""
    is_issued: bool = False
    """Whether certificates are obtained through ACME."""
    priority: int = 0
    aliases: list[str] = field(default_factory=list)
    headers: list[HeaderMatch] = field(default_factory=list)
    filters: list[HttpFilter] = field(default_factory=list)
    passwords: str = ""
    """The name of the Secret with the basic auth credentials for `realm`."""
    realm: str = ""
    policy: BackendPolicy = field(default_factory=BackendPolicy)


def read_wishes(item: Reader) -> Wishes:
    """Read the annotations, and warn about those that have no effect."""
    wishes = Wishes()
    metadata = item.section("metadata")
    annotations = metadata.section("annotations") if metadata else None
    for name in annotations.names() if annotations else ():
        assert annotations is not None
        short = name.removeprefix(NGINX)
        if name in ISSUERS:
            wishes.is_issued = True
        elif name == UNSAID:
            what = f"the routes use {annotations.text(name)}, which an Ingress cannot express"
            annotations.fault(name, what, remedy="change the routes where they were defined")
        elif name == CLASS or short in COMPANIONS:
            pass
        elif short in READERS:
            READERS[short](annotations, name, wishes)
        elif short in GUARDS:
            remedy = "remove it only if all clients may have access"
            annotations.fault(name, "restricts access but is not supported", remedy=remedy)
        elif "ingress" in name:
            path = annotations.path_of(name)
            annotations.problems.warn(annotations.place_of(name), path, "has no effect")
    wishes.filters.sort(key=lambda one: IN_ORDER.index(one.WhichOneof("filter") or ""))
    return wishes


def _listed(annotations: Reader, name: str) -> list[str]:
    return [one.strip() for one in annotations.text(name).split(",") if one.strip()]


def _rewrite(annotations: Reader, name: str, wishes: Wishes) -> None:
    wishes.rewrite_target = annotations.text(name)
    wishes.has_patterns = True


def _patterns(annotations: Reader, name: str, wishes: Wishes) -> None:
    wishes.has_patterns |= annotations.boolean(name)


def _redirects(annotations: Reader, name: str, wishes: Wishes) -> None:
    wishes.redirects = annotations.boolean(name) or bool(wishes.redirects)


def _redirect(annotations: Reader, name: str, wishes: Wishes) -> None:
    is_permanent = name.endswith("permanent-redirect")
    redirect = Redirect(regex=ALL, replacement=annotations.text(name), permanent=is_permanent)
    wishes.filters.append(HttpFilter(redirect=redirect))


def _first_page(annotations: Reader, name: str, wishes: Wishes) -> None:
    redirect = Redirect(regex=FRONT_PAGE, replacement=f"${{1}}{annotations.text(name)}")
    wishes.filters.append(HttpFilter(redirect=redirect))


def _allowed(annotations: Reader, name: str, wishes: Wishes) -> None:
    ranges = IpAllowList(ranges=_listed(annotations, name))
    wishes.filters.append(HttpFilter(ip_allow_list=ranges))


def _passwords(annotations: Reader, name: str, wishes: Wishes) -> None:
    annotations.choice(name, {"basic": True}, default=True)
    wishes.passwords = annotations.text(f"{NGINX}auth-secret")
    if not wishes.passwords:
        annotations.fault(name, "requires auth-secret", "the Secret with the passwords", "add it")
    wishes.realm = annotations.text(f"{NGINX}auth-realm")


def _rate(annotations: Reader, name: str, wishes: Wishes) -> None:
    average = annotations.integer(name, 1, least=1)
    burst = average * annotations.integer(f"{NGINX}limit-burst-multiplier", BURST, least=1)
    limit = RateLimit(average=average, period_s=60 if name.endswith("rpm") else 1, burst=burst)
    wishes.filters.append(HttpFilter(rate_limit=limit))


def _cookie(annotations: Reader, name: str, wishes: Wishes) -> None:
    cookie = annotations.text(f"{NGINX}session-cookie-name", "INGRESSCOOKIE")
    wishes.policy.sticky_cookie = annotations.choice(name, {"cookie": cookie}, "")


def _balancing(annotations: Reader, name: str, wishes: Wishes) -> None:
    wishes.policy.balancing = annotations.choice(name, BALANCING, BALANCING_PEAK_EWMA)


def _by_client(annotations: Reader, name: str, wishes: Wishes) -> None:
    choices = dict.fromkeys(BY_CLIENT, BALANCING_CLIENT_HASH)
    wishes.policy.balancing = annotations.choice(name, choices, BALANCING_PEAK_EWMA)


def _protocol(annotations: Reader, name: str, wishes: Wishes) -> None:
    wishes.policy.version = annotations.choice(name, PROTOCOLS, HTTP_VERSION_1)


def _body(annotations: Reader, name: str, wishes: Wishes) -> None:
    wishes.policy.max_body_bytes = annotations.size_bytes(name)


def _timeout(annotations: Reader, name: str, wishes: Wishes) -> None:
    wishes.policy.timeout_s = annotations.scalar(name, "seconds, or 1m", _seconds, 0.0)


def _seconds(text: str) -> float | None:
    return float(text) if text.isdecimal() else duration_s(text)


def _aliases(annotations: Reader, name: str, wishes: Wishes) -> None:
    wishes.aliases = _listed(annotations, name)


def _canary(annotations: Reader, name: str, wishes: Wishes) -> None:
    value = annotations.text(f"{name}-value", "always")
    wishes.headers.append(HeaderMatch(name=annotations.text(name), value=value))
    wishes.priority = 1  # takes precedence over the primary Ingress


COMPANIONS = (
    *("auth-realm", "auth-secret", "canary", "canary-by-header-value"),
    *("limit-burst-multiplier", "session-cookie-name"),
)
"""Annotations that are read together with another one."""
READERS: Mapping[str, Callable[[Reader, str, Wishes], None]] = {
    "affinity": _cookie,
    "allowlist-source-range": _allowed,
    "app-root": _first_page,
    "auth-type": _passwords,
    "backend-protocol": _protocol,
    "canary-by-header": _canary,
    "force-ssl-redirect": _redirects,
    "limit-rpm": _rate,
    "limit-rps": _rate,
    "load-balance": _balancing,
    "permanent-redirect": _redirect,
    "proxy-body-size": _body,
    "proxy-read-timeout": _timeout,
    "rewrite-target": _rewrite,
    "server-alias": _aliases,
    "ssl-redirect": _redirects,
    "temporal-redirect": _redirect,
    "upstream-hash-by": _by_client,
    "use-regex": _patterns,
    "whitelist-source-range": _allowed,
}
"""Keyed by the name after nginx.ingress.kubernetes.io/."""
