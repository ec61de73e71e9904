"""Conformance suite for `interfaces.Ingress`, as seen by HTTP clients."""

from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager
from typing import Protocol

from swarmpy.core.routes.table import IngressTable
from swarmpy.interfaces.ingress import Ingress
from swarmpy.pb.http_pb2 import (
    HttpMatch,
    HttpRoute,
    PoolShare,
    Upstream,
    UpstreamPool,
)

TASKS = ("a", "b")
NOBODY = ""
ASKED = 40
"""Requests per check. The chance of missing one of two tasks is below 1 in 10^11."""


class Stage(Protocol):
    """Test fixture: a node with a running router, and tasks that respond with their ids."""

    @property
    def ingress(self) -> Ingress: ...

    def upstream(self, task: str) -> Upstream: ...

    async def ask(self, host: str, path: str = "/") -> tuple[int, str]:
        """Send a request and return its status and the task that served it, or NOBODY."""

    def taken(self) -> AbstractContextManager[str]:
        """Occupy a router port, as another program would, and yield its "address:port"."""


type Promise = Callable[[Stage], Awaitable[None]]


def table(version: int, routes: dict[str, HttpMatch], pool: list[Upstream]) -> IngressTable:
    """Return a table whose routes all use the same upstream pool."""
    return IngressTable(
        version=version,
        routes=[
            HttpRoute(id=name, name=name, matches=[match], shares=[PoolShare(pool_id="p")])
            for name, match in routes.items()
        ],
        pools={"p": UpstreamPool(id="p", name="web:80", upstreams=pool)},
    )


SHOP = {"shop": HttpMatch(hosts=["shop.example"], path="/cart")}


async def met(stage: Stage) -> set[tuple[int, str]]:
    return {await stage.ask("shop.example", "/cart/1") for _ in range(ASKED)}


async def requests_are_spread_over_the_tasks_of_their_route(stage: Stage) -> None:
    assert not await stage.ingress.install(table(1, SHOP, [stage.upstream(t) for t in TASKS]))
    assert await met(stage) == {(200, "a"), (200, "b")}


async def what_no_route_wants_is_not_found(stage: Stage) -> None:
    await stage.ingress.install(IngressTable())
    assert await stage.ask("shop.example", "/cart") == (404, NOBODY)
    await stage.ingress.install(table(1, SHOP, [stage.upstream("a")]))
    assert await stage.ask("shop.example", "/cart") == (200, "a")
    assert await stage.ask("shop.example", "/cartoons") == (404, NOBODY)
    assert await stage.ask("other.example", "/cart") == (404, NOBODY)


async def the_next_request_follows_a_new_table(stage: Stage) -> None:
    for version, task in enumerate("abab"):
        await stage.ingress.install(table(version, SHOP, [stage.upstream(task)]))
        assert await stage.ask("shop.example", "/cart") == (200, task)
        assert (await stage.ingress.report()).table_version == version


async def without_a_task_the_service_is_unavailable(stage: Stage) -> None:
    await stage.ingress.install(table(1, SHOP, []))
    assert await stage.ask("shop.example", "/cart") == (503, NOBODY)


async def answers_are_counted_by_route(stage: Stage) -> None:
    routes = {**SHOP, "rest": HttpMatch()}
    await stage.ingress.install(table(1, routes, [stage.upstream("a")]))
    for path in ("/cart", "/cart", "/", "/cart/1"):
        assert await stage.ask("shop.example", path) == (200, "a")
    counted = {
        route.route_id: dict(route.answers) for route in (await stage.ingress.report()).routes
    }
    assert counted == {"shop": {2: 3}, "rest": {2: 1}}


async def a_port_that_another_program_has_is_named(stage: Stage) -> None:
    with stage.taken() as address:
        closed = await stage.ingress.install(table(1, SHOP, [stage.upstream("a")]))
        assert closed.keys() == {address}
        assert "in use" in closed[address]
        assert (await stage.ingress.report()).closed == closed
    assert not await stage.ingress.install(table(2, SHOP, [stage.upstream("a")]))


PROMISES: tuple[Promise, ...] = (
    requests_are_spread_over_the_tasks_of_their_route,
    what_no_route_wants_is_not_found,
    the_next_request_follows_a_new_table,
    without_a_task_the_service_is_unavailable,
    answers_are_counted_by_route,
    a_port_that_another_program_has_is_named,
)
