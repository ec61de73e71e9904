"""Handlers for networks and HTTP routes.

A network gets its subnets later, from the allocator. The route handlers list routes with their
backends and explain which route a request would take.
"""

from collections.abc import Callable, Iterable

from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.findings.finding import sentence
from swarmpy.core.routes.access_log import ALL_ROUTES, check_filters
from swarmpy.core.routes.reports.explain import explain_url
from swarmpy.core.routes.reports.stats import merge_reports
from swarmpy.core.routes.table import IngressTable, ingress_table
from swarmpy.core.stack.networks import reject_subnet_overlap, reject_unusable_gateway
from swarmpy.core.validation.stack import validate_network
from swarmpy.errors import AlreadyExists
from swarmpy.manager.api.lookup import assign_namespace, prune_stack, reject_if_network_used
from swarmpy.manager.auth.admission import CALLER
from swarmpy.manager.auth.rbac import access_log_permissions
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.certificates import server_certificates
from swarmpy.manager.health.certificates import certificate_states, expiry_problems
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.queries.route_policies import policy_problems
from swarmpy.manager.queries.route_status import problems_of_route
from swarmpy.pb.access_log_pb2 import AccessLogPage, GetAccessLogRequest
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
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


class Routes:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def list_routes(self, request: ListRoutesRequest) -> ListRoutesResponse:
        view = await self._ctx.read()
        stack_id = view.stacks.resolve(request.stack).id if request.stack else ""
        summaries = self._summaries(view)
        return ListRoutesResponse(
            routes=[summary for summary in summaries if stack_id in {"", summary.route.stack_id}]
        )

    async def get_route(self, request: GetRouteRequest) -> RouteSummary:
        view = await self._ctx.read()
        wanted = view.routes.resolve(request.route)
        return next(summary for summary in self._summaries(view) if summary.route.id == wanted.id)

    async def get_ingress(self, _request: GetIngressRequest) -> GetIngressResponse:
        """Return the status of every ingress router, and the tasks that the reports mention."""
        response = await self._leader_state().ingress.run()
        upstream_ids = (
            upstream.upstream_id for node in response.nodes for upstream in node.report.upstreams
        )
        response.tasks.extend(_tasks(self._ctx.store.view, upstream_ids))
        return response

    async def get_access_log(self, request: GetAccessLogRequest) -> AccessLogPage:
        check_filters(request.query)
        route_ids = _logged_route_ids(await self._ctx.read(), request.route)
        if not route_ids:
            return AccessLogPage(warnings=["there is no route whose requests you may read"])
        return await self._leader_state().access_log.run(request, route_ids)

    async def explain_url(self, request: ExplainUrlRequest) -> UrlExplanation:
        """Explain how a request is routed, and report the state of its possible upstreams."""
        view = await self._ctx.read()
        explanation = explain_url(request, self._table(view))
        if explanation.routes and (route := view.routes.find(explanation.routes[0].id)):
            for finding in policy_problems(view, route):
                explanation.summary += f", but {sentence(finding)}"
        candidate_ids = {upstream.id for pool in explanation.pools for upstream in pool.upstreams}
        if candidate_ids:
            nodes = (await self._leader_state().ingress.run()).nodes
            reports = merge_reports([node.report for node in nodes]).upstreams
            explanation.upstreams.extend(
                upstream for upstream in reports if upstream.upstream_id in candidate_ids
            )
            explanation.tasks.extend(_tasks(view, candidate_ids))
        return explanation

    def _table(self, view: View) -> IngressTable:
        """Return the routing table that a router on a node without tasks receives."""
        endpoints = self._leader_state().sessions.balancers.endpoints_on(())
        return ingress_table(view.routes, endpoints, server_certificates(view))

    def _summaries(self, view: View) -> list[RouteSummary]:
        """Return all routes, ordered by their first position in the routing table."""
        table = self._table(view)
        found: dict[str, RouteSummary] = {}
        for entry in table.routes:
            if entry.id not in found:
                route = view.routes.get(entry.id)
                tasks = {
                    task.task_id
                    for share in entry.shares
                    for task in table.pools[share.pool_id].upstreams
                }
                found[entry.id] = RouteSummary(
                    route=route,
                    tasks_ready=len(tasks),
                    troubles=problems_of_route(view, route, self._ctx.clock.now()),
                )
        for state in certificate_states(view):
            for route_id in {user.id for user in state.routes} & found.keys():
                found[route_id].certificates.add(
                    name=state.name,
                    expires_at_ms=state.expires_at_ms,
                    is_expiring=any(expiry_problems(state, self._ctx.now_ms)),
                )
        return list(found.values())


def _logged_route_ids(view: View, reference: str) -> list[str]:
    """Return the ids of the routes to read. A name may have belonged to another namespace."""
    if reference:
        return [view.routes.resolve(reference).id]
    caller = CALLER.get()
    rights = None if caller is None else caller.authorize(view)
    if rights is None or rights.allows(EVERYTHING):
        return [ALL_ROUTES]
    return [
        route.id
        for route in view.routes
        if all(map(rights.allows, access_log_permissions(view, route)))
    ]


def _tasks(view: View, upstream_ids: Iterable[str]) -> list[Task]:
    """Return the tasks behind these upstreams, skipping those that were deleted."""
    ids = sorted({upstream_id.partition(":")[0] for upstream_id in upstream_ids})
    return [task for task_id in ids if (task := view.tasks.find(task_id)) is not None]


class Networks:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def create_network(self, request: CreateNetworkRequest) -> Network:
        validate_network(request.spec)
        network = Network(id=self._ctx.ids.new_id(), spec=request.spec)

        def decide(tx: Transaction) -> None:
            if tx.view.networks.by("name", request.spec.name):
                raise AlreadyExists.named("network", request.spec.name)
            reject_subnet_overlap(request.spec, tx.view.networks, tx.view.nodes)
            reject_unusable_gateway(request.spec)
            assign_namespace(tx.view, [network])
            tx.networks.create(network)

        await self._ctx.write(decide)
        return self._ctx.store.view.networks.get(network.id)

    async def list_networks(self, _request: ListNetworksRequest) -> ListNetworksResponse:
        return ListNetworksResponse(networks=list((await self._ctx.read()).networks))

    async def remove_network(self, request: RemoveNetworkRequest) -> RemoveNetworkResponse:
        def decide(tx: Transaction) -> None:
            network = tx.view.networks.resolve(request.network)
            reject_if_network_used(tx.view, network)
            tx.networks.delete(network.id)
            if request.prune_stack:
                prune_stack(tx, network.stack_id)

        await self._ctx.write(decide)
        return RemoveNetworkResponse()
