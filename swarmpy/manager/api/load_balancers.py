"""Handlers for standalone load balancers, which select their backend tasks by label."""

from copy import deepcopy

from swarmpy.core.network.balancer import balancer_problem, receives_traffic
from swarmpy.core.stack.exposure import exposed_ports
from swarmpy.core.validation.network import validate_balancer
from swarmpy.errors import AlreadyExists, Conflict, NotFound
from swarmpy.manager.api.lookup import assign_namespace
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.queries.manual_endpoints import manual_backends, manual_endpoints
from swarmpy.manager.queries.selectors import selected_tasks
from swarmpy.pb.control_pb2 import (
    CreateLoadBalancerRequest,
    GetLoadBalancerRequest,
    ListLoadBalancersRequest,
    ListLoadBalancersResponse,
    LoadBalancerSummary,
    RemoveLoadBalancerRequest,
    RemoveLoadBalancerResponse,
    UpdateLoadBalancerRequest,
)
from swarmpy.pb.objects_pb2 import LoadBalancer
from swarmpy.pb.specs_pb2 import LoadBalancerSpec
from swarmpy.pb.types_pb2 import PortConfig
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def _warn_of_exposed_ports(view: View, balancer: LoadBalancer) -> None:
    """Report the risks as if each selected service published the load balancer's ports itself."""
    has_addresses = bool(balancer.spec.external_addresses)
    ports = [
        PortConfig(name=one.target_name, protocol=one.protocol, target=one.target or one.port)
        for one in balancer.spec.ports
        if one.publish or one.published or has_addresses
    ]
    service_ids = {task.service_id for task in selected_tasks(view, balancer)}
    for service in filter(None, map(view.services.find, sorted(service_ids))):
        published = deepcopy(service.spec)
        published.endpoint.ports.extend(ports)
        routes = [row.spec for row in view.routes.by("stack_id", service.stack_id)]
        for finding in exposed_ports(service.spec, published, routes):
            warn(finding)


class LoadBalancers:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def create_load_balancer(self, request: CreateLoadBalancerRequest) -> LoadBalancer:
        validate_balancer(request.spec)
        balancer = LoadBalancer(id=self._ctx.ids.new_id(), spec=request.spec)

        def decide(tx: Transaction) -> None:
            if tx.view.load_balancers.by("name", request.spec.name):
                raise AlreadyExists.named("load balancer", request.spec.name)
            _reject_unknown_networks(tx.view, request.spec)
            assign_namespace(tx.view, [balancer])
            tx.load_balancers.create(balancer)
            _warn_of_exposed_ports(tx.view, balancer)

        await self._ctx.write(decide)
        return self._ctx.store.view.load_balancers.get(balancer.id)

    async def update_load_balancer(self, request: UpdateLoadBalancerRequest) -> LoadBalancer:
        """Replace the spec. New connections use it immediately, and open ones are kept.

        Raises:
            Conflict: the request has a version, and the load balancer has changed since.
        """
        validate_balancer(request.spec)

        def decide(tx: Transaction) -> str:
            balancer = tx.view.load_balancers.resolve(request.spec.name)
            if request.version and request.version != balancer.version:
                raise Conflict(
                    f"load balancer {balancer.spec.name!r} has changed "
                    f"since version {request.version}",
                    remedy=(
                        f"inspect it, then try again: swarmpy balancer inspect {balancer.spec.name}"
                    ),
                )
            _reject_unknown_networks(tx.view, request.spec)
            with tx.load_balancers.edit(balancer.id) as edited:
                edited.spec.CopyFrom(request.spec)
            return balancer.id

        balancer_id = await self._ctx.write(decide)
        return self._ctx.store.view.load_balancers.get(balancer_id)

    async def list_load_balancers(
        self, _request: ListLoadBalancersRequest
    ) -> ListLoadBalancersResponse:
        view = await self._ctx.read()
        summaries = [summary(view, balancer) for balancer in view.load_balancers]
        return ListLoadBalancersResponse(load_balancers=summaries)

    async def get_load_balancer(self, request: GetLoadBalancerRequest) -> LoadBalancerSummary:
        view = await self._ctx.read()
        return summary(view, view.load_balancers.resolve(request.load_balancer))

    async def remove_load_balancer(
        self, request: RemoveLoadBalancerRequest
    ) -> RemoveLoadBalancerResponse:
        def decide(tx: Transaction) -> None:
            tx.load_balancers.delete(tx.view.load_balancers.resolve(request.load_balancer).id)

        await self._ctx.write(decide)
        return RemoveLoadBalancerResponse()


def summary(view: View, balancer: LoadBalancer) -> LoadBalancerSummary:
    """Return a load balancer with the state of its backends."""
    tasks = selected_tasks(view, balancer)
    listed = [] if balancer.spec.selector else manual_endpoints(view, balancer)
    if listed and not balancer.allocation_error:
        ready = len({one.endpoint.address for one in manual_backends(view, balancer, listed)})
        trouble = "" if ready else "none of its endpoints is a task of its stack, or external"
        return LoadBalancerSummary(load_balancer=balancer, tasks_ready=ready, trouble=trouble)
    return LoadBalancerSummary(
        load_balancer=balancer,
        tasks_ready=sum(receives_traffic(balancer.spec, task) for task in tasks),
        trouble=balancer_problem(
            balancer, tasks, [address.network_id for address in balancer.virtual_addresses]
        ),
    )


def _reject_unknown_networks(view: View, spec: LoadBalancerSpec) -> None:
    for attachment in spec.networks:
        if not view.networks.by("name", attachment.network):
            raise NotFound.named("network", attachment.network)
