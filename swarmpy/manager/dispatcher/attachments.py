"""Handles a node's requests to attach standalone containers to networks, and to detach them."""

from swarmpy.core.model.events import node_display_name
from swarmpy.core.network.attachments import (
    ATTACHMENT_LABEL,
    NAME_PREFIX,
    attachment_spec,
    choose_address,
    is_attachment,
)
from swarmpy.core.network.overlay import needs_subnet
from swarmpy.core.validation.stack import validate_service
from swarmpy.errors import AlreadyExists, InvalidInput, PermissionDenied, Unavailable, WrongState
from swarmpy.manager.api.workloads.service_changes import init_service
from swarmpy.manager.auth.permission import require_node
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.queries.networks import taken_addresses
from swarmpy.pb.dispatcher_pb2 import (
    AttachNetworkRequest,
    AttachNetworkResponse,
    DetachNetworkRequest,
    DetachNetworkResponse,
)
from swarmpy.pb.objects_pb2 import Network, Node, Service
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE
from swarmpy.rpc.peer import Peer
from swarmpy.store.transaction import Transaction


class Attachments:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def attach_network(
        self, peer: Peer, request: AttachNetworkRequest
    ) -> AttachNetworkResponse:
        """Create an attachment on the calling node. Idempotent for one name."""
        require_node(self._ctx.store.view, peer)
        if not request.name.startswith(NAME_PREFIX) or not request.owner:
            raise InvalidInput(f"an attachment needs an owner and the name prefix {NAME_PREFIX}")
        service_id = self._ctx.ids.new_id()

        def decide(tx: Transaction) -> AttachNetworkResponse:
            node = require_node(tx.view, peer)
            network = tx.view.networks.resolve(request.network)
            _check_attachable(network, node)
            for service in tx.view.services.by("name", request.name):
                if not _belongs_to(service, node.id):
                    raise AlreadyExists.named("service", request.name)
                address = service.spec.task.networks[0].address
                return AttachNetworkResponse(network=network, address=address)
            address = choose_address(network, taken_addresses(tx.view, network), request.address)
            spec = attachment_spec(request, network, address, node.id)
            validate_service(spec)
            tx.services.create(init_service(Service(id=service_id, spec=spec)))
            return AttachNetworkResponse(network=network, address=address)

        return await self._ctx.write(decide)

    async def detach_network(
        self, peer: Peer, request: DetachNetworkRequest
    ) -> DetachNetworkResponse:
        """Remove an attachment of the calling node, if it exists."""

        def decide(tx: Transaction) -> None:
            node = require_node(tx.view, peer)
            for service in tx.view.services.by("name", request.name):
                if not _belongs_to(service, node.id):
                    raise PermissionDenied(f"{request.name} is not an attachment of this node")
                _remove(tx, service)

        await self._ctx.write(decide)
        return DetachNetworkResponse()


def remove_attachments(tx: Transaction, node_id: str) -> None:
    """Remove the attachments of a node that leaves the swarm."""
    for service in tx.view.services:
        if _belongs_to(service, node_id):
            _remove(tx, service)


def _remove(tx: Transaction, service: Service) -> None:
    with tx.services.edit(service.id) as edited:
        edited.removing = True


def _belongs_to(service: Service, node_id: str) -> bool:
    return service.spec.labels.get(ATTACHMENT_LABEL) == node_id and is_attachment(service.spec.task)


def _check_attachable(network: Network, node: Node) -> None:
    name = network.spec.name
    if not network.spec.attachable or not needs_subnet(network):
        raise WrongState(
            f"Could not attach to network {name}: network {name} not manually attachable",
            remedy="create it with --attachable, or set attachable: true in its stack file",
        )
    if node.spec.availability != AVAILABILITY_ACTIVE:
        raise WrongState(
            f"cannot attach to network {name}: this node is paused or drained",
            remedy=f"swarmpy node update --availability active {node_display_name(node)}",
        )
    if not network.subnet:
        raise Unavailable(f"network {name} has no subnet yet")
