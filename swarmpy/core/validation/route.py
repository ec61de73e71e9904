"""Validates ingress routes: matches, filters, backends, TLS and ACME settings."""

import re
from collections.abc import Iterable, Mapping, Sequence

from swarmpy.core.routes.auth_address import AuthAddress
from swarmpy.core.routes.forward_auth import RESERVED_HEADERS, VARIABLES, fold
from swarmpy.core.routes.pattern import Pattern
from swarmpy.core.routes.ranges import AddressRanges
from swarmpy.core.validation.errors import DURATION_MAX_S, LONG_HOST_NAME, LONG_NAME, ErrorList
from swarmpy.pb.http_pb2 import (
    PATH_MATCH_REGEX,
    BackendPolicy,
    BackendTls,
    Balancing,
    BasicAuth,
    Compression,
    ForwardAuth,
    HttpFilter,
    HttpMatch,
    HttpVersion,
    IpAllowList,
    PathMatch,
    PathRewrite,
    RateLimit,
    Redirect,
    RouteBackend,
    RouteSpec,
    RouteTls,
)
from swarmpy.pb.specs_pb2 import AcmeExternalAccount, AcmeSettings, ClusterSpec

HTPASSWD = re.compile(
    r"[^:\s]+:(\$2[aby]\$\d\d\$[./A-Za-z0-9]{53}"
    r"|\$apr1\$[^$\s]{1,8}\$[./A-Za-z0-9]{22}"
    r"|\$5\$(rounds=\d+\$)?[^$\s]{1,16}\$[./A-Za-z0-9]{43}"
    r"|\$6\$(rounds=\d+\$)?[^$\s]{1,16}\$[./A-Za-z0-9]{86})"
)
TOKEN = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
"""The syntax of header names, methods and cookie names (RFC 9110, 5.6.2)."""
_GROUP = re.compile(r"\$(?:(\d+)|\{(\d+)\}|(.?))")
_SIGN_IN_URL = re.compile(
    rf"(?=https?://|\$scheme://|/)(?:[!%-~]|\$(?:{'|'.join(VARIABLES)})(?![a-z_])){{1,2048}}"
)
RATE_MAX = 1_000_000


def check_filter(http_filter: HttpFilter, errors: ErrorList) -> None:  # noqa: C901  one case per type
    """Validate one HTTP filter."""
    match http_filter.WhichOneof("filter"):
        case "strip_prefix" | "add_prefix" | "replace_prefix" as kind:
            text: str = getattr(http_filter, kind)
            if not re.fullmatch(r"/[^\s?#]*", text):
                errors.add(kind, f"is {text!r}", "a path that begins with /", "correct it")
        case "redirect":
            _check_redirect(http_filter.redirect, errors.under("redirect"))
        case "rewrite_path":
            _check_rewrite(http_filter.rewrite_path, errors.under("rewrite_path"))
        case "headers":
            for side in ("request", "response"):
                _check_headers(getattr(http_filter.headers, side), errors.under(f"headers.{side}"))
        case "basic_auth":
            _check_users(http_filter.basic_auth, errors.under("basic_auth"))
        case "forward_auth":
            _check_forward_auth(http_filter.forward_auth, errors.under("forward_auth"))
        case "rate_limit":
            _check_rate(http_filter.rate_limit, errors.under("rate_limit"))
        case "ip_allow_list":
            _check_ranges(http_filter.ip_allow_list, errors)
        case None:
            errors.add("", "is empty", "one filter action", "remove it")


def _check_redirect(redirect: Redirect, errors: ErrorList) -> None:
    if bool(redirect.scheme) == bool(redirect.regex):
        errors.reject("", "must have exactly one of scheme and regex", "choose one")
    elif redirect.scheme:
        if redirect.scheme not in {"http", "https"}:
            errors.add("scheme", f"is {redirect.scheme!r}", "http or https", "correct it")
        errors.check_number("port", redirect.port, 0, 65535)
    else:
        errors.check_parses("regex", lambda: Pattern(redirect.regex))
        _check_replacement(redirect, errors)


def _check_replacement(redirect: Redirect, errors: ErrorList) -> None:
    if not redirect.replacement:
        errors.add("replacement", "is empty", "a URL", "set the redirect target")
    for found in _GROUP.finditer(redirect.replacement):
        if found[3] is not None:
            expected = "$1 or ${1} to refer to a capture group"
            errors.add("replacement", f"has {found[0]!r}", expected, "correct it")


def _check_rewrite(rewrite: PathRewrite, errors: ErrorList) -> None:
    if not rewrite.regex:
        errors.add("regex", "is empty", "a regular expression", "set it")
    errors.check_parses("regex", lambda: Pattern(rewrite.regex))
    if not re.fullmatch(
        r"(?:[\w/.~%!&'()*+,;=:@-]|\$\d(?!\d)|\$\{\d\})*", rewrite.replacement, re.ASCII
    ):
        expected = "a URL path without a query, with $1 to $9 for groups"
        errors.add("replacement", f"is {rewrite.replacement!r}", expected, "correct it")


def _check_headers(headers: Mapping[str, str], errors: ErrorList) -> None:
    for name, value in headers.items():
        if not TOKEN.fullmatch(name):
            errors.add("", f"has {name!r}", "the name of a header", "correct it")
        if re.search(r"[\x00-\x08\x0a-\x1f\x7f]", value):
            errors.add(
                "", f"has a control character in {name}", "a single line of text", "remove it"
            )


def _check_users(auth: BasicAuth, errors: ErrorList) -> None:
    if not auth.users:
        errors.add("users", "is empty", "at least one user", "add an htpasswd line")
    for i, user in enumerate(auth.users):
        if not HTPASSWD.fullmatch(user):
            expected = "NAME:HASH with bcrypt, APR1, or SHA-256 or SHA-512 crypt"
            name = user.partition(":")[0]
            errors.add(
                f"users[{i}]", f"has an invalid entry for {name!r}", expected, "use htpasswd -nB"
            )


def _check_forward_auth(auth: ForwardAuth, errors: ErrorList) -> None:
    errors.check_parses("address", lambda: AuthAddress(auth.address))
    if auth.service:
        errors.check_name("service", auth.service)
        if auth.address.lower().startswith("https:"):
            errors.reject("address", "cannot use https for a service in the swarm", "use http")
    for field in ("request_headers", "response_headers", "response_cookies"):
        _check_count(field, len(getattr(auth, field)), errors)
        _check_tokens(field, getattr(auth, field), errors)
    for name in auth.response_headers:
        if fold(name.encode()) in RESERVED_HEADERS:
            errors.reject("response_headers", f"has {name}, which the ingress sets", "remove it")
    errors.check_parses("response_headers_regex", lambda: Pattern(auth.response_headers_regex))
    if auth.sign_in_url and not _SIGN_IN_URL.fullmatch(auth.sign_in_url):
        expected = f"a URL or a path, in which $ starts one of {', '.join(VARIABLES)}"
        errors.add("sign_in_url", f"is {auth.sign_in_url!r}", expected, "correct it")


def check_compression(compression: Compression, errors: ErrorList) -> None:
    for field in ("included_types", "excluded_types"):
        _check_count(field, len(getattr(compression, field)), errors)
        for text in getattr(compression, field):
            if not re.fullmatch(r"[\w.+-]+/[\w.+-]+", text, re.ASCII):
                errors.add(field, f"has {text!r}", "a media type such as text/html", "correct it")


def _check_ranges(allowed: IpAllowList, errors: ErrorList) -> None:
    if not allowed.ranges:
        errors.add("ip_allow_list.ranges", "is empty", "at least one address range", "add a range")
    errors.check_parses("ip_allow_list.ranges", lambda: AddressRanges(allowed.ranges))


def _check_rate(limit: RateLimit, errors: ErrorList) -> None:
    if not 0 < limit.average <= RATE_MAX:
        expected = f"more than 0 and at most {RATE_MAX}"
        errors.add("average", f"is {limit.average:g}", expected, "change it")
    errors.check_duration("period_s", limit.period_s)
    errors.check_number("burst", limit.burst, 0, RATE_MAX)


MATCHES_MAX = 256
"""Limit for the matches, filters and backends of a route, and for the hosts of a match."""
WEIGHT_MAX = 1_000_000
PRIORITY_MAX = 1_000_000
MAINTENANCE_PAGE_MAX_BYTES = 64 << 10
CA_MAX_BYTES = 64 << 10
TRUSTED_HEADERS_MAX = 32
HOST_MAX = 253
_LABEL = r"[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?"
HOST = re.compile(rf"(\*\.)?{_LABEL}(\.{_LABEL})*", re.IGNORECASE)


def check_route(spec: RouteSpec, errors: ErrorList) -> None:
    """Validate a route spec."""
    errors.check_name("name", spec.name)
    for field in ("matches", "filters", "backends"):
        _check_count(field, len(getattr(spec, field)), errors)
    for i, match in enumerate(spec.matches):
        _check_match(match, errors.under(f"matches[{i}]"))
    for i, http_filter in enumerate(spec.filters):
        check_filter(http_filter, errors.under(f"filters[{i}]"))
    for i, backend in enumerate(spec.backends):
        _check_backend(backend, errors.under(f"backends[{i}]"))
        errors.check_number(f"backends[{i}].fallback_port", backend.fallback_port, 0, 65535)
    if spec.HasField("tls"):
        _check_tls(spec, spec.tls, errors.under("tls"))
    errors.check_number("priority", spec.priority, -PRIORITY_MAX, PRIORITY_MAX)
    check_compression(spec.compress, errors.under("compress"))
    _check_headers(spec.cors.headers, errors.under("cors.headers"))
    if not all(map(str.isprintable, spec.cors.headers.values())):
        errors.reject("cors.headers", "has an unprintable character", "remove it")
    _check_policy(spec.policy, errors.under("policy"))
    _check_trusted_headers(spec.trusted_headers, errors.under("trusted_headers"))
    if (size := len(spec.maintenance_page)) > MAINTENANCE_PAGE_MAX_BYTES:
        expected = f"at most {MAINTENANCE_PAGE_MAX_BYTES >> 10} KiB"
        errors.add("maintenance_page", f"has {size} bytes", expected, "shorten it")


def _check_trusted_headers(names: Sequence[str], errors: ErrorList) -> None:
    if len(names) > TRUSTED_HEADERS_MAX:
        expected = f"at most {TRUSTED_HEADERS_MAX}"
        errors.add("", f"has {len(names)} entries", expected, "remove some")
    _check_tokens("", names, errors)
    for name in names:
        folded = fold(name.encode())
        if folded in RESERVED_HEADERS:
            errors.reject("", f"has {name}, which the ingress sets", "remove it")
        elif folded == b"proxy":
            errors.reject("", f"has {name}, which CGI programs take for HTTP_PROXY", "remove it")


def check_host(path: str, host: str, errors: ErrorList) -> None:
    """Validate a hostname. Its first label may be the wildcard `*`."""
    if len(host) > HOST_MAX:
        errors.add(path, f"has {len(host)} characters", f"at most {HOST_MAX}", "shorten it")
    elif not HOST.fullmatch(host):
        expected = "a name like shop.example or a wildcard like *.example"
        remedy = "omit the port and scheme" if host.isascii() else "write its ASCII (xn--) form"
        errors.add(path, f"is {host!r}", expected, remedy)


def _check_count(path: str, count: int, errors: ErrorList) -> None:
    if count > MATCHES_MAX:
        errors.add(path, f"has {count} entries", f"at most {MATCHES_MAX}", "split the route")


def _check_match(match: HttpMatch, errors: ErrorList) -> None:
    _check_count("hosts", len(match.hosts), errors)
    for i, host in enumerate(match.hosts):
        check_host(f"hosts[{i}]", host, errors)
    if match.path_match not in PathMatch.values():
        errors.add("path_match", f"is {match.path_match}", "prefix, exact, text or regex", "fix it")
    elif match.path_match == PATH_MATCH_REGEX:
        errors.check_parses("path", lambda: Pattern(match.path))
    elif match.path:
        check_path("path", match.path, errors)
    if match.scheme not in {"", "http", "https"}:
        errors.add("scheme", f"is {match.scheme!r}", "http or https", "omit it to match both")
    _check_tokens("methods", match.methods, errors)
    for i, header in enumerate(match.headers):
        at = errors.under(f"headers[{i}]")
        _check_tokens("name", [header.name], at)
        if header.regex:
            at.check_parses("value", lambda value=header.value: Pattern(value))  # type: ignore[misc]
    errors.check_parses("clients", lambda: AddressRanges(match.clients))
    for i, other in enumerate(match.unless):
        at = errors.under(f"unless[{i}]")
        if other.hosts or other.unless or (other.path and other.path_match != PATH_MATCH_REGEX):
            problem = "cannot have hosts, a nested unless, or a path that is not a regex"
            at.reject("", problem, "match the path with a regex")
        _check_match(other, at)


def check_path(path: str, text: str, errors: ErrorList) -> None:
    """Validate a URL path."""
    if not re.fullmatch(r"/[^\s?#\x00-\x1f]*", text):
        errors.add(path, f"is {text!r}", "a path that begins with /, without ? and #", "correct it")


def _check_tokens(path: str, tokens: Iterable[str], errors: ErrorList) -> None:
    for token in tokens:
        if not TOKEN.fullmatch(token):
            errors.add(path, f"has {token!r}", "letters, digits and '-'", "correct it")


def _check_backend(backend: RouteBackend, errors: ErrorList) -> None:
    errors.check_name("service", backend.service, LONG_HOST_NAME)
    if bool(backend.port) == bool(backend.port_name):
        errors.add(
            "port", f"is {backend.port}", "either a port number or a port name", "set exactly one"
        )
    elif backend.port:
        errors.check_number("port", backend.port, 1, 65535)
    errors.check_number("weight", backend.weight, 0, WEIGHT_MAX)
    errors.check_number("mirror_percent", backend.mirror_percent, 0, 100)
    if backend.weight and backend.mirror_percent:
        errors.reject("weight", "cannot be combined with mirror_percent", "remove one of them")
    _check_backend_tls(backend.tls, errors.under("tls"))


def is_server_name(name: str) -> bool:
    """Return whether a name can be sent with SNI."""
    return (
        bool(HOST.fullmatch(name)) and name.isascii() and len(name) <= HOST_MAX and "*" not in name
    )


def _check_backend_tls(tls: BackendTls, errors: ErrorList) -> None:
    if tls.server_name and not is_server_name(tls.server_name):
        expected = "a host name like unifi.example"
        remedy = "omit any scheme, port and wildcard"
        errors.add("server_name", f"is {tls.server_name!r}", expected, remedy)
    if tls.ca_pem:
        _check_ca(tls.ca_pem, errors.under("ca_pem"))


def _check_ca(pem: str, errors: ErrorList) -> None:
    """Validate the certificates that a backend is checked against. No message quotes them."""
    if "PRIVATE KEY-----" in pem:
        errors.reject("", "contains a private key", "keep only the certificates")
    elif (size := len(pem.encode())) > CA_MAX_BYTES:
        expected = f"at most {CA_MAX_BYTES >> 10} KiB"
        errors.add("", f"has {size} bytes", expected, "keep only the CA of this backend")
    elif not _has_certificates(pem):
        remedy = "if the file is binary, convert it with openssl x509 -inform der"
        errors.add("", "cannot be parsed", "certificates in PEM format", remedy)


def _has_certificates(pem: str) -> bool:
    """Parse with OpenSSL, as the router does. Stricter parsers refuse some old certificates."""
    import ssl  # noqa: PLC0415  few routes need it

    if not pem.isascii():
        return False
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=pem)
    except ssl.SSLError:
        return False
    return True


def _check_tls(spec: RouteSpec, tls: RouteTls, errors: ErrorList) -> None:
    hosts = {host for match in spec.matches for host in match.hosts}
    source = tls.WhichOneof("certificate")
    if source == "secret":
        errors.check_name("secret", tls.secret, LONG_NAME)
    elif source and not hosts:
        errors.reject(source, "requires a host to issue the certificate for", "add a host")
    if source == "acme":
        for host in sorted(hosts):
            if "." not in host.removeprefix("*."):
                problem = f"cannot issue a certificate for {host!r}"
                expected = "a hostname or wildcard with a domain"
                errors.add("acme", problem, expected, "provide the certificate in a secret")
    errors.check_number("hsts_s", tls.hsts_s, 0, 10 * 365 * 86400)


def check_acme(acme: AcmeSettings, errors: ErrorList) -> None:
    """Validate the swarm's ACME settings."""
    if acme.directory and not re.fullmatch(r"https://[^\s/]+/\S*", acme.directory):
        errors.add("directory", f"is {acme.directory!r}", "an https URL", "correct it")
    if acme.email and not re.fullmatch(r"[^\s@]+@[^\s@]+", acme.email):
        errors.add("email", f"is {acme.email!r}", "an email address", "correct it")


def validate_external_account(account: AcmeExternalAccount, settings: ClusterSpec) -> None:
    """Raise InvalidInput for an invalid external account binding. No message contains the key."""
    errors = ErrorList()
    if not settings.acme.directory:
        remedy = "give the directory of the CA that issued the credentials"
        errors.add("acme.directory", "is empty", "a URL when an external account is set", remedy)
    remedy = "copy it from the CA's account page"
    if not re.fullmatch(r"[!-~]{1,256}", account.key_id):
        expected = "1 to 256 ASCII characters without spaces"
        errors.add("acme_external_account.key_id", "is invalid", expected, remedy)
    key = account.hmac_key.rstrip("=")
    if not re.fullmatch(r"[\w+/-]{2,1024}", key, re.ASCII) or len(key) % 4 == 1:
        errors.add("acme_external_account.hmac_key", "is invalid", "a base64url string", remedy)
    errors.raise_any()


def _check_policy(policy: BackendPolicy, errors: ErrorList) -> None:
    if policy.balancing not in Balancing.values():
        errors.add("balancing", f"is {policy.balancing}", "a supported algorithm", "correct it")
    if policy.version not in HttpVersion.values():
        errors.add("version", f"is {policy.version}", "1 or 2", "correct it")
    if policy.sticky_cookie:
        _check_tokens("sticky_cookie", [policy.sticky_cookie], errors)
    errors.check_number("timeout_s", policy.timeout_s, 0, DURATION_MAX_S)
    if policy.HasField("health_check") and policy.health_check.path:
        check_path("health_check.path", policy.health_check.path, errors)
