"""Validation of routes. Each error names the field."""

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


def route_spec(*matches: HttpMatch, **rest: object) -> RouteSpec:
    spec = RouteSpec(name="r", matches=matches, **rest)  # type: ignore[arg-type]
    if "backends" not in rest:
        spec.backends.append(WEB)
    return spec


def with_filter(**fields: object) -> RouteSpec:
    return route_spec(filters=[HttpFilter(**fields)])  # type: ignore[arg-type]


def errors_of(spec: RouteSpec) -> str:
    errors = ErrorList()
    check_route(spec, errors)
    try:
        errors.raise_any()
    except InvalidInput as error:
        return error.message
    return ""


@pytest.mark.parametrize(
    "spec",
    [
        route_spec(HttpMatch(hosts=["shop.example", "*.shop.example", "localhost"], path="/a")),
        route_spec(
            HttpMatch(path="/v[0-9]+/.*", path_match=PATH_MATCH_REGEX, clients=["10.0.0.0/8"])
        ),
        route_spec(HttpMatch(methods=["GET"], headers=[HeaderMatch(name="X-A", value="b")])),
        route_spec(
            HttpMatch(hosts=["a.example"]), tls=RouteTls(acme=True, redirect=True, hsts_s=60)
        ),
        route_spec(tls=RouteTls(secret="cert")),
        with_filter(basic_auth=BasicAuth(users=HTPASSWD)),
        with_filter(redirect=Redirect(regex="^http://a/(.*)", replacement="https://b/${1}?$1")),
        route_spec(backends=[], filters=[HttpFilter(redirect=Redirect(scheme="https"))]),
        with_filter(rate_limit=RateLimit(average=0.5, burst=1)),
        route_spec(policy=BackendPolicy(sticky_cookie="task", health_check=HttpAction(path="/up"))),
    ],
    ids=range(10),
)
def test_valid_routes_are_accepted(spec: RouteSpec) -> None:
    assert errors_of(spec) == ""


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (route_spec(HttpMatch(hosts=["http://a.example"])), "matches[0].hosts[0]: is 'http://a"),
        (route_spec(HttpMatch(hosts=["a.*.example"])), "matches[0].hosts[0]: is"),
        (route_spec(HttpMatch(path="a")), "matches[0].path: is 'a', expected a path"),
        (
            route_spec(HttpMatch(path="(a", path_match=PATH_MATCH_REGEX)),
            "matches[0].path: invalid pattern '(a'",
        ),
        (
            route_spec(HttpMatch(clients=["10.0.0.1/8"])),
            "matches[0].clients: invalid address range '10.0.0.1/8'",
        ),
        (route_spec(HttpMatch(methods=["G T"])), "matches[0].methods: has 'G T'"),
        (route_spec(HttpMatch(headers=[HeaderMatch()])), "matches[0].headers[0].name: has ''"),
        (
            route_spec(backends=[RouteBackend(service="w")]),
            "backends[0].port: is 0, expected either a port",
        ),
        (route_spec(tls=RouteTls(acme=True)), "tls.acme: requires a host"),
        (
            route_spec(HttpMatch(hosts=["*.example"]), tls=RouteTls(acme=True)),
            "tls.acme: cannot issue a certificate for '*.example'",
        ),
        (with_filter(strip_prefix="api"), "filters[0].strip_prefix: is 'api'"),
        (
            with_filter(basic_auth=BasicAuth(users=["ann:hunter2"])),
            "filters[0].basic_auth.users[0]: has an invalid entry",
        ),
        (with_filter(redirect=Redirect()), "filters[0].redirect: must have exactly one"),
        (
            route_spec(HttpMatch(path="((a{999}){999}){999}", path_match=PATH_MATCH_REGEX)),
            "invalid pattern",
        ),
        (with_filter(redirect=Redirect(regex="a", replacement="$x")), "replacement: has '$x'"),
        (
            with_filter(headers=HeaderChange(request={"a:": "b"})),
            "filters[0].headers.request: has 'a:'",
        ),
        (
            with_filter(headers=HeaderChange(response={"a": "b\r\nc: d"})),
            "has a control character in a",
        ),
        (with_filter(rate_limit=RateLimit()), "filters[0].rate_limit.average: is 0"),
        (with_filter(ip_allow_list=IpAllowList()), "filters[0].ip_allow_list.ranges: is empty"),
        (route_spec(filters=[HttpFilter()]), "filters[0]: is empty"),
        (route_spec(policy=BackendPolicy(sticky_cookie="a b")), "policy.sticky_cookie: has 'a b'"),
        (route_spec(*[HttpMatch()] * 257), "matches: has 257 entries, expected at most 256"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_invalid_routes_are_rejected_with_the_field_name(spec: RouteSpec, expected: str) -> None:
    assert expected in errors_of(spec)
    assert "hunter2" not in errors_of(spec), "errors must not contain passwords"
