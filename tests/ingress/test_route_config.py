"""A worker applies table updates while it serves."""

from dataclasses import replace

from swarmpy.core.routes.table import IngressTable
from swarmpy.ingress.table_diff import diff_tables
from swarmpy.ingress.worker.state import RouteConfig
from swarmpy.pb.http_pb2 import (
    PATH_MATCH_REGEX,
    HttpMatch,
    HttpRoute,
    Upstream,
    UpstreamPool,
)
from tests.ingress.support.backend import backend
from tests.ingress.support.harness import run_worker, table

GET = b"GET / HTTP/1.1\r\nHost: %b\r\nConnection: close\r\n\r\n"


def test_invalid_route_only_affects_its_own_hosts() -> None:
    broken = HttpMatch(hosts=["a.example"], path="(", path_match=PATH_MATCH_REGEX)
    with backend({}) as task:
        good = table(task.port)
        routes = [HttpRoute(id="b", name="bad", matches=[broken]), *good.routes]
        with run_worker(replace(good, routes=routes)) as router:
            statuses = [router.send(GET % host)[9:12] for host in (b"a.example", b"b.example")]
    assert statuses == [b"503", b"200"]


def test_upstream_is_kept_while_any_pool_contains_it() -> None:
    def pools(**tasks: str) -> IngressTable:
        return IngressTable(
            pools={
                name: UpstreamPool(id=name, upstreams=[Upstream(id=one) for one in ids])
                for name, ids in tasks.items()
            }
        )

    config, before = RouteConfig(seed=1), IngressTable()
    known = None
    for after in (pools(p="a"), pools(p="ab", q="a"), pools(q="a"), pools(r="a"), pools(r="b")):
        config.update(diff_tables(before, after))
        wanted = {one.id for pool in after.pools.values() for one in pool.upstreams}
        assert config.upstreams.keys() == wanted
        if "a" in wanted:
            known = known or config.upstreams["a"]
            assert config.upstreams["a"] is known
        before = after
    assert known is not None
    assert known.is_removed


def test_counters_are_kept_for_a_changed_route_and_dropped_for_a_removed_one() -> None:
    before = IngressTable(routes=[HttpRoute(id="a", name="a"), HttpRoute(id="b", name="b")])
    config = RouteConfig(seed=1)
    config.update(diff_tables(IngressTable(), before))
    counters = {route_id: config.route_counters[route_id] for route_id in "ab"}
    config.update(diff_tables(before, IngressTable(routes=[HttpRoute(id="a", name="changed")])))
    assert config.route_counters == {"a": counters["a"]}
