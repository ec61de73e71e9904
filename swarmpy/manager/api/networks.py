"""Handlers for networks and HTTP routes.

A network gets its subnets later, from the allocator. The route handlers list routes with their
backends and explain which route a request would take.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from swarmpy.core.routes.explain import explain_url
from swarmpy.core.routes.stats import sum_of
from swarmpy.core.routes.table import IngressTable, ingress_table
from swarmpy.core.stack.networks import refuse_overlap
from swarmpy.core.validation.stack import validate_network
from swarmpy.errors import AlreadyExists
from swarmpy.manager.api.lookup import refuse_if_network_used
from swarmpy.manager.context import Seat
from swarmpy.manager.dispatcher.certificates import server_certificates
from swarmpy.manager.leader import Lead
from swarmpy.manager.queries.route_status import troubles_of
from swarmpy.pb.control_pb2 import (
    CreateNetworkRequest,
    ExplainUrlRequest,
    GetIngressRequest,
    GetIngressResponse,
    GetRouteRequest,
    ListNetworksRequest,
    ListNetworksResponse,
    ListRoutesRequest,
    ListRoutesResponse,
    RemoveNetworkRequest,
    RemoveNetworkResponse,
    RouteSummary,
    UrlExplanation,
)
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.store.transaction import Editor
from swarmpy.store.view import View


class Routes:
    def __init__(self, seat: Seat, lead: Callable[[], Lead]) -> None:
        self._seat = seat
        self._lead = lead

    async def list_routes(self, request: ListRoutesRequest) -> ListRoutesResponse:
        view = await self._seat.read()
        stack_id = view.stacks.resolve(request.stack).id if request.stack else ""
        summaries = self._summaries(view)
        return ListRoutesResponse(
            routes=[one for one in summaries if stack_id in {"", one.route.stack_id}]
        )

    async def get_route(self, request: GetRouteRequest) -> RouteSummary:
        view = await self._seat.read()
        wanted = view.routes.resolve(request.route)
        return next(one for one in self._summaries(view) if one.route.id == wanted.id)

    async def get_ingress(self, _request: GetIngressRequest) -> GetIngressResponse:
        """Return the status of every ingress router, and the tasks that the reports mention."""
        answer = await self._lead().ingress.run()
        told = (one.upstream_id for node in answer.nodes for one in node.report.upstreams)
        answer.tasks.extend(_tasks(self._seat.store.view, told))
        return answer

    async def explain_url(self, request: ExplainUrlRequest) -> UrlExplanation:
        """Explain how a request is routed, and report the state of its possible upstreams."""
        view = await self._seat.read()
        explanation = explain_url(request, self._table(view))
        may_answer = {one.id for pool in explanation.pools for one in pool.upstreams}
        if may_answer:
            nodes = (await self._lead().ingress.run()).nodes
            reports = sum_of([node.report for node in nodes]).upstreams
            explanation.upstreams.extend(one for one in reports if one.upstream_id in may_answer)
            explanation.tasks.extend(_tasks(view, may_answer))
        return explanation

    def _table(self, view: View) -> IngressTable:
        """Return the routing table that a router on a node without tasks receives."""
        told = self._lead().roster.balancers.told_on(())
        return ingress_table(view.routes, told, server_certificates(view))

    def _summaries(self, view: View) -> list[RouteSummary]:
        """Return all routes, ordered by their first position in the routing table."""
        table = self._table(view)
        found: dict[str, RouteSummary] = {}
        for one in table.routes:
            if one.id not in found:
                route = view.routes.get(one.id)
                tasks = {
                    task.task_id
                    for share in one.shares
                    for task in table.pools[share.pool_id].upstreams
                }
                found[one.id] = RouteSummary(
                    route=route,
                    tasks_ready=len(tasks),
                    troubles=troubles_of(view, route, self._seat.clock.now()),
                )
        return list(found.values())


def _tasks(view: View, upstream_ids: Iterable[str]) -> list[Task]:
    """Return the tasks behind these upstreams, skipping those that were deleted."""
    ids = sorted({upstream_id.partition(":")[0] for upstream_id in upstream_ids})
    return [task for task_id in ids if (task := view.tasks.find(task_id)) is not None]


class Networks:
    def __init__(self, seat: Seat) -> None:
        self._seat = seat

    async def create_network(self, request: CreateNetworkRequest) -> Network:
        validate_network(request.spec)
        network = Network(id=self._seat.ids.new_id(), spec=request.spec)

        def decide(tx: Editor) -> None:
            if tx.view.networks.by("name", request.spec.name):
                raise AlreadyExists.named("network", request.spec.name)
            refuse_overlap(request.spec, tx.view.networks, tx.view.nodes)
            tx.networks.create(network)

        await self._seat.write(decide)
        return self._seat.store.view.networks.get(network.id)

    async def list_networks(self, _request: ListNetworksRequest) -> ListNetworksResponse:
        return ListNetworksResponse(networks=list((await self._seat.read()).networks))

    async def remove_network(self, request: RemoveNetworkRequest) -> RemoveNetworkResponse:
        def decide(tx: Editor) -> None:
            network = tx.view.networks.resolve(request.network)
            refuse_if_network_used(tx.view, network)
            tx.networks.delete(network.id)

        await self._seat.write(decide)
        return RemoveNetworkResponse()
