"""Validation of routes. Each error names the field."""

from __future__ import annotations

import pytest

from swarmpy.core.validation.errors import ErrorList
from swarmpy.core.validation.route import check_route
from swarmpy.errors import InvalidInput
from swarmpy.pb.http_pb2 import (
    PATH_MATCH_REGEX,
    BackendPolicy,
    BasicAuth,
    HeaderChange,
    HeaderMatch,
    HttpFilter,
    HttpMatch,
    IpAllowList,
    RateLimit,
    Redirect,
    RouteBackend,
    RouteSpec,
    RouteTls,
)
from swarmpy.pb.types_pb2 import HttpAction

WEB = RouteBackend(service="shop_web", port=80)
HTPASSWD = [
    "ann:$apr1$H6uskkkW$IgXLP6ewTrSuBkTrqE8wj/",
    "bob:$2y$05$c4WoMPo3SXsafkva.HHa6uXQZWr7oboPiC2bT/r7q1BB8I2s0BRqC",
]


def asked(*matches: HttpMatch, **rest: object) -> RouteSpec:
    spec = RouteSpec(name="r", matches=matches, **rest)  # type: ignore[arg-type]
    if "backends" not in rest:
        spec.backends.append(WEB)
    return spec


def doing(**what: object) -> RouteSpec:
    return asked(filters=[HttpFilter(**what)])  # type: ignore[arg-type]


def errors_of(spec: RouteSpec) -> str:
    faults = ErrorList()
    check_route(spec, faults)
    try:
        faults.raise_any()
    except InvalidInput as error:
        return error.message
    return ""


@pytest.mark.parametrize(
    "spec",
    [
        asked(HttpMatch(hosts=["shop.example", "*.shop.example", "localhost"], path="/a")),
        asked(HttpMatch(path="/v[0-9]+/.*", path_match=PATH_MATCH_REGEX, clients=["10.0.0.0/8"])),
        asked(HttpMatch(methods=["GET"], headers=[HeaderMatch(name="X-A", value="b")])),
        asked(HttpMatch(hosts=["a.example"]), tls=RouteTls(acme=True, redirect=True, hsts_s=60)),
        asked(tls=RouteTls(secret="cert")),
        doing(basic_auth=BasicAuth(users=HTPASSWD)),
        doing(redirect=Redirect(regex="^http://a/(.*)", replacement="https://b/${1}?$1")),
        asked(backends=[], filters=[HttpFilter(redirect=Redirect(scheme="https"))]),
        doing(rate_limit=RateLimit(average=0.5, burst=1)),
        asked(policy=BackendPolicy(sticky_cookie="task", health_check=HttpAction(path="/up"))),
    ],
    ids=range(10),
)
def test_valid_routes_are_accepted(spec: RouteSpec) -> None:
    assert errors_of(spec) == ""


@pytest.mark.parametrize(
    ("spec", "fault"),
    [
        (asked(HttpMatch(hosts=["http://a.example"])), "matches[0].hosts[0]: is 'http://a"),
        (asked(HttpMatch(hosts=["a.*.example"])), "matches[0].hosts[0]: is"),
        (asked(HttpMatch(path="a")), "matches[0].path: is 'a', expected a path"),
        (
            asked(HttpMatch(path="(a", path_match=PATH_MATCH_REGEX)),
            "matches[0].path: invalid pattern '(a'",
        ),
        (
            asked(HttpMatch(clients=["10.0.0.1/8"])),
            "matches[0].clients: invalid address range '10.0.0.1/8'",
        ),
        (asked(HttpMatch(methods=["G T"])), "matches[0].methods: has 'G T'"),
        (asked(HttpMatch(headers=[HeaderMatch()])), "matches[0].headers[0].name: has ''"),
        (
            asked(backends=[RouteBackend(service="w")]),
            "backends[0].port: is 0, expected either a port",
        ),
        (asked(tls=RouteTls(acme=True)), "tls.acme: requires a host"),
        (
            asked(HttpMatch(hosts=["*.a.example"]), tls=RouteTls(acme=True)),
            "tls.acme: cannot issue a certificate for '*.a.example'",
        ),
        (doing(strip_prefix="api"), "filters[0].strip_prefix: is 'api'"),
        (
            doing(basic_auth=BasicAuth(users=["ann:hunter2"])),
            "filters[0].basic_auth.users[0]: has an invalid entry",
        ),
        (doing(redirect=Redirect()), "filters[0].redirect: must have exactly one"),
        (
            asked(HttpMatch(path="((a{999}){999}){999}", path_match=PATH_MATCH_REGEX)),
            "invalid pattern",
        ),
        (doing(redirect=Redirect(regex="a", replacement="$x")), "replacement: has '$x'"),
        (doing(headers=HeaderChange(request={"a:": "b"})), "filters[0].headers.request: has 'a:'"),
        (doing(headers=HeaderChange(response={"a": "b\r\nc: d"})), "has a control character in a"),
        (doing(rate_limit=RateLimit()), "filters[0].rate_limit.average: is 0"),
        (doing(ip_allow_list=IpAllowList()), "filters[0].ip_allow_list.ranges: is empty"),
        (asked(filters=[HttpFilter()]), "filters[0]: is empty"),
        (asked(policy=BackendPolicy(sticky_cookie="a b")), "policy.sticky_cookie: has 'a b'"),
        (asked(*[HttpMatch()] * 257), "matches: has 257 entries, expected at most 256"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_invalid_routes_are_rejected_with_the_field_name(spec: RouteSpec, fault: str) -> None:
    assert fault in errors_of(spec)
    assert "hunter2" not in errors_of(spec), "errors must not contain passwords"
