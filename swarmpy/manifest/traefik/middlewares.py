"""Translates Traefik middlewares to route filters.

Source: https://doc.traefik.io/traefik/middlewares/http/overview/
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

from swarmpy.core.model.durations import duration_s
from swarmpy.core.validation.errors import ErrorList
from swarmpy.core.validation.route import check_filter
from swarmpy.manifest.traefik.labels import Labels, UnusableLabel
from swarmpy.pb.http_pb2 import (
    BasicAuth,
    HeaderChange,
    HttpFilter,
    IpAllowList,
    PathRewrite,
    RateLimit,
    Redirect,
)

MIDDLEWARES = "traefik.http.middlewares."
IGNORED = {
    "compress": "responses are not compressed by the router; compress them in the service",
    "retry": "the router already retries requests when that is safe",
    "circuitbreaker": "the router already ejects failing tasks",
    "errors": "custom error pages are not supported; serve them from the service",
    "contenttype": "the router never changes Content-Type",
    "grpcweb": "gRPC-Web is not translated; handle it in the service",
    "inflightreq": "concurrency is limited per task; see max_in_flight in x-swarmpy.ingress",
    "stripprefixregex": "it is not supported; use replacepathregex",
}
"""Unsupported types that do not restrict access. Any other unsupported type is assumed to."""
RESTRICTING = ("basicauth.", "ipallowlist.", "ipwhitelist.", "headers.allowedhosts")
"""Ignoring an unsupported option with one of these prefixes could admit more clients."""
SAFE_TO_IGNORE = ("usersfile", "rejectstatuscode")
"""The exceptions: ignoring these never admits more clients."""

SECURITY_HEADERS = {
    "framedeny": ("X-Frame-Options", "DENY"),
    "customframeoptionsvalue": ("X-Frame-Options", ""),
    "contenttypenosniff": ("X-Content-Type-Options", "nosniff"),
    "browserxssfilter": ("X-XSS-Protection", "1; mode=block"),
    "contentsecuritypolicy": ("Content-Security-Policy", ""),
    "referrerpolicy": ("Referrer-Policy", ""),
    "permissionspolicy": ("Permissions-Policy", ""),
}
"""Maps an option of `headers` to its header and, for a boolean option, the header's value."""


@dataclass(slots=True)
class Middleware:
    """The effect of one middleware on a route."""

    filters: list[HttpFilter] = field(default_factory=list)
    chain: list[str] = field(default_factory=list)
    """The middlewares that a `chain` refers to."""
    max_body_bytes: int = 0


def read_middleware(labels: Labels, name: str) -> Middleware:
    """Translate a middleware. Raises UnusableLabel if its routers must not be deployed."""
    middleware = Middleware()
    kinds = labels.named(f"{MIDDLEWARES}{name}.")
    if not kinds:
        raise UnusableLabel(MIDDLEWARES + name, "the middleware has no type", "add one")
    for kind in sorted(kinds, key=lambda kind: [*READERS, kind].index(kind)):
        group = f"{MIDDLEWARES}{name}.{kind}"
        if kind in IGNORED:
            labels.ignore(group, IGNORED[kind])
        elif kind == "chain":
            middleware.chain = labels.texts(f"{group}.middlewares")
        elif kind == "buffering":
            limit = labels.integer(f"{group}.maxrequestbodybytes", high=2**63)
            middleware.max_body_bytes = limit
        elif kind in READERS:
            middleware.filters += _validated(READERS[kind](labels, f"{group}."), group)
        else:
            raise UnusableLabel(
                group,
                f"middleware type {kind!r} is not supported and may restrict access",
                "use basicauth or ipallowlist, or enforce it in the service and remove it",
            )
        _report_unread_options(labels, f"{MIDDLEWARES}{name}.", kind)
    return middleware


def _validated(filters: Iterator[HttpFilter], group: str) -> Iterator[HttpFilter]:
    for spec in filters:
        errors = ErrorList()
        check_filter(spec, errors)
        if errors.lines:
            raise UnusableLabel(group, errors.lines[0], "")
        yield spec


def _report_unread_options(labels: Labels, prefix: str, kind: str) -> None:
    for label in labels.unread(f"{prefix}{kind}."):
        option = label.removeprefix(prefix)
        if kind == "chain" or (
            option.startswith(RESTRICTING) and not option.endswith(SAFE_TO_IGNORE)
        ):
            raise UnusableLabel(
                label,
                "the option is not supported and affects access control",
                "remove it if the route is safe without it",
            )
        reason = "bodies are streamed" if kind == "buffering" else "the option is not supported"
        labels.ignore(label, reason)


def _replace_path(labels: Labels, prefix: str) -> Iterator[HttpFilter]:
    path = labels.take(f"{prefix}path")
    yield HttpFilter(rewrite_path=PathRewrite(regex="^.*$", replacement=path))


def _replace_path_regex(labels: Labels, prefix: str) -> Iterator[HttpFilter]:
    rewrite = PathRewrite(
        regex=labels.take(f"{prefix}regex").strip(),
        replacement=labels.take(f"{prefix}replacement").strip(),
    )
    yield HttpFilter(rewrite_path=rewrite)


def _strip_prefix(labels: Labels, prefix: str) -> Iterator[HttpFilter]:
    for path in labels.texts(f"{prefix}prefixes"):
        yield HttpFilter(strip_prefix=path)


def _add_prefix(labels: Labels, prefix: str) -> Iterator[HttpFilter]:
    yield HttpFilter(add_prefix=labels.take(f"{prefix}prefix"))


def _redirect_scheme(labels: Labels, prefix: str) -> Iterator[HttpFilter]:
    redirect = Redirect(
        scheme=labels.take(f"{prefix}scheme"),
        port=labels.integer(f"{prefix}port"),
        permanent=labels.flag(f"{prefix}permanent"),
    )
    yield HttpFilter(redirect=redirect)


def _redirect_regex(labels: Labels, prefix: str) -> Iterator[HttpFilter]:
    redirect = Redirect(
        regex=labels.take(f"{prefix}regex"),
        replacement=labels.take(f"{prefix}replacement"),
        permanent=labels.flag(f"{prefix}permanent"),
    )
    yield HttpFilter(redirect=redirect)


def _headers(labels: Labels, prefix: str) -> Iterator[HttpFilter]:
    temporary = labels.flag(f"{prefix}ssltemporaryredirect")
    if labels.flag(f"{prefix}sslredirect") or temporary:
        yield HttpFilter(redirect=Redirect(scheme="https", permanent=not temporary))
    change = HeaderChange()
    for side, part in (
        (change.request, "customrequestheaders"),
        (change.response, "customresponseheaders"),
    ):
        for header, name in labels.below(f"{prefix}{part}."):
            side[header] = labels.take(name)
    seconds = labels.integer(f"{prefix}stsseconds")
    if seconds:
        subdomains = labels.flag(f"{prefix}stsincludesubdomains")
        preload = labels.flag(f"{prefix}stspreload")
        directives = [f"max-age={seconds}", "includeSubDomains" * subdomains, "preload" * preload]
        change.response["Strict-Transport-Security"] = "; ".join(filter(None, directives))
    for option, (header, fixed) in SECURITY_HEADERS.items():
        value = labels.take(f"{prefix}{option}")
        if value and value.lower() != "false":
            change.response[header] = fixed or value
    if change != HeaderChange():
        yield HttpFilter(headers=change)


def _basic_auth(labels: Labels, prefix: str) -> Iterator[HttpFilter]:
    if f"{prefix}usersfile" in labels.values and f"{prefix}users" not in labels.values:
        raise UnusableLabel(
            f"{prefix}usersfile", "user files are not supported", "list the users in a label"
        )
    auth = BasicAuth(
        users=labels.texts(f"{prefix}users"),
        realm=labels.take(f"{prefix}realm"),
        keep_header=not labels.flag(f"{prefix}removeheader"),
    )
    yield HttpFilter(basic_auth=auth)


def _rate_limit(labels: Labels, prefix: str) -> Iterator[HttpFilter]:
    period = labels.take(f"{prefix}period", "1s")
    seconds = duration_s(f"{period}s" if period.isdecimal() else period)
    if seconds is None:
        raise UnusableLabel(
            f"{prefix}period", f"invalid duration {period!r}", "use a value such as 1m30s"
        )
    limit = RateLimit(
        average=labels.integer(f"{prefix}average"),
        period_s=seconds,
        burst=labels.integer(f"{prefix}burst", 1),
    )
    if limit.average:  # 0 means no limit
        yield HttpFilter(rate_limit=limit)


def _ip_allow_list(labels: Labels, prefix: str) -> Iterator[HttpFilter]:
    yield HttpFilter(ip_allow_list=IpAllowList(ranges=labels.texts(f"{prefix}sourcerange")))


READERS: Mapping[str, Callable[[Labels, str], Iterator[HttpFilter]]] = {
    "ipallowlist": _ip_allow_list,
    "ipwhitelist": _ip_allow_list,
    "ratelimit": _rate_limit,
    "redirectscheme": _redirect_scheme,
    "redirectregex": _redirect_regex,
    "headers": _headers,
    "basicauth": _basic_auth,
    "stripprefix": _strip_prefix,
    "replacepath": _replace_path,
    "replacepathregex": _replace_path_regex,
    "addprefix": _add_prefix,
}
"""In the order in which they apply if one middleware has several, as a version 1 frontend does."""
