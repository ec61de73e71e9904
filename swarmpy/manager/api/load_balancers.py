"""Handlers for standalone load balancers, which select their backend tasks by label."""

from __future__ import annotations

from swarmpy.core.network.balancer import is_asked, trouble
from swarmpy.core.validation.network import validate_balancer
from swarmpy.errors import AlreadyExists, Conflict, NotFound
from swarmpy.manager.context import Seat
from swarmpy.manager.queries.selectors import selected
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
from swarmpy.store.transaction import Editor
from swarmpy.store.view import View


class LoadBalancers:
    def __init__(self, seat: Seat) -> None:
        self._seat = seat

    async def create_load_balancer(self, request: CreateLoadBalancerRequest) -> LoadBalancer:
        validate_balancer(request.spec)
        row = LoadBalancer(id=self._seat.ids.new_id(), spec=request.spec)

        def decide(tx: Editor) -> None:
            if tx.view.load_balancers.by("name", request.spec.name):
                raise AlreadyExists.named("load balancer", request.spec.name)
            _refuse_unknown_networks(tx.view, request.spec)
            tx.load_balancers.create(row)

        await self._seat.write(decide)
        return self._seat.store.view.load_balancers.get(row.id)

    async def update_load_balancer(self, request: UpdateLoadBalancerRequest) -> LoadBalancer:
        """Replace the spec. New connections use it immediately, and open ones are kept.

        Raises:
            Conflict: the request has a version, and the load balancer has changed since.
        """
        validate_balancer(request.spec)

        def decide(tx: Editor) -> str:
            row = tx.view.load_balancers.resolve(request.spec.name)
            if request.version and request.version != row.version:
                raise Conflict(
                    f"load balancer {row.spec.name!r} has changed since version {request.version}",
                    remedy=f"inspect it, then try again: swarmpy balancer inspect {row.spec.name}",
                )
            _refuse_unknown_networks(tx.view, request.spec)
            with tx.load_balancers.edit(row.id) as edited:
                edited.spec.CopyFrom(request.spec)
            return row.id

        row_id = await self._seat.write(decide)
        return self._seat.store.view.load_balancers.get(row_id)

    async def list_load_balancers(
        self, _request: ListLoadBalancersRequest
    ) -> ListLoadBalancersResponse:
        view = await self._seat.read()
        rows = [summary(view, row) for row in view.load_balancers]
        return ListLoadBalancersResponse(load_balancers=rows)

    async def get_load_balancer(self, request: GetLoadBalancerRequest) -> LoadBalancerSummary:
        view = await self._seat.read()
        return summary(view, view.load_balancers.resolve(request.load_balancer))

    async def remove_load_balancer(
        self, request: RemoveLoadBalancerRequest
    ) -> RemoveLoadBalancerResponse:
        def decide(tx: Editor) -> None:
            tx.load_balancers.delete(tx.view.load_balancers.resolve(request.load_balancer).id)

        await self._seat.write(decide)
        return RemoveLoadBalancerResponse()


def summary(view: View, row: LoadBalancer) -> LoadBalancerSummary:
    """Return a load balancer with the state of its backends."""
    tasks = selected(view, row)
    return LoadBalancerSummary(
        load_balancer=row,
        tasks_ready=sum(is_asked(row.spec, task) for task in tasks),
        trouble=trouble(row, tasks, [one.network_id for one in row.virtual_addresses]),
    )


def _refuse_unknown_networks(view: View, spec: LoadBalancerSpec) -> None:
    for attachment in spec.networks:
        if not view.networks.by("name", attachment.network):
            raise NotFound.named("network", attachment.network)
