"""Client methods for HTTP routes and ingress statistics."""

import asyncio
from collections.abc import AsyncGenerator, Mapping, Sequence

from swarmpy.client.api.calls import Calls
from swarmpy.core.routes.access_log import check_filters, passes_filters
from swarmpy.errors import InvalidInput
from swarmpy.pb.access_log_pb2 import AccessLogPage, AccessLogQuery, GetAccessLogRequest
from swarmpy.pb.control_pb2 import (
    ExplainUrlRequest,
    GetIngressRequest,
    GetIngressResponse,
    GetRouteRequest,
    ListRoutesRequest,
    RouteSummary,
    UrlExplanation,
)

_FOLLOW_INTERVAL_S = 1.0
_CLIENTS_INTERVAL_MAX_S = 10.0
"""Routers stop counting soon after this time without a query."""
_PAGE_ENTRIES = 100_000


class RouteCalls(Calls):
    """Routes are created and removed with the stacks that declare them."""

    async def routes(self, *, stack: str = "") -> list[RouteSummary]:
        """List all routes, or those of one stack, in the order in which they are matched."""
        response = await self.connection.read(
            lambda c: c.ListRoutes, ListRoutesRequest(stack=stack)
        )
        return list(response.routes)

    async def route(self, ref: str) -> RouteSummary:
        """Return one route by ID, unique ID prefix or name. Raises NotFound."""
        return await self.connection.read(lambda c: c.GetRoute, GetRouteRequest(route=ref))

    async def ingress(self) -> GetIngressResponse:
        """Return the counters and upstream statistics of every node's ingress router."""
        return await self.connection.read(lambda c: c.GetIngress, GetIngressRequest())

    async def watch_ingress(self, every_s: float = 2.0) -> AsyncGenerator[GetIngressResponse]:
        """Yield the result of `ingress` every `every_s` seconds, indefinitely."""
        while True:
            yield await self.ingress()
            await asyncio.sleep(every_s)

    async def ingress_logs(  # noqa: PLR0913  # one parameter per flag of `ingress logs`
        self,
        route: str = "",
        *,
        since_ms: int = 0,
        until_ms: int = 0,
        tail: int = -1,
        follow: bool = False,
        statuses: Sequence[str] = (),
        slower_than: float = 0.0,
    ) -> AsyncGenerator[AccessLogPage]:
        """Yield the access log of all nodes, for one route or for all that you may read.

        The first page has the stored entries, oldest first: 5xx responses, slow requests, refusals
        and a sample. `tail` limits them to the newest. With `follow`, further pages have every new
        request. A page's `warnings` and `dropped` say what is missing.

        `statuses` selects requests by codes such as "404" and classes such as "5xx", and
        `slower_than` by their duration in seconds. `tail` counts the selected ones.

        Raises:
            InvalidInput: a status or the duration is invalid.
            NotFound: the route does not exist.
        """
        query = AccessLogQuery(follow=follow, statuses=statuses, slower_than=slower_than)
        check_filters(query)
        stored = AccessLogQuery(since_ms=since_ms, until_ms=until_ms)
        stored.MergeFrom(query)
        page = await self._stored_requests(route, stored, tail)
        yield page
        while follow:
            await asyncio.sleep(_FOLLOW_INTERVAL_S)
            reported = set(page.warnings)
            page = await self._access_log(route, query, page.cursors)
            warnings = [one for one in page.warnings if one not in reported]
            if page.requests or page.dropped or warnings:
                yield AccessLogPage(requests=page.requests, dropped=page.dropped, warnings=warnings)

    async def watch_ingress_clients(self, every_s: float = 5.0) -> AsyncGenerator[AccessLogPage]:
        """Yield the busiest `clients` of each `every_s` seconds, at most 10, indefinitely.

        Only the requests to routes that you may read are counted.
        """
        if not 0 < every_s <= _CLIENTS_INTERVAL_MAX_S:
            raise InvalidInput(f"invalid every_s {every_s}: expected more than 0 and at most 10")
        query = AccessLogQuery(count_clients=True)
        page = await self._access_log("", query, {})
        while True:
            await asyncio.sleep(every_s)
            page = await self._access_log("", query, page.cursors)
            yield page

    async def _stored_requests(self, route: str, query: AccessLogQuery, tail: int) -> AccessLogPage:
        """Read pages from the newest backwards, and return them as one."""
        pages: list[AccessLogPage] = []
        count = 0
        while True:
            query.limit = _PAGE_ENTRIES if tail < 0 else min(tail - count, _PAGE_ENTRIES)
            pages.append(await self._access_log(route, query, {}))
            count += len(pages[-1].requests)
            query.until_ms = pages[-1].continues_until_ms
            if not query.until_ms or 0 <= tail <= count:
                break
        requests = [entry for page in reversed(pages) for entry in page.requests]
        return AccessLogPage(
            requests=requests[count - tail :] if 0 <= tail < count else requests,
            warnings=list(dict.fromkeys(warning for page in pages for warning in page.warnings)),
            dropped=sum(page.dropped for page in pages),
            cursors=pages[0].cursors,
        )

    async def _access_log(
        self, route: str, query: AccessLogQuery, cursors: Mapping[str, int]
    ) -> AccessLogPage:
        request = GetAccessLogRequest(route=route, query=query, cursors=cursors)
        page: AccessLogPage = await self.connection.read(lambda c: c.GetAccessLog, request)
        # A node that runs 0.7 ignores the filters.
        selected = [one for one in page.requests if passes_filters(query, one.status, one.took_s)]
        page.ClearField("requests")
        page.requests.extend(selected)
        return page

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
        return await self.connection.read(lambda c: c.ExplainUrl, request)
