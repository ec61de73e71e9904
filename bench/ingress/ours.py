"""Runs the ingress router as a node does, with one worker."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from bench.process_usage import children
from swarmpy.core.routes.table import IngressTable
from swarmpy.daemon.clock import SystemClock
from swarmpy.ingress.http_router import HttpRouter
from swarmpy.ingress.ports import Port


@asynccontextmanager
async def running(
    ports: Sequence[Port], table: IngressTable
) -> AsyncIterator[tuple[HttpRouter, int]]:
    """Serve `ports` for the duration of the block; yield the router and its worker's pid."""
    router = HttpRouter(ports, SystemClock(), log_every=0)
    before = set(children())
    await router.start()
    try:
        closed = await router.install(table)
        assert not closed, closed
        (worker,) = set(children()) - before
        yield router, worker
    finally:
        await router.close()
