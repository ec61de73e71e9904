"""Which requests an old route keeps, and which backends a new route inherits."""

from itertools import permutations

import pytest

from swarmpy.core.routes.matcher import ranked_routes
from swarmpy.core.routes.reports.status import shadowed_matches
from swarmpy.core.stack.route_succession import (
    match_set,
    path_specificity,
    previous_backends,
    previous_prefixes,
    remainder,
)
from swarmpy.pb.http_pb2 import HttpMatch, RouteBackend, RouteSpec
from swarmpy.pb.objects_pb2 import Route

EVERY_PATH = [
    {},
    {"path": "/"},
    {"path": "/", "path_match": "PATH_MATCH_TEXT"},
    {"path": "^/.*$", "path_match": "PATH_MATCH_REGEX"},
    {"path_match": "PATH_MATCH_EXACT"},
]
SPELLINGS = [*permutations(EVERY_PATH, 2), *permutations([{"path": "/a"}, {"path": "/a/"}])]


def route(service, *hosts, is_restricted=False, **match):
    backends = [RouteBackend(service=service, port=80)]
    spec = RouteSpec(name="r", matches=[HttpMatch(hosts=hosts, **match)], backends=backends)
    if is_restricted:
        spec.filters.add().basic_auth.SetInParent()
    return spec


def inherited(new, *old):
    return [one.service for one in previous_backends(new, (Route(spec=spec) for spec in old))]


def test_an_old_route_keeps_only_the_hosts_that_no_new_route_matches():
    old = route("web", "a.example", "B.example")
    assert remainder(old, match_set([route("app", "b.example")])) == route("web", "a.example")
    assert remainder(old, match_set([route("app", "a.example", "b.example")])) is None
    assert remainder(route("web"), match_set([old])) == route("web")


def test_a_route_inherits_from_the_routes_with_its_requests_whatever_their_names():
    old = (route("web", "a.example"), route("admin", "b.example"))
    assert inherited(route("app", "a.example"), *old) == ["web"]
    assert inherited(route("web", "a.example"), *old) == []


def test_a_route_does_not_inherit_a_backend_without_its_restrictions():
    old = route("admin", "a.example", is_restricted=True)
    assert inherited(route("app", "a.example"), old) == []
    assert inherited(route("app", "a.example", is_restricted=True), old) == ["admin"]


@pytest.mark.parametrize(("before", "after"), SPELLINGS)
def test_another_spelling_of_a_path_replaces_the_old_route(before, after):
    old, new = route("web", **before), route("app", **after)
    assert inherited(new, old) == ["web"]
    assert remainder(old, match_set([new])) is None


@pytest.mark.parametrize(
    ("wide", "narrow"),
    [
        (route("wide"), route("narrow", "a.example")),
        (route("wide", "*.example"), route("narrow", "a.example")),
        (route("wide", path="/a"), route("narrow", path="/a/b")),
        (route("wide"), route("narrow", path="/", methods=["GET"])),
    ],
    ids=["host", "wildcard", "path", "method"],
)
def test_only_a_narrower_route_inherits(wide, narrow):
    assert inherited(narrow, wide) == ["wide"]
    assert inherited(wide, narrow) == [], "that would expose more of the old service"


def test_a_narrower_route_inherits_only_what_served_its_requests():
    old = (route("web"), route("api", path="/a"), route("admin", path="/b", is_restricted=True))
    assert inherited(route("api", path="/a"), *old) == []
    new = route("app", path="/a/x")
    assert inherited(new, *old) == ["api"]
    assert inherited(route("app", path="/b/x"), *old) == []
    new.filters.add(strip_prefix="/a")
    assert inherited(new, *old) == []


def test_an_old_version_keeps_its_prefix_only_for_the_requests_that_it_had():
    old, new = route("web", "a.example"), route("web", "a.example")
    assert previous_prefixes(new, [old]) is None
    stripping = old.filters.add(strip_prefix="/api")
    assert previous_prefixes(new, [old]) == [stripping]
    assert previous_prefixes(old, [new]) == []
    assert previous_prefixes(route("web", "a.example", "b.example"), [old]) is None
    old.filters.add().forward_auth.SetInParent()
    assert previous_prefixes(new, [old]) is None


def stored(name, at_ms, match, predecessors=(), rivals=()):
    spec = route(name, "a.example", **match)
    paths = path_specificity(spec, predecessors, rivals)
    return Route(id=name, created_at_ms=at_ms, spec=spec, path_specificity=paths)


def winner(*routes):
    [(_, first, _)] = shadowed_matches(routes)
    return first.id


@pytest.mark.parametrize(("one", "other"), SPELLINGS)
def test_the_spelling_of_a_path_moves_no_requests_between_stacks(one, other):
    shop = stored("shop", 1, one)
    assert winner(shop, stored("blog", 2, other, rivals=[shop])) == "shop"
    blog = stored("blog", 2, one, rivals=[shop])
    assert winner(shop, stored("blog", 2, other, [blog], [shop])) == "shop"
    assert winner(stored("shop", 1, other, [shop], [blog]), blog) == "shop"


def test_routes_of_an_earlier_release_keep_their_order_also_when_they_are_rewritten():
    shop, blog = stored("shop", 1, {}), stored("blog", 2, {"path": "/"})
    assert winner(shop, blog) == "blog"
    for match in EVERY_PATH:
        assert winner(shop, stored("blog", 2, match, [blog], [shop])) == "blog"
        assert winner(stored("shop", 1, match, [shop], [blog]), blog) == "blog"


def test_a_route_with_a_further_condition_still_ranks_by_its_own_path():
    shop = stored("shop", 1, {})
    canary = stored("canary", 2, {"path": "/", "clients": ["10.0.0.0/8"]}, rivals=[shop])
    assert [one.id for one, _ in ranked_routes([shop, canary])] == ["canary", "shop"]
