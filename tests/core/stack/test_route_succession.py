"""Which requests an old route keeps, and which backends a new route inherits."""

from swarmpy.core.stack.route_succession import match_set, previous_backends, remainder
from swarmpy.pb.http_pb2 import HttpMatch, RouteBackend, RouteSpec
from swarmpy.pb.objects_pb2 import Route


def route(service, *hosts, is_restricted=False):
    backends = [RouteBackend(service=service, port=80)]
    spec = RouteSpec(name="r", matches=[HttpMatch(hosts=hosts)], backends=backends)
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
