"""What annotations ask of an Ingress, in the words of ingress-nginx.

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
"""On an Ingress that is printed: what its routes do that no annotation asks for."""
BALANCING = {"round_robin": BALANCING_ROUND_ROBIN, "ewma": BALANCING_PEAK_EWMA}
BY_CLIENT = ("$remote_addr", "$binary_remote_addr")
PROTOCOLS = {"HTTP": HTTP_VERSION_1, "GRPC": HTTP_VERSION_2}
ALL, FRONT_PAGE = "^.*$", "^(https?://[^/]+)/?$"
"""URLs that are redirected."""
ANY_CASE, REST = "(?i)", ".*"
"""Around a pattern, as nginx takes it."""
BURST = 5
"""How many times its rate a client may ask at once, unless it is said."""
IN_ORDER = ("ip_allow_list", "rate_limit", "redirect")
"""Of filters: who may not ask is told nothing."""
GUARDS = (
    *("auth-tls-secret", "auth-url", "denylist-source-range", "global-rate-limit"),
    *("modsecurity-snippet",),
)
"""Without what these ask for, more people would get in than were meant to."""


@dataclass(slots=True)
class Wishes:
    """What holds for all routes of an Ingress."""

    rewrite_target: str | None = None
    has_patterns: bool = False
    """Paths are regular expressions where they look like ones."""
    redirects: bool | None = None
    """Whether plain requests are sent to HTTPS; None where it is not said."""
    is_issued: bool = False
    """Its certificates are got by ACME."""
    priority: int = 0
    aliases: list[str] = field(default_factory=list)
    headers: list[HeaderMatch] = field(default_factory=list)
    filters: list[HttpFilter] = field(default_factory=list)
    passwords: str = ""
    """The Secret that holds those which people are asked for, as `realm` says."""
    realm: str = ""
    policy: BackendPolicy = field(default_factory=BackendPolicy)


def read_wishes(item: Reader) -> Wishes:
    """Read the annotations; those that change nothing here are named in a warning."""
    wishes = Wishes()
    metadata = item.section("metadata")
    annotations = metadata.section("annotations") if metadata else None
    for name in annotations.names() if annotations else ():
        assert annotations is not None
        short = name.removeprefix(NGINX)
        if name in ISSUERS:
            wishes.is_issued = True
        elif name == UNSAID:
            what = f"its routes have {annotations.text(name)}, which an Ingress cannot say"
            annotations.fault(name, what, remedy="change them where they were written")
        elif name == CLASS or short in COMPANIONS:
            pass
        elif short in READERS:
            READERS[short](annotations, name, wishes)
        elif short in GUARDS:
            remedy = "remove it, if everybody may ask"
            annotations.fault(name, "is not supported, and would keep people out", remedy=remedy)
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
        annotations.fault(name, "lacks auth-secret", "the Secret with the passwords", "add it")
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
    wishes.priority = 1  # before the Ingress that it tries something out for


COMPANIONS = (
    *("auth-realm", "auth-secret", "canary", "canary-by-header-value"),
    *("limit-burst-multiplier", "session-cookie-name"),
)
"""Read with others."""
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
"""By the name after nginx.ingress.kubernetes.io/."""
