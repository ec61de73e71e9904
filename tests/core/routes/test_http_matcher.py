"""Route matching."""

import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.routes.matcher import Matcher, Rule, compile_rules
from swarmpy.core.routes.url import normalize_host, target_path
from swarmpy.errors import InvalidInput
from swarmpy.pb.http_pb2 import (
    PATH_MATCH_EXACT,
    PATH_MATCH_PREFIX,
    PATH_MATCH_REGEX,
    PATH_MATCH_TEXT,
    HeaderMatch,
    HttpMatch,
    HttpRoute,
)

PREFIX, EXACT, TEXT, REGEX = PATH_MATCH_PREFIX, PATH_MATCH_EXACT, PATH_MATCH_TEXT, PATH_MATCH_REGEX


def routes(*matches: HttpMatch) -> list[HttpRoute]:
    return [HttpRoute(id=str(number), matches=[one]) for number, one in enumerate(matches)]


def found(
    *matches: HttpMatch,
    host: bytes = b"a.example",
    path: bytes = b"/",
    method: bytes = b"GET",
    headers: bytes = b"",
    client: str = "192.0.2.1",
) -> int | None:
    rule = Matcher(map(compile_rules, routes(*matches))).find(host, path, method, headers, client)
    return None if rule is None else rule.route


@pytest.mark.parametrize(
    ("kind", "wanted", "fits", "does_not"),
    [
        (PREFIX, "/a", ["/a", "/a/", "/a/b", "/a/b/c"], ["/", "/ab", "/b/a", "/A"]),
        (PREFIX, "/a/", ["/a", "/a/", "/a/b"], ["/ab"]),
        (PREFIX, "/a/b", ["/a/b", "/a/b/c"], ["/a", "/a/bc"]),
        (PREFIX, "/", ["/", "/a", "/a/b"], []),
        (PREFIX, "", ["/", "/a"], []),
        (EXACT, "/a", ["/a"], ["/a/", "/", "/a/b"]),
        (EXACT, "/", ["/"], ["/a"]),
        (EXACT, "", ["/", "/a"], []),
        (TEXT, "/a", ["/a", "/ab", "/a/b"], ["/", "/b"]),
        (REGEX, "/v[0-9]+/.*", ["/v1/", "/v22/x"], ["/v1", "/x/v1/"]),
        (REGEX, "", ["/", "/a"], []),
    ],
    ids=str,
)
def test_path_matches_exactly_by_segment_by_text_or_by_regex(
    kind: int, wanted: str, fits: list[str], does_not: list[str]
) -> None:
    match = HttpMatch(path=wanted, path_match=kind)  # type: ignore[arg-type]
    assert [path for path in fits if found(match, path=path.encode()) is None] == []
    assert [path for path in does_not if found(match, path=path.encode()) is not None] == []


@pytest.mark.parametrize(
    ("wanted", "host", "is_match"),
    [
        ("a.example", b"a.example", True),
        ("A.Example", b"a.example", True),
        ("a.example", b"b.example", False),
        ("*.example", b"a.example", True),
        ("*.example", b"a.b.example", False),
        ("*.example", b"example", False),
    ],
    ids=str,
)
def test_host_matches_by_name_or_wildcard(wanted: str, host: bytes, is_match: bool) -> None:
    assert (found(HttpMatch(hosts=["x", wanted]), host=host) is not None) == is_match


@pytest.mark.parametrize(
    ("match", "request_fields"),
    [
        (HttpMatch(methods=["PUT", "POST"]), {"method": b"POST"}),
        (
            HttpMatch(headers=[HeaderMatch(name="X-Team", value="red")]),
            {"headers": b"x-team:  red"},
        ),
        (
            HttpMatch(headers=[HeaderMatch(name="accept", value="text/.*", regex=True)]),
            {"headers": b"A: b\r\nAccept: image/png\r\nAccept: text/html\r\nC: d"},
        ),
        (HttpMatch(clients=["10.0.0.0/8", "2001:db8::/32"]), {"client": "10.1.2.3"}),
        (HttpMatch(clients=["10.0.0.0/8"]), {"client": "::ffff:10.1.2.3"}),
        (HttpMatch(clients=["2001:db8::/32"]), {"client": "2001:db8::1"}),
    ],
    ids=["method", "header", "header by a pattern", "client", "mapped client", "client with IPv6"],
)
def test_method_header_and_client_conditions(
    match: HttpMatch, request_fields: dict[str, bytes]
) -> None:
    assert found(match, HttpMatch()) == 1
    assert found(match, HttpMatch(), **request_fields) == 0  # type: ignore[arg-type]


def test_first_route_in_the_table_wins() -> None:
    matches = [
        HttpMatch(path="/a/b", path_match=REGEX),
        HttpMatch(hosts=["*.example"], path="/a", path_match=TEXT),
        HttpMatch(hosts=["a.example"], path="/a/b", path_match=EXACT),
        HttpMatch(path="/a"),
    ]
    for first in range(len(matches)):
        turned = matches[first:] + matches[:first]
        assert found(*turned, path=b"/a/b") == 0


@pytest.mark.parametrize(
    "match",
    [
        HttpMatch(path="((a{99}){99}){99}", path_match=REGEX),
        HttpMatch(path="(", path_match=REGEX),
        HttpMatch(path=r"(a)\1", path_match=REGEX),
        HttpMatch(path="a" * 1025, path_match=REGEX),
        HttpMatch(clients=["10.0.0.1/8"]),
    ],
    ids=["a bomb", "a syntax error", "a reference back", "a long one", "invalid address range"],
)
def test_invalid_or_expensive_match_is_rejected(match: HttpMatch) -> None:
    with pytest.raises(InvalidInput, match="expected"):
        Rule(match)


@pytest.mark.parametrize(
    ("header", "host"),
    [
        (b"Shop.Example", b"shop.example"),
        (b"shop.example:8080", b"shop.example"),
        (b"shop.example:", b"shop.example"),
        (b"shop.example.", b"shop.example"),
        (b"[2001:db8::1]:443", b"[2001:db8::1]"),
        (b"[2001:db8::1]", b"[2001:db8::1]"),
    ],
    ids=str,
)
def test_host_is_normalized(header: bytes, host: bytes) -> None:
    assert normalize_host(header) == host


@pytest.mark.parametrize(
    ("target", "path"),
    [
        (b"/a?b=/../c", b"/a"),
        (b"/%61dmin", b"/admin"),
        (b"/a%2Fb%20c", b"/a%2Fb%20c"),
        (b"//admin", b"/admin"),
        (b"/x/../admin", b"/admin"),
        (b"/x/%2E%2e/admin", b"/admin"),
        (b"/../../admin", b"/admin"),
        (b"/a/./b/.", b"/a/b/"),
        (b"/a/b/..", b"/a/"),
        (b"/.well-known/x", b"/.well-known/x"),
        (b"/x/..//admin", b"/admin"),
    ],
    ids=str,
)
def test_path_is_normalized(target: bytes, path: bytes) -> None:
    assert target_path(target) == path


# --- comparison with a linear scan

HOSTS = st.sampled_from(["a.example", "b.example", "*.example", "example", "x.a.example"])
PATHS = st.text("/ab", max_size=5).map(lambda text: f"/{text}")
MATCHES = st.builds(
    HttpMatch,
    hosts=st.lists(HOSTS, max_size=2),
    path=PATHS | st.just(""),
    path_match=st.sampled_from([PREFIX, EXACT, TEXT]),
    methods=st.lists(st.sampled_from(["GET", "PUT"]), max_size=1),
    clients=st.lists(st.sampled_from(["10.0.0.0/8", "192.0.2.0/24"]), max_size=1),
)


def reference_match(match: HttpMatch, host: str, path: str, method: str, client: str) -> bool:
    hosts = {host, "*." + host.partition(".")[2]}
    element = match.path.rstrip("/")
    by_path = {
        PREFIX: path == element or path.startswith(element + "/"),
        EXACT: path == match.path,
        TEXT: path.startswith(match.path),
    }
    return (
        (not match.hosts or not hosts.isdisjoint(match.hosts))
        and (not match.path or by_path[match.path_match])
        and (not match.methods or method in match.methods)
        and (
            not match.clients
            or any(
                ipaddress.ip_address(client) in ipaddress.ip_network(one) for one in match.clients
            )
        )
    )


@given(
    st.lists(MATCHES, max_size=12),
    st.sampled_from(["a.example", "b.example", "x.a.example", "example"]),
    PATHS,
    st.sampled_from(["GET", "PUT"]),
    st.sampled_from(["10.0.0.1", "192.0.2.1"]),
)
def test_lookup_agrees_with_a_linear_scan(
    matches: list[HttpMatch], host: str, path: str, method: str, client: str
) -> None:
    first = next(
        (i for i, m in enumerate(matches) if reference_match(m, host, path, method, client)), None
    )
    request_fields = {"host": host.encode(), "path": path.encode(), "method": method.encode()}
    assert found(*matches, client=client, **request_fields) == first


@given(
    st.lists(st.tuples(MATCHES, st.sampled_from(["stays", "goes", "comes"])), max_size=12),
    st.sampled_from([b"a.example", b"b.example", b"x.a.example"]),
    PATHS,
)
def test_updated_matcher_agrees_with_a_new_one(
    fates: list[tuple[HttpMatch, str]], host: bytes, path: str
) -> None:
    before = [(match, fate) for match, fate in fates if fate != "comes"]
    after = [(match, fate) for match, fate in fates if fate != "goes"]
    request_fields = (host, path.encode(), b"GET", b"", "192.0.2.1")
    matcher = Matcher([Rule(match)] for match, _ in before)
    matcher.find(*request_fields)
    matcher.update(
        [place for place, (_, fate) in enumerate(before) if fate == "goes"],
        [(place, [Rule(match)]) for place, (match, fate) in enumerate(after) if fate == "comes"],
    )
    rule = matcher.find(*request_fields)
    fresh = found(*(match for match, _ in after), host=host, path=path.encode())
    assert (rule and rule.route) == fresh
