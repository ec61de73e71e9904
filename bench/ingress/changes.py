"""Measures route lookup, worker memory and update latency with many routes.

`python -m bench.ingress.changes [ROUTES]`
"""

import asyncio
import sys
import time
from collections.abc import Callable, Sequence

from bench.ingress.ours import running
from bench.process_usage import rss_mb
from swarmpy.core.routes.matcher import Matcher, compile_rules
from swarmpy.core.routes.table import IngressTable, TableBuilder
from swarmpy.daemon.gc_tuning import tune_gc
from swarmpy.ingress.http_router import HttpRouter
from swarmpy.ingress.ports import Port
from swarmpy.pb.dispatcher_pb2 import Backend, Frontend, ServiceEndpoints
from swarmpy.pb.http_pb2 import HttpMatch, HttpRoute, RouteBackend, RouteSpec
from swarmpy.pb.objects_pb2 import Route
from swarmpy.pb.types_pb2 import PortConfig

PORT = 19021
TASKS = (18081, 18082)
CHANGES = 200
FINDS = 100_000


def build_route(number: int, service: int) -> Route:
    """Return a route with a host of its own, to a service."""
    return Route(
        id=f"r{number}",
        created_at_ms=number,
        spec=RouteSpec(
            name=f"shop{number}",
            matches=[HttpMatch(hosts=[f"shop{number}.example"], path="/cart")],
            backends=[RouteBackend(service=f"shop{service}", port=80)],
        ),
    )


def build_endpoints(number: int, port: int) -> ServiceEndpoints:
    """Return a service whose only task listens on `port`."""
    backend = Backend(task_id=f"{number}-{port}", host="127.0.0.1", port=port)
    frontend = Frontend(port=PortConfig(target=80), backends=[backend])
    return ServiceEndpoints(id=f"s{number}", name=f"shop{number}", frontends=[frontend])


async def serve_backend(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Act as a backend that responds with its own port."""
    port = writer.get_extra_info("sockname")[1]
    while await reader.readline():
        if not reader.at_eof() and await reader.readuntil(b"\r\n\r\n"):
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n%d" % port)


class Client:
    """Sends sequential requests on one connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def task(self) -> int:
        """Return the port of the task that answers."""
        self._writer.write(b"GET /cart HTTP/1.1\r\nHost: shop0.example\r\n\r\n")
        await self._reader.readuntil(b"\r\n\r\n")
        return int(await self._reader.readexactly(5))


class Node:
    """A node's routes and endpoints. The first route targets one of the first two services."""

    def __init__(self, count: int) -> None:
        self._routes = {f"r{number}": build_route(number, number) for number in range(count)}
        self._services = [build_endpoints(number, TASKS[number % 2]) for number in range(count)]
        self._tables = TableBuilder()

    def table(self) -> IngressTable:
        return self._tables.build(self._routes, self._services)

    def turn(self, port: int) -> IngressTable:
        """Point the first route at the service that listens on `port`."""
        self._routes["r0"] = build_route(0, TASKS.index(port))
        return self.table()

    def move(self, port: int) -> IngressTable:
        """Move the first service's task to `port`."""
        self._services[0] = build_endpoints(0, port)
        return self.table()


async def followed_ms(
    router: HttpRouter, client: Client, change: Callable[[int], IngressTable]
) -> list[float]:
    """Return the sorted delays from each change until requests follow it."""
    took = []
    for number in range(1, CHANGES + 1):
        port = TASKS[number % 2]
        began = time.perf_counter()
        installing = asyncio.create_task(router.install(change(port)))
        while await client.task() != port:
            pass
        took.append((time.perf_counter() - began) * 1000)
        await installing
    return sorted(took)


def find_us(routes: Sequence[HttpRoute]) -> float:
    """Return the CPU time that finding a route takes."""
    matcher = Matcher(map(compile_rules, routes))
    hosts = [b"shop%d.example" % (n * 7919 % len(routes)) for n in range(1000)]
    began = time.process_time()
    for n in range(FINDS):
        matcher.find(hosts[n % 1000], b"/cart/items", b"GET", b"", "192.0.2.1")
    return (time.process_time() - began) / FINDS * 1e6


async def main() -> None:
    tune_gc()  # as a node does
    count = int(sys.argv[1]) if len(sys.argv) > 1 else 10_000
    node = Node(count)
    first = node.table()
    print(f"{count} routes: {find_us(first.routes):.1f} us to find one")
    for port in TASKS:
        await asyncio.start_server(serve_backend, "127.0.0.1", port)
    async with running([Port(PORT, host="127.0.0.1")], first) as (router, worker):
        print(f"the worker has {rss_mb(worker):.0f} MB")
        client = Client(*await asyncio.open_connection("127.0.0.1", PORT))
        for what, change in (("route", node.turn), ("service", node.move)):
            took = await followed_ms(router, client, change)
            p50, p99 = took[CHANGES // 2], took[CHANGES * 99 // 100 - 1]
            print(f"a changed {what} is followed after {p50:.1f} ms, p99 {p99:.1f} ms")
        print(f"then the worker has {rss_mb(worker):.0f} MB")


if __name__ == "__main__":
    asyncio.run(main())
