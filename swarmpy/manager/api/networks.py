"""Networks: subnets are cut for them by the allocator."""

from __future__ import annotations

from swarmpy.core.stack.networks import refuse_overlap
from swarmpy.core.validation.stack import validate_network
from swarmpy.errors import AlreadyExists
from swarmpy.manager.api.users import refuse_if_network_used
from swarmpy.manager.context import Seat
from swarmpy.pb.control_pb2 import (
    CreateNetworkRequest,
    ListNetworksRequest,
    ListNetworksResponse,
    RemoveNetworkRequest,
    RemoveNetworkResponse,
)
from swarmpy.pb.objects_pb2 import Network
from swarmpy.store.transaction import Editor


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
