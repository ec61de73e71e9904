"""Client methods for HTTP routes and ingress statistics."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Mapping

from swarmpy.client.calls import Calls
from swarmpy.pb.control_pb2 import (
    ExplainUrlRequest,
    GetIngressRequest,
    GetIngressResponse,
    GetRouteRequest,
    ListRoutesRequest,
    RouteSummary,
    UrlExplanation,
)


class RouteCalls(Calls):
    """Routes are created and removed with the stacks that declare them."""

    async def routes(self, *, stack: str = "") -> list[RouteSummary]:
        """List all routes, or those of one stack, in the order in which they are matched."""
        response = await self._connection.read(
            lambda c: c.ListRoutes, ListRoutesRequest(stack=stack)
        )
        return list(response.routes)

    async def route(self, ref: str) -> RouteSummary:
        """Return one route by ID, unique ID prefix or name. Raises NotFound."""
        return await self._connection.read(lambda c: c.GetRoute, GetRouteRequest(route=ref))

    async def ingress(self) -> GetIngressResponse:
        """Return the counters and upstream statistics of every node's ingress router."""
        return await self._connection.read(lambda c: c.GetIngress, GetIngressRequest())

    async def watch_ingress(self, every_s: float = 2.0) -> AsyncGenerator[GetIngressResponse, None]:
        """Yield the result of `ingress` every `every_s` seconds, indefinitely."""
        while True:
            yield await self.ingress()
            await asyncio.sleep(every_s)

    async def explain_url(
        self,
        url: str,
        *,
        method: str = "GET",
        headers: Mapping[str, str] | None = None,
        client: str = "",
    ) -> UrlExplanation:
        """Return the route that a request matches, and its upstream tasks. Raises InvalidInput."""
        request = ExplainUrlRequest(url=url, method=method, headers=headers, client=client)
        return await self._connection.read(lambda c: c.ExplainUrl, request)
