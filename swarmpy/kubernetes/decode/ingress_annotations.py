"""Decodes the ingress-nginx annotations of an Ingress.

Source: https://kubernetes.github.io/ingress-nginx/user-guide/nginx-configuration/annotations/
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from swarmpy.core.findings.catalogue.manifest import NO_EFFECT
from swarmpy.core.model.durations import duration_s
from swarmpy.core.routes.auth_address import ALL_COOKIES, AuthAddress
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.decode.restrictions import may_restrict_access
from swarmpy.pb.http_pb2 import (
    BALANCING_CLIENT_HASH,
    BALANCING_PEAK_EWMA,
    BALANCING_ROUND_ROBIN,
    HTTP_VERSION_1,
    HTTP_VERSION_2,
    BackendPolicy,
    BackendTls,
    Cors,
    ForwardAuth,
    HeaderMatch,
    HttpFilter,
    HttpVersion,
    IpAllowList,
    RateLimit,
    Redirect,
)

if TYPE_CHECKING:
    from swarmpy.manifest.reader import Reader

NGINX = "nginx.ingress.kubernetes.io/"
CLASS = "kubernetes.io/ingress.class"
ISSUERS = ("cert-manager.io/cluster-issuer", "cert-manager.io/issuer", "kubernetes.io/tls-acme")
UNSUPPORTED_FEATURES = "swarmpy/also"
"""Set on an encoded Ingress. Lists the route features that no annotation can express."""
BALANCING = {"round_robin": BALANCING_ROUND_ROBIN, "ewma": BALANCING_PEAK_EWMA}
CLIENT_ADDRESS_VARIABLES = ("$remote_addr", "$binary_remote_addr")
PROTOCOLS = {
    "HTTP": (HTTP_VERSION_1, False),
    "HTTPS": (HTTP_VERSION_1, True),
    "GRPC": (HTTP_VERSION_2, False),
    "GRPCS": (HTTP_VERSION_2, True),
}
"""The HTTP version of each backend protocol, and whether it uses TLS."""
ANY_URL, ROOT_URL = "^.*$", "^(https?://[^/]+)/?$"
"""Regular expressions for the URLs to redirect."""
IGNORE_CASE, ANY_SUFFIX = "(?i)", ".*"
"""Prefix and suffix that make a path pattern match as it does in nginx."""
DEFAULT_BURST_MULTIPLIER = 5
"""The default burst size, as a multiple of the rate limit."""
FILTER_ORDER = ("ip_allow_list", "rate_limit", "forward_auth", "redirect")
"""Access checks run first, so that a rejected client does not see a redirect."""
CORS_DEFAULTS = {
    "Allow-Credentials": "true",
    "Allow-Headers": "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,"
    "Content-Type,Range,Authorization",
    "Allow-Methods": "GET, PUT, POST, DELETE, PATCH, OPTIONS",
    "Expose-Headers": "",
    "Max-Age": "1728000",
}
"""By the header's name after Access-Control-, which is the annotation's after cors-."""
ACCESS_RESTRICTIONS = (
    *("auth-tls-secret", "denylist-source-range", "global-rate-limit"),
    *("modsecurity-snippet",),
)
"""Unsupported annotations that restrict access. Ignoring one would admit too many clients."""


@dataclass(slots=True)
class IngressOptions:
    """Settings that apply to all routes of an Ingress."""

    namespace: str
    rewrite_target: str | None = None
    use_regex: bool = False
    """Paths that contain regex characters are treated as regular expressions."""
    ssl_redirect: bool | None = None
    """Whether HTTP requests are redirected to HTTPS. None if no annotation sets it."""
    force_ssl_redirect: bool = False
    """Also for hosts without `tls`."""
    cors: Cors | None = None
    restrictions: list[str] = field(default_factory=list)
    """The unsupported annotations that may restrict access."""
    use_acme: bool = False
    """Whether certificates are obtained through ACME."""
    priority: int = 0
    aliases: list[str] = field(default_factory=list)
    headers: list[HeaderMatch] = field(default_factory=list)
    filters: list[HttpFilter] = field(default_factory=list)
    auth_secret: str = ""
    """The name of the Secret with the basic auth credentials for `realm`."""
    realm: str = ""
    policy: BackendPolicy = field(default_factory=BackendPolicy)
    backend_tls: BackendTls | None = None


def read_ingress_options(item: Reader, namespace: str) -> IngressOptions:
    """Read the annotations, and warn about those that have no effect."""
    options = IngressOptions(namespace)
    metadata = item.section("metadata")
    annotations = metadata.section("annotations") if metadata else None
    for name in annotations.names() if annotations else ():
        assert annotations is not None
        short = name.removeprefix(NGINX)
        if name in ISSUERS:
            options.use_acme = True
        elif name == UNSUPPORTED_FEATURES:
            message = f"the routes use {annotations.text(name)}, which an Ingress cannot express"
            annotations.error(name, message, remedy="change the routes where they were defined")
        elif short == "auth-secret" and not annotations.has(f"{NGINX}auth-type"):
            options.restrictions += [name] if annotations.text(name) else []
        elif name == CLASS or short in SECONDARY_ANNOTATIONS:
            pass
        elif short in READERS:
            READERS[short](annotations, name, options)
        elif short in ACCESS_RESTRICTIONS or may_restrict_access(name, annotations.text(name)):
            options.restrictions.append(name)
        elif "ingress" in name:
            _warn(annotations, name, "has no effect")
    options.filters.sort(
        key=lambda http_filter: FILTER_ORDER.index(http_filter.WhichOneof("filter") or "")
    )
    return options


def _warn(annotations: Reader, name: str, message: str) -> None:
    place, path = annotations.position_of(name), annotations.path_of(name)
    annotations.problems.warn(place, path, message, NO_EFFECT)


def _comma_separated(annotations: Reader, name: str) -> list[str]:
    return [entry.strip() for entry in annotations.text(name).split(",") if entry.strip()]


def _rewrite(annotations: Reader, name: str, options: IngressOptions) -> None:
    options.rewrite_target = annotations.text(name)
    options.use_regex = True


def _use_regex(annotations: Reader, name: str, options: IngressOptions) -> None:
    options.use_regex |= annotations.boolean(name)


def _ssl_redirect(annotations: Reader, name: str, options: IngressOptions) -> None:
    options.ssl_redirect = annotations.boolean(name) or bool(options.ssl_redirect)
    options.force_ssl_redirect |= name.endswith("force-ssl-redirect") and annotations.boolean(name)


def _cors(annotations: Reader, name: str, options: IngressOptions) -> None:
    """Invalid values are no error, as in ingress-nginx. An invalid origin matches no request."""
    if annotations.text(name).lower() == "true":
        origins = _comma_separated(annotations, f"{NGINX}cors-allow-origin")
        options.cors = Cors(origins=origins or ["*"])
        for header, default in CORS_DEFAULTS.items():
            value = " ".join(annotations.text(f"{NGINX}cors-{header.lower()}", default).split())
            options.cors.headers[f"Access-Control-{header}"] = "" if value == "false" else value


def _redirect(annotations: Reader, name: str, options: IngressOptions) -> None:
    is_permanent = name.endswith("permanent-redirect")
    redirect = Redirect(regex=ANY_URL, replacement=annotations.text(name), permanent=is_permanent)
    options.filters.append(HttpFilter(redirect=redirect))


def _app_root(annotations: Reader, name: str, options: IngressOptions) -> None:
    redirect = Redirect(regex=ROOT_URL, replacement=f"${{1}}{annotations.text(name)}")
    options.filters.append(HttpFilter(redirect=redirect))


def _allow_list(annotations: Reader, name: str, options: IngressOptions) -> None:
    ranges = IpAllowList(ranges=_comma_separated(annotations, name))
    options.filters.append(HttpFilter(ip_allow_list=ranges))


def _basic_auth(annotations: Reader, name: str, options: IngressOptions) -> None:
    annotations.choice(name, {"basic": True}, default=True)
    options.auth_secret = annotations.text(f"{NGINX}auth-secret")
    if not options.auth_secret:
        annotations.error(name, "requires auth-secret", "the Secret with the passwords", "add it")
    options.realm = annotations.text(f"{NGINX}auth-realm")


def _forward_auth(annotations: Reader, name: str, options: IngressOptions) -> None:
    address = annotations.text(name)
    try:
        service = AuthAddress(address).service(options.namespace)
    except InvalidInput as error:
        annotations.error(name, error.message, remedy=error.remedy)
        return
    others = (NGINX + other for other in ("auth-proxy-set-headers", "auth-snippet"))
    options.restrictions += filter(annotations.has, others)
    auth = ForwardAuth(
        address=address,
        service=service,
        response_headers=_comma_separated(annotations, f"{NGINX}auth-response-headers"),
        response_cookies=[ALL_COOKIES],
        sign_in_url=annotations.text(f"{NGINX}auth-signin"),
    )
    options.filters.append(HttpFilter(forward_auth=auth))


def _rate_limit(annotations: Reader, name: str, options: IngressOptions) -> None:
    average = annotations.integer(name, 1, least=1)
    burst = average * annotations.integer(
        f"{NGINX}limit-burst-multiplier", DEFAULT_BURST_MULTIPLIER, least=1
    )
    limit = RateLimit(average=average, period_s=60 if name.endswith("rpm") else 1, burst=burst)
    options.filters.append(HttpFilter(rate_limit=limit))


def _cookie(annotations: Reader, name: str, options: IngressOptions) -> None:
    cookie = annotations.text(f"{NGINX}session-cookie-name", "INGRESSCOOKIE")
    options.policy.sticky_cookie = annotations.choice(name, {"cookie": cookie}, "")


def _balancing(annotations: Reader, name: str, options: IngressOptions) -> None:
    options.policy.balancing = annotations.choice(name, BALANCING, BALANCING_PEAK_EWMA)


def _hash_by_client(annotations: Reader, name: str, options: IngressOptions) -> None:
    choices = dict.fromkeys(CLIENT_ADDRESS_VARIABLES, BALANCING_CLIENT_HASH)
    options.policy.balancing = annotations.choice(name, choices, BALANCING_PEAK_EWMA)


def _protocol(annotations: Reader, name: str, options: IngressOptions) -> None:
    options.policy.version, has_tls = annotations.scalar(
        name, f"one of {', '.join(PROTOCOLS)}", _parse_protocol, PROTOCOLS["HTTP"]
    )
    if has_tls:
        options.backend_tls = BackendTls(server_name=_fixed_server_name(annotations))


def _parse_protocol(text: str) -> tuple[HttpVersion.ValueType, bool] | None:
    return PROTOCOLS.get(text.strip().upper())


def _fixed_server_name(annotations: Reader) -> str:
    """Return proxy-ssl-name, or "" if it is not a host name. nginx also accepts variables."""
    from swarmpy.core.validation.route import is_server_name  # noqa: PLC0415  not for listings

    name = annotations.text(f"{NGINX}proxy-ssl-name")
    return name if is_server_name(name) else ""


def _server_name(annotations: Reader, name: str, options: IngressOptions) -> None:
    """Warn if `_protocol` does not use the name."""
    _, has_tls = _parse_protocol(annotations.text(f"{NGINX}backend-protocol")) or PROTOCOLS["HTTP"]
    if not has_tls:
        _warn(annotations, name, "has no effect without backend-protocol HTTPS or GRPCS")
    elif not _fixed_server_name(annotations):
        _warn(annotations, name, "has no effect: it is not a fixed host name")


def _backend_verification(annotations: Reader, name: str, options: IngressOptions) -> None:
    if name.endswith("verify") and annotations.text(name) != "off":
        options.restrictions.append(name)
    elif annotations.text(name) != "off":
        reason = "the backend's certificate is not checked, and no client certificate is sent"
        _warn(annotations, name, f"has no effect: {reason}")


def _body_size(annotations: Reader, name: str, options: IngressOptions) -> None:
    options.policy.max_body_bytes = annotations.size_bytes(name)


def _timeout(annotations: Reader, name: str, options: IngressOptions) -> None:
    options.policy.timeout_s = annotations.scalar(name, "seconds, or 1m", _seconds, 0.0)


def _seconds(text: str) -> float | None:
    return float(text) if text.isdecimal() else duration_s(text)


def _aliases(annotations: Reader, name: str, options: IngressOptions) -> None:
    from swarmpy.manifest.host_names import ascii_hosts  # noqa: PLC0415  listings do not need it

    options.aliases = ascii_hosts(annotations, name, _comma_separated(annotations, name))


def _canary(annotations: Reader, name: str, options: IngressOptions) -> None:
    value = annotations.text(f"{name}-value", "always")
    options.headers.append(HeaderMatch(name=annotations.text(name), value=value))
    options.priority = 1  # takes precedence over the primary Ingress


SECONDARY_ANNOTATIONS = (
    *("auth-realm", "auth-secret", "canary", "canary-by-header-value"),
    *("auth-response-headers", "auth-signin"),
    *("limit-burst-multiplier", "session-cookie-name", "cors-allow-origin"),
    *(f"cors-{header.lower()}" for header in CORS_DEFAULTS),
)
"""Annotations that are read together with another one."""
READERS: Mapping[str, Callable[[Reader, str, IngressOptions], None]] = {
    "affinity": _cookie,
    "allowlist-source-range": _allow_list,
    "app-root": _app_root,
    "auth-type": _basic_auth,
    "auth-url": _forward_auth,
    "backend-protocol": _protocol,
    "canary-by-header": _canary,
    "enable-cors": _cors,
    "force-ssl-redirect": _ssl_redirect,
    "limit-rpm": _rate_limit,
    "limit-rps": _rate_limit,
    "load-balance": _balancing,
    "permanent-redirect": _redirect,
    "proxy-body-size": _body_size,
    "proxy-read-timeout": _timeout,
    "proxy-ssl-name": _server_name,
    "proxy-ssl-secret": _backend_verification,
    "proxy-ssl-verify": _backend_verification,
    "rewrite-target": _rewrite,
    "server-alias": _aliases,
    "ssl-redirect": _ssl_redirect,
    "temporal-redirect": _redirect,
    "upstream-hash-by": _hash_by_client,
    "use-regex": _use_regex,
    "whitelist-source-range": _allow_list,
}
"""Keyed by the name after nginx.ingress.kubernetes.io/."""
