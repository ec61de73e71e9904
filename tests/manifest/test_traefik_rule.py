"""Traefik rules are translated to equivalent matches."""

import pytest

from swarmpy.core.routes.matcher import Matcher, Rule
from swarmpy.errors import InvalidInput
from swarmpy.manifest.traefik.rule import read_rule

SampleRequest = tuple[str, str, str, str, str]


def get(
    url: str, method: str = "GET", headers: str = "", client: str = "192.0.2.1"
) -> SampleRequest:
    host, slash, path = url.partition("/")
    return host, slash + path, method, headers, client


def rule_matches(rule: str, request: SampleRequest) -> bool:
    host, path, method, headers, client = request
    found = Matcher([[*map(Rule, read_rule(rule))]]).find(
        host.encode(), path.encode(), method.encode(), headers.encode(), client
    )
    return found is not None


@pytest.mark.parametrize(
    ("rule", "yes", "no"),
    [
        ("Host(`a.example`)", [get("a.example/")], [get("b.example/")]),
        ("HostRegexp(`.+`)", [get("a.example/"), get("b/")], []),
        ("HostRegexp(`{any:.*}`) && Path(`/a`)", [get("b/a")], [get("b/")]),
        ("HostRegexp(`^[a-z0-9-]+\\.a\\.b$`)", [get("x.a.b/")], [get("a.b/"), get("x.y.a.b/")]),
        ("HostRegexp(`{sub:[a-z]+}.a.b`, `{x}.c`)", [get("x.a.b/"), get("y.c/")], [get("c/")]),
        ("Host(`a`, `b`)", [get("a/"), get("b/")], [get("c/")]),
        ("Host(`a`) || Host(`b`)", [get("a/"), get("b/")], [get("c/")]),
        ("Host(`A.example`) && PathPrefix(`/api`)", [get("a.example/apis")], [get("a.example/")]),
        ("Path(`/a`)", [get("x/a")], [get("x/a/"), get("x/ab")]),
        ("Path(`/a`, `/b`)", [get("x/a"), get("x/b")], [get("x/c")]),
        ("Path(`/u/{id:[0-9]+}`)", [get("x/u/12")], [get("x/u/ann"), get("x/u/1/2")]),
        ("PathPrefix(`/u/{id}/x`)", [get("x/u/12/xy")], [get("x/u/1/2/x")]),
        ("PathRegexp(`^/v[12]`)", [get("x/v1/a")], [get("x/v3"), get("x/a/v1")]),
        ("Method(`get`, `HEAD`)", [get("x/"), get("x/", "HEAD")], [get("x/", "POST")]),
        ("!Method(`GET`)", [get("x/", "POST")], [get("x/")]),
        ("!PathPrefix(`/a`)", [get("x/b"), get("x/")], [get("x/a"), get("x/ab")]),
        (
            "Host(`a`) && !(Path(`/a`) || Path(`/b`))",
            [get("a/c"), get("a/a/b")],
            [get("a/a"), get("a/b")],
        ),
        (
            "PathPrefix(`/a`) && !(Path(`/a.b`) && Method(`PUT`))",
            [get("x/a.b"), get("x/acb", "PUT")],
            [get("x/a.b", "PUT")],
        ),
        ("!ClientIP(`10.0.0.0/8`)", [get("x/")], [get("x/", client="10.1.1.1")]),
        ("Headers(`X-A`, `b`)", [get("x/", headers="x-a: b")], [get("x/", headers="x-a: bc")]),
        ("HeadersRegexp(`X-A`, `b`)", [get("x/", headers="x-a: abc")], [get("x/", headers="b: a")]),
        ("ClientIP(`10.0.0.0/8`)", [get("x/", client="10.1.1.1")], [get("x/")]),
        (
            'Host(`a`) && (PathPrefix(`/p`) || Method(`PUT`)) || Host("b")',
            [get("a/p"), get("a/", "PUT"), get("b/")],
            [get("a/"), get("c/p")],
        ),
        ("PathPrefix(`/a`) && Path(`/a/b`)", [get("x/a/b")], [get("x/a")]),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_rule_matches_the_same_requests_as_in_traefik(
    rule: str, yes: list[SampleRequest], no: list[SampleRequest]
) -> None:
    assert [request for request in yes if not rule_matches(rule, request)] == []
    assert [request for request in no if rule_matches(rule, request)] == []


@pytest.mark.parametrize(
    ("rule", "why"),
    [
        ("Host(`a`", "unexpected end"),
        ("Host(`a`) Host(`b`)", "unexpected 'Host'"),
        ("Host(`a`) && ", "unexpected end"),
        ("Host(a.example)", "'.example)' at character 7"),
        ("Query(`a`, `b`)", "Query with 2 argument(s) is not supported"),
        ("!Host(`a`)", "! before Host"),
        ("HostRegexp(`(a|b)\\.c`)", "host pattern '(a|b)"),
        ("Host(`a`) && Host(`b`)", "two different values of Host"),
        ("PathPrefix(`/a`) && PathPrefix(`/b`)", "/a and /b cannot be combined"),
        (" && ".join(["(Method(`GET`) || Method(`GET`))"] * 7), "more than 64 alternatives"),
    ],
    ids=lambda value: value[:20],
)
def test_invalid_or_unsupported_rule_is_rejected(rule: str, why: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        read_rule(rule)
    assert why in caught.value.message
