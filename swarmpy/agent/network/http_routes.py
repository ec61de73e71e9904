"""Turns the routes that managers tell of into what this node's ingress router answers."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping

import structlog

from swarmpy.core.model.protocol import TCP
from swarmpy.core.routes.table import IngressTable, Tables
from swarmpy.interfaces import Ingress
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.http_pb2 import IngressReport, ServerCertificate
from swarmpy.pb.objects_pb2 import Route

log = structlog.get_logger()

RETRY_S = 5.0
"""How long a port that somebody else holds is left alone."""
Closed = Mapping[tuple[str, int], str]
"""Protocol and port -> why it is not open."""


class HttpRoutes:
    """The router runs for as long as there are routes. They stay while no manager answers."""

    def __init__(self, ingress: Ingress | None, node_id: str) -> None:
        """Without an ingress the node is told of no routes, and nothing is done."""
        self._ingress = ingress
        self._tables = Tables(node_id)
        self.routes: dict[str, Route] = {}
        """Changed by the worker, as are the certificates; then `follow` is called."""
        self.certificates: dict[str, ServerCertificate] = {}
        self.closed: Closed = {}
        self.on_closed: Callable[[], None] = lambda: None
        """Called when other ports are closed than before."""
        self._told: Collection[ServiceEndpoints] = ()
        self._told_index = 0
        self._index = 0
        """Of what the router answers by."""
        self._followed = asyncio.Condition()
        self._installed: IngressTable | None = None
        """None while the router does not run."""
        self._news = asyncio.Event()

    def follow(self, told: Collection[ServiceEndpoints], index: int) -> None:
        """Have the routes lead to these services' tasks, as the store was at an index."""
        self._told, self._told_index = told, index
        self._news.set()

    async def until(self, index: int) -> None:
        """Return once no request is routed by what was told before this index."""
        if self._ingress is not None:
            async with self._followed:
                await self._followed.wait_for(lambda: self._index >= index)

    async def answered(self) -> None:
        """Return once no request waits for the answer of a task that has left the routes."""
        if self._ingress is not None and self._installed is not None:
            await self._ingress.answered()

    async def report(self) -> IngressReport:
        """Return how the router does; nothing while it does not run."""
        if self._ingress is None or self._installed is None:
            return IngressReport()
        return await self._ingress.report()

    async def run(self) -> None:
        """Install every change, and what failed again, until cancelled."""
        if self._ingress is None:
            return
        try:
            while True:
                try:
                    async with asyncio.timeout(RETRY_S if self.closed else None):
                        await self._news.wait()
                except TimeoutError:
                    pass
                self._news.clear()
                index = self._told_index
                self._note(await self._install(self._ingress))
                async with self._followed:
                    self._index = index
                    self._followed.notify_all()
        finally:
            if self._installed is not None:
                await self._ingress.close()

    async def _install(self, ingress: Ingress) -> Closed:
        """Return which ports are closed once the router does as it is told."""
        if not self.routes:
            if self._installed is not None:
                self._installed = None
                await ingress.close()
            return {}
        table = self._tables.next(self.routes, self._told, self.certificates.values())
        if self._installed is None:
            await ingress.start()
            self._installed = IngressTable()
        if table is self._installed and not self.closed:
            return {}
        closed = await ingress.install(table)
        self._installed = table
        return {
            (TCP, int(address.rpartition(":")[2])): f"for HTTP: {why}"
            for address, why in closed.items()
        }

    def _note(self, closed: Closed) -> None:
        if closed != self.closed:
            self.closed = closed
            self.on_closed()
