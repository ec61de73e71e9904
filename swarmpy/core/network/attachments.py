"""Attachments: the swarm's record of a standalone container on an attachable network.

An attachment is a service with one task on the container's node, and a static address. The task is
a placeholder without a network of its own. The standalone container uses the task's address, so
overlays, DNS and network policies treat it like any other task.
"""

from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Network

from swarmpy.core.allocator.addresses import RESERVED
from swarmpy.core.model.pod import PAUSE_IMAGE
from swarmpy.core.network.overlay import gateway_of
from swarmpy.errors import InUse, InvalidInput
from swarmpy.pb.dispatcher_pb2 import AttachNetworkRequest
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.specs_pb2 import (
    ENDPOINT_MODE_DNS,
    ServiceSpec,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import TOLERATION_OPERATOR_EXISTS

NAME_PREFIX = "attachment-"
ATTACHMENT_LABEL = "swarmpy.attachment"
"""On the service, the id of its node. On the placeholder, the owner: a value that all attachments
of one container share.
"""
CONNECTED_LABEL = "swarmpy.attachment.connected"
"""On the placeholder: the id of a container that was connected after its creation."""


def attachment_spec(
    request: AttachNetworkRequest, network: Network, address: str, node_id: str
) -> ServiceSpec:
    spec = ServiceSpec(name=request.name, labels={ATTACHMENT_LABEL: node_id})
    spec.replicated.replicas = 1
    spec.endpoint.mode = ENDPOINT_MODE_DNS
    placeholder = spec.task.containers.add(
        name="main", image=PAUSE_IMAGE, labels={ATTACHMENT_LABEL: request.owner}
    )
    if request.container_id:
        placeholder.labels[CONNECTED_LABEL] = request.container_id
    spec.task.networks.add(network=network.spec.name, aliases=request.aliases, address=address)
    spec.task.placement.constraints.append(f"node.id=={node_id}")
    spec.task.placement.tolerations.add(operator=TOLERATION_OPERATOR_EXISTS)
    return spec


def owner_of(task: TaskSpec) -> str:
    """Return the owner of an attachment's task, or "" for any other task."""
    containers = task.containers
    is_placeholder = len(containers) == 1 and containers[0].image == PAUSE_IMAGE
    return containers[0].labels.get(ATTACHMENT_LABEL, "") if is_placeholder else ""


def is_attachment(task: TaskSpec) -> bool:
    return bool(owner_of(task))


def connected_container(task: TaskSpec) -> str:
    """Return the id of an attachment's container if it was connected after its creation."""
    return task.containers[0].labels.get(CONNECTED_LABEL, "")


def choose_address(network: Network, taken: Iterable[str], wanted: str = "") -> str:
    """Return `wanted`, or else the highest free address; the allocator starts with the lowest.

    Raises:
        InvalidInput: `wanted` is not an address of the network.
        InUse: it is taken, or no address is free.
    """
    subnet, name = IPv4Network(network.subnet), network.spec.name
    numbers = range(int(subnet.broadcast_address) - RESERVED, int(subnet.network_address), -1)
    used = {address.partition("/")[0] for address in taken}
    gateway = gateway_of(network)
    if wanted:
        try:
            is_assignable = int(IPv4Address(wanted)) in numbers and wanted != gateway
        except ValueError:
            is_assignable = False
        if not is_assignable:
            raise InvalidInput(
                f"{wanted!r} is not an assignable address of network {name}",
                remedy=f"choose one in {subnet}",
            )
        if wanted in used:
            raise InUse(f"address {wanted} of network {name} is already in use")
        return wanted
    for number in numbers:
        if (address := str(IPv4Address(number))) not in used and address != gateway:
            return address
    raise InUse(f"network {name} has no free address", remedy="give it a larger subnet")
