"""Building a node's routing table from routes and endpoints."""

import itertools
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.routes.matcher import SCHEMES, Matcher, compile_rules
from swarmpy.core.routes.table import IngressTable, TableBuilder, ingress_table
from swarmpy.ingress.table_diff import diff_tables
from swarmpy.pb.dispatcher_pb2 import Backend, Frontend, ServiceEndpoints
from swarmpy.pb.http_pb2 import (
    PATH_MATCH_EXACT,
    BackendPolicy,
    BackendTls,
    HttpMatch,
    HttpRoute,
    RouteBackend,
    RouteSpec,
    UpstreamPool,
)
from swarmpy.pb.objects_pb2 import Route
from swarmpy.pb.types_pb2 import PortConfig


def route(name: str, *matches: HttpMatch, age: int = 1, **spec: object) -> Route:
    return Route(
        id=name,
        created_at_ms=100 - age,
        spec=RouteSpec(name=name, matches=matches, **spec),  # type: ignore[arg-type]
    )


def to(service: str, weight: int = 0, port: int = 80) -> RouteBackend:
    return RouteBackend(service=service, port=port, weight=weight)


def service_endpoints(name: str, *tasks: str, port: int = 80) -> ServiceEndpoints:
    backends = [
        Backend(
            task_id=task,
            node_id=f"n{i}",
            host=f"192.0.2.{i}",
            port=4000,
            address="172.17.0.2",
            target=80,
        )
        for i, task in enumerate(tasks, 1)
    ]
    frontend = Frontend(port=PortConfig(target=port, name="http"), backends=backends)
    return ServiceEndpoints(id=f"id-{name}", name=name, frontends=[frontend])


def order(*routes: Route) -> list[str]:
    return [one.name for one in ingress_table(routes, []).routes]


@pytest.mark.parametrize(
    "routes",
    [
        [route("old", HttpMatch(), age=2), route("new", HttpMatch())],
        [route("first", priority=1), route("long", HttpMatch(hosts=["a.example"], path="/a"))],
        [route("name", HttpMatch(hosts=["a.b"])), route("parent", HttpMatch(hosts=["*.long.b"]))],
        [route("parent", HttpMatch(hosts=["*.b"])), route("any", HttpMatch(path="/long"))],
        [route("deep", HttpMatch(hosts=["*.a.b"])), route("flat", HttpMatch(hosts=["*.b"]))],
        [
            route("exact", HttpMatch(path="/a", path_match=PATH_MATCH_EXACT)),
            route("long", HttpMatch(path="/a/b")),
            route("short", HttpMatch(path="/a")),
        ],
    ],
    ids=["age", "priority", "a name before a parent", "a host", "the longer host", "paths"],
)
def test_route_order_does_not_depend_on_input_order(routes: list[Route]) -> None:
    names = [one.id for one in routes]
    assert all(order(*mixed) == names for mixed in itertools.permutations(routes))


def test_route_has_a_rank_for_each_host_and_path() -> None:
    both = HttpMatch(hosts=["a.example", "*.example", "b.example"], methods=["GET"])
    table = ingress_table([route("two", both), route("one", HttpMatch(hosts=["c.example"]))], [])
    assert [(one.name, list(one.matches[0].hosts)) for one in table.routes] == [
        ("one", ["c.example"]),
        ("two", ["a.example", "b.example"]),
        ("two", ["*.example"]),
    ]
    assert all(one.matches[0].methods == ["GET"] for one in table.routes if one.name == "two")


def shares(table: IngressTable) -> dict[str, int]:
    names = {pool.id: pool.name for pool in table.pools.values()}
    return {names[one.pool_id]: one.weight for one in table.routes[0].shares}


def test_http_is_redirected_to_an_https_route_unless_another_matches() -> None:
    def takers(*routes: Route) -> list[tuple[str, bool]]:
        table = ingress_table(routes, [])
        rules = [
            Matcher(map(compile_rules, table.routes), scheme).find(b"a.b", b"/", b"GET", b"", "")
            for scheme in SCHEMES
        ]
        taken = [table.routes[rule.route] for rule in rules if rule]
        return [(one.name, one.redirect_to_tls) for one in taken]

    secure = route("secure", HttpMatch(hosts=["a.b"], scheme="https"))
    assert takers(secure) == [("secure", True), ("secure", False)]
    plain = route("plain", HttpMatch(scheme="http"))
    assert takers(secure, plain) == [("plain", False), ("secure", False)]


@pytest.mark.parametrize(
    ("weights", "expected"),
    [
        ((0, 0), {"web:80": 1, "next:80": 1}),
        ((90, 10), {"web:80": 90, "next:80": 10}),
        ((1, 0), {"web:80": 1}),
    ],
    ids=["none", "canary", "none of one"],
)
def test_requests_are_shared_by_weight(weights: tuple[int, int], expected: dict[str, int]) -> None:
    backends = [to("web", weights[0]), to("next", weights[1])]
    table = ingress_table(
        [route("r", backends=backends)],
        [service_endpoints("web", "a"), service_endpoints("next", "b")],
    )
    assert shares(table) == expected


def test_backend_without_tasks_gets_no_share_while_another_has_some() -> None:
    r = route("r", backends=[to("web", 9), to("next", 1), to("nobody", 5)])
    assert shares(
        ingress_table([r], [service_endpoints("web", "a"), service_endpoints("next")])
    ) == {"web:80": 9}
    assert shares(ingress_table([r], [service_endpoints("web"), service_endpoints("next")])) == {
        "web:80": 9,
        "next:80": 1,
    }


def test_a_task_of_this_node_is_reached_at_its_own_address() -> None:
    table = ingress_table(
        [route("r", backends=[to("web")])], [service_endpoints("web", "a", "b")], (), "n1"
    )
    (pool,) = table.pools.values()
    assert [(one.task_id, one.host, one.port) for one in pool.upstreams] == [
        ("a", "172.17.0.2", 80),
        ("b", "192.0.2.2", 4000),
    ]


def test_routes_share_a_pool_unless_they_have_a_policy() -> None:
    routes = [
        route("a", backends=[to("web")]),
        route("b", backends=[RouteBackend(service="web", port_name="http")]),
        route("c", backends=[to("web")]),
        route("d", backends=[to("web")], policy=BackendPolicy(timeout_s=5)),
        route("e", backends=[to("web", port=81)]),
    ]
    table = ingress_table(routes, [service_endpoints("web", "a")])
    pools = {one.name: one.shares[0].pool_id for one in table.routes}
    assert pools["a"] == pools["c"] != pools["d"]
    assert {pool.id: len(pool.upstreams) for pool in table.pools.values()} == {
        "id-web:80": 1,
        "id-web:80@d": 1,
        "id-web:http": 1,
        "id-web:81": 0,
    }


def test_load_balancer_takes_precedence_over_a_service_of_the_same_name() -> None:
    service, balancer = service_endpoints("web", "a"), service_endpoints("web", "b")
    balancer.id = "lb"
    balancer.balancer.SetInParent()
    for both in ([service, balancer], [balancer, service]):
        table = ingress_table([route("r", HttpMatch(), backends=[to("web")])], both)
        assert list(table.pools) == ["lb:80"]


# --- incremental updates

NAMES = ["a", "b", "c"]
ROUTES = st.fixed_dictionaries(
    {},
    optional={
        name: st.builds(
            lambda name, host, path, services: route(
                name,
                HttpMatch(hosts=[host], path=path, scheme="https" if path else ""),
                backends=[to(one) for one in services],
            ),
            st.just(name),
            st.sampled_from(["a.example", "*.example"]),
            st.sampled_from(["", "/a"]),
            st.lists(st.sampled_from(NAMES), max_size=2),
        )
        for name in NAMES
    },
)
ENDPOINTS = st.fixed_dictionaries(
    {},
    optional={
        name: st.builds(
            lambda name, tasks: service_endpoints(name, *tasks),
            st.just(name),
            st.lists(st.sampled_from(NAMES), unique=True),
        )
        for name in NAMES
    },
)


@given(st.lists(st.tuples(ROUTES, ENDPOINTS), max_size=5))
def test_incremental_tables_and_diffs_agree_with_a_fresh_table(
    updates: list[tuple[dict[str, Route], dict[str, ServiceEndpoints]]],
) -> None:
    tables, before = TableBuilder(), IngressTable()
    routes, pools = list[HttpRoute](), dict[str, UpstreamPool]()
    for rows, services in updates:
        table = tables.build(rows, services.values())
        fresh = ingress_table(rows.values(), services.values())
        assert table == replace(fresh, version=table.version)
        assert (table is before) == (table == replace(before, version=table.version))
        differs = diff_tables(before, table)
        for place in reversed(differs.routes_gone):
            del routes[place]
        for place, one in zip(differs.places, differs.routes, strict=True):
            routes.insert(place, HttpRoute.FromString(one))
        pools.update({pool.id: pool for pool in map(UpstreamPool.FromString, differs.pools)})
        for gone in differs.pools_gone:
            del pools[gone]
        assert (routes, pools) == (table.routes, table.pools)
        before = table


def test_diff_contains_only_the_changed_route() -> None:
    rows = {
        str(n): route(str(n), HttpMatch(hosts=[f"{n}.b"]), backends=[to("web")]) for n in range(9)
    }
    tables, services = TableBuilder(), [service_endpoints("web", "a")]
    before = tables.build(rows, services)
    rows["4"] = route("4", HttpMatch(hosts=["4.b"], path="/a"), backends=[to("web")])
    differs = diff_tables(before, tables.build(rows, services))
    assert [HttpRoute.FromString(one).id for one in differs.routes] == ["4"]
    assert (list(differs.routes_gone), list(differs.places)) == ([4], [0])
    assert not differs.pools


def test_the_builder_forgets_a_route_that_is_removed_after_its_service() -> None:
    builder = TableBuilder()
    builder.build({"r": Route(id="r", spec={"backends": [{"service": "gone"}]})}, [])
    assert builder._routes_by_service == {"gone": {"r"}}
    builder.build({}, [])
    assert builder._routes_by_service == {}


def test_pools_and_upstreams_are_shared_only_with_equal_tls_settings() -> None:
    settings = [
        None,
        BackendTls(),
        BackendTls(),
        BackendTls(server_name="a"),
        BackendTls(ca_pem="a"),
    ]
    routes = [
        route(f"r{number}", backends=[RouteBackend(service="web", port=80, tls=tls)])
        for number, tls in enumerate(settings)
    ]
    table = ingress_table(routes, [service_endpoints("web", "t1")])
    pools = [table.pools[one.shares[0].pool_id] for one in table.routes]
    upstreams = [pool.upstreams[0] for pool in pools]
    assert [one.tls if one.HasField("tls") else None for one in upstreams] == settings
    assert (pools[0].id, upstreams[0].id) == ("id-web:80", "t1:4000")
    assert len(table.pools) == len({one.id for one in upstreams}) == 4
    assert {one.id.partition(":")[0] for one in upstreams} == {"t1"}
    assert {pool.name for pool in pools} == {"web:80"}


def test_old_tasks_keep_plain_http_during_an_update_to_https() -> None:
    stored = route("web", backends=[RouteBackend(service="web", port=443, tls=BackendTls())])
    stored.previous_backends.append(to("web"))
    endpoints = service_endpoints("web", "old")
    new = Backend(task_id="new", host="192.0.2.9", port=4001, target=443)
    endpoints.frontends.add(port=PortConfig(target=443), backends=[new])
    (pool,) = ingress_table([stored], [endpoints]).pools.values()
    has_tls = {one.task_id: one.HasField("tls") for one in pool.upstreams}
    assert has_tls == {"new": True, "old": False}


def test_the_router_gets_the_trusted_headers() -> None:
    (compiled,) = ingress_table([route("web", trusted_headers=["Remote-User"])], []).routes
    assert compiled.trusted_headers == ["Remote-User"]
