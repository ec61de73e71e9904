"""Translates Traefik middlewares to route filters.

Source: https://doc.traefik.io/traefik/middlewares/http/overview/
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

from swarmpy.core.model.durations import duration_s
from swarmpy.core.validation.errors import ErrorList
from swarmpy.core.validation.route import check_compression, check_filter
from swarmpy.errors import InvalidInput
from swarmpy.manifest.auth_service import auth_service
from swarmpy.manifest.traefik.labels import Labels, UnusableLabel
from swarmpy.pb.http_pb2 import (
    BasicAuth,
    Compression,
    ForwardAuth,
    HeaderChange,
    HttpFilter,
    IpAllowList,
    PathRewrite,
    RateLimit,
    Redirect,
)

MIDDLEWARES = "traefik.http.middlewares."
IGNORED = {
    "retry": "the router already retries requests when that is safe",
    "circuitbreaker": "the router already ejects failing tasks",
    "errors": "custom error pages are not supported; serve them from the service",
    "contenttype": "the router never changes Content-Type",
    "grpcweb": "gRPC-Web is not translated; handle it in the service",
    "inflightreq": "concurrency is limited per task; see max_in_flight in x-swarmpy.ingress",
    "stripprefixregex": "it is not supported; use replacepathregex",
}
"""Unsupported types that do not restrict access. Any other unsupported type is assumed to."""
RESTRICTING = ("basicauth.", "forwardauth.", "ipallowlist.", "ipwhitelist.", "headers.allowedhosts")
"""Ignoring an unsupported option with one of these prefixes could admit more clients."""
SAFE_TO_IGNORE = (
    "usersfile", "rejectstatuscode", "forwardauth.headerfield", "maxbodysize",
    "maxresponsebodysize", "preservelocationheader", "tls.insecureskipverify",
)  # fmt: skip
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
    compress: Compression | None = None


def read_middleware(labels: Labels, name: str, stack: str, names: Mapping[str, str]) -> Middleware:
    """Translate a middleware. Raises UnusableLabel if its routers must not be deployed.

    `stack` and `names` are as for `auth_service`, and describe the stack that defines it.
    """
    middleware = Middleware()
    kinds = labels.named(f"{MIDDLEWARES}{name}.")
    if not kinds:
        raise UnusableLabel(MIDDLEWARES + name, "the middleware has no type", "add one")
    for kind in sorted(kinds, key=lambda kind: [*ORDER, kind].index(kind)):
        group = f"{MIDDLEWARES}{name}.{kind}"
        if kind in IGNORED:
            labels.ignore(group, IGNORED[kind])
        elif kind == "chain":
            middleware.chain = labels.texts(f"{group}.middlewares")
        elif kind == "buffering":
            limit = labels.integer(f"{group}.maxrequestbodybytes", high=2**63)
            middleware.max_body_bytes = limit
        elif kind == "compress":
            middleware.compress = _compression(labels, group)
        elif kind == "forwardauth":
            auth = _forward_auth(labels, f"{group}.", stack, names)
            middleware.filters += _validated(iter([HttpFilter(forward_auth=auth)]), group)
        elif kind in READERS:
            middleware.filters += _validated(READERS[kind](labels, f"{group}."), group)
        else:
            raise UnusableLabel(
                group,
                f"middleware type {kind!r} is not supported and may restrict access",
                "use basicauth, forwardauth or ipallowlist, or enforce it in the service",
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


def _forward_auth(labels: Labels, prefix: str, stack: str, names: Mapping[str, str]) -> ForwardAuth:
    address = labels.take(f"{prefix}address")
    try:
        service = auth_service(address, stack, names)
    except InvalidInput as error:
        raise UnusableLabel(f"{prefix}address", error.message, error.remedy) from None
    labels.flag(f"{prefix}trustforwardheader")  # the cluster's trusted proxies decide that
    for option in ("forwardbody", "preserverequestmethod"):
        if labels.flag(prefix + option):
            message = "the option is not supported and affects access control"
            raise UnusableLabel(
                prefix + option, message, "remove it if the service does not need it"
            )
    return ForwardAuth(
        address=address,
        service=service,
        response_headers=labels.texts(f"{prefix}authresponseheaders"),
        response_headers_regex=labels.take(f"{prefix}authresponseheadersregex"),
        request_headers=labels.texts(f"{prefix}authrequestheaders"),
        response_cookies=labels.texts(f"{prefix}addauthcookiestoresponse"),
        sign_in_url=labels.take(f"{prefix}authsigninurl"),
    )


def _compression(labels: Labels, group: str) -> Compression | None:
    """An invalid option only turns compression off, because the route works without it."""
    try:
        if not labels.flag(group, default=True):
            return None
        compression = Compression(
            included_types=labels.texts(f"{group}.includedcontenttypes"),
            excluded_types=labels.texts(f"{group}.excludedcontenttypes"),
            min_bytes=labels.integer(f"{group}.minresponsebodybytes"),
        )
    except UnusableLabel as error:
        labels.ignore(group, error.message)
        return None
    errors = ErrorList()
    check_compression(compression, errors)
    encodings = labels.texts(f"{group}.encodings")
    if errors.lines or (encodings and "gzip" not in encodings):
        labels.ignore(group, errors.lines[0] if errors.lines else "only gzip is supported")
        return None
    return compression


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
ORDER = (
    "ipallowlist", "ipwhitelist", "ratelimit", "redirectscheme", "redirectregex", "headers",
    "basicauth", "forwardauth", "stripprefix", "replacepath", "replacepathregex", "addprefix",
)  # fmt: skip
"""The order in which they apply if one middleware has several, as a version 1 frontend does."""
