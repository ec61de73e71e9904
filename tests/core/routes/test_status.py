"""The problems that are reported in a route's status."""

from swarmpy.core.routes.reports.status import match_keys, route_problems
from swarmpy.pb.http_pb2 import HttpMatch
from swarmpy.pb.objects_pb2 import LoadBalancer, Route, Service
from swarmpy.pb.specs_pb2 import BalancedPort, LoadBalancerSpec
from tests.core.routes.test_http_table import route, to
from tests.core.scheduler.placement_builders import host, mesh, routed, service

SERVICES: dict[str, Service | LoadBalancer] = {
    "web": service("web", mesh(8080, target=80), routed(81)),
    "on-hosts": service("on-hosts", host(80)),
    "old": LoadBalancer(spec=LoadBalancerSpec(name="old", ports=[BalancedPort(port=90)])),
}


def problems_of(one: Route, *others: Route) -> list[str]:
    rivals = [other for other in (one, *others) if match_keys(other) & match_keys(one)]
    return route_problems(one, rivals, SERVICES.get)


def test_backend_port_must_be_reachable_from_every_node() -> None:
    good = [to("web"), to("web", port=81), to("old", port=90)]
    assert problems_of(route("r", backends=good)) == []
    assert problems_of(route("r")) == ["has no backend service: every response is 503"]
    bad = [to("nobody"), to("on-hosts"), to("web", port=8080)]
    messages = problems_of(route("r", backends=bad))
    assert messages[0] == "points to nobody, which does not exist"
    assert [one.partition(",")[0] for one in messages[1:]] == [
        "points to port 80 of on-hosts",
        "points to port 8080 of web",
    ]


def test_newer_of_two_identical_routes_is_reported_as_shadowed() -> None:
    requested = HttpMatch(hosts=["a.example", "b.example"], path="/x")
    web = [to("web")]
    old = route("old", requested, age=2, backends=web)
    new = route("new", HttpMatch(hosts=["A.example"], path="/x"), backends=web)
    assert problems_of(old, new) == []
    assert problems_of(new, old) == ["is shadowed by route old for a.example/x"]
    assert problems_of(route("new", HttpMatch(hosts=["a.example"]), backends=web), old) == []
