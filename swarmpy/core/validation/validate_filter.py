"""Checks what a route does to requests on their way."""

from __future__ import annotations

import re
from collections.abc import Mapping

from swarmpy.core.routes.pattern import Pattern
from swarmpy.core.routes.ranges import Ranges
from swarmpy.core.validation.errors import Faults
from swarmpy.pb.http_pb2 import BasicAuth, HttpFilter, IpAllowList, RateLimit, Redirect

_HTPASSWD = re.compile(
    r"[^:\s]+:(\$2[aby]\$\d\d\$[./A-Za-z0-9]{53}"
    r"|\$apr1\$[^$\s]{1,8}\$[./A-Za-z0-9]{22}"
    r"|\$5\$(rounds=\d+\$)?[^$\s]{1,16}\$[./A-Za-z0-9]{43}"
    r"|\$6\$(rounds=\d+\$)?[^$\s]{1,16}\$[./A-Za-z0-9]{86})"
)
TOKEN = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
"""What names of headers, methods and cookies are made of (RFC 9110, 5.6.2)."""
_GROUP = re.compile(r"\$(?:(\d+)|\{(\d+)\}|(.?))")
RATE_MAX = 1_000_000


def check_filter(one: HttpFilter, faults: Faults) -> None:
    """Note everything that is wrong with one filter."""
    match one.WhichOneof("filter"):
        case "strip_prefix" | "add_prefix" | "replace_prefix" as kind:
            text: str = getattr(one, kind)
            if not re.fullmatch(r"/[^\s?#]*", text):
                faults.add(kind, f"is {text!r}", "a path that begins with /", "correct it")
        case "redirect":
            _check_redirect(one.redirect, faults.under("redirect"))
        case "headers":
            for side in ("request", "response"):
                _check_headers(getattr(one.headers, side), faults.under(f"headers.{side}"))
        case "basic_auth":
            _check_users(one.basic_auth, faults.under("basic_auth"))
        case "rate_limit":
            _check_rate(one.rate_limit, faults.under("rate_limit"))
        case "ip_allow_list":
            _check_ranges(one.ip_allow_list, faults)
        case None:
            faults.add("", "says nothing", "one thing to do", "remove it")


def _check_redirect(redirect: Redirect, faults: Faults) -> None:
    if bool(redirect.scheme) == bool(redirect.regex):
        faults.add("", "has neither or both of scheme and regex", "one of them", "choose one")
    elif redirect.scheme:
        if redirect.scheme not in {"http", "https"}:
            faults.add("scheme", f"is {redirect.scheme!r}", "http or https", "correct it")
        faults.check_number("port", redirect.port, 0, 65535)
    else:
        faults.check_read("regex", lambda: Pattern(redirect.regex))
        _check_replacement(redirect, faults)


def _check_replacement(redirect: Redirect, faults: Faults) -> None:
    if not redirect.replacement:
        faults.add("replacement", "is empty", "a URL", "write where to")
    for found in _GROUP.finditer(redirect.replacement):
        if found[3] is not None:
            expected = "$1 or ${1} for what the first group found"
            faults.add("replacement", f"has {found[0]!r}", expected, "correct it")


def _check_headers(headers: Mapping[str, str], faults: Faults) -> None:
    for name, value in headers.items():
        if not TOKEN.fullmatch(name):
            faults.add("", f"has {name!r}", "the name of a header", "correct it")
        if re.search(r"[\x00-\x08\x0a-\x1f\x7f]", value):
            faults.add("", f"has a control character in {name}", "text in one line", "remove it")


def _check_users(auth: BasicAuth, faults: Faults) -> None:
    if not auth.users:
        faults.add("users", "is empty", "who may ask", "add a line of htpasswd")
    for i, user in enumerate(auth.users):
        if not _HTPASSWD.fullmatch(user):
            expected = "NAME:HASH with bcrypt, APR1, or SHA-256 or SHA-512 crypt"
            name = user.partition(":")[0]
            faults.add(f"users[{i}]", f"of {name!r} cannot be read", expected, "use htpasswd -nB")


def _check_ranges(allowed: IpAllowList, faults: Faults) -> None:
    if not allowed.ranges:
        faults.add("ip_allow_list.ranges", "is empty", "who may ask", "add a range")
    faults.check_read("ip_allow_list.ranges", lambda: Ranges(allowed.ranges))


def _check_rate(limit: RateLimit, faults: Faults) -> None:
    if not 0 < limit.average <= RATE_MAX:
        expected = f"more than 0, and at most {RATE_MAX}"
        faults.add("average", f"is {limit.average:g}", expected, "change it")
    faults.check_duration("period_s", limit.period_s)
    faults.check_number("burst", limit.burst, 0, RATE_MAX)
