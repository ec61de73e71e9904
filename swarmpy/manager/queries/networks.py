"""Reads the addresses and the gateways of the swarm's networks."""

from collections.abc import Iterator
from functools import partial

from swarmpy.core.allocator.addresses import held_addresses
from swarmpy.core.allocator.gateways import GatewayState
from swarmpy.core.cluster.capabilities import NETWORK_GATEWAYS, capabilities_of
from swarmpy.core.stack.networks import gateway_obstacle
from swarmpy.errors import WrongState
from swarmpy.pb.join_pb2 import JoinRequest
from swarmpy.pb.objects_pb2 import Network, NetworkAddress, NodeDescription, VirtualAddress
from swarmpy.store.view import View


def taken_addresses(view: View, network: Network) -> Iterator[str]:
    """Yield the addresses of the network's tasks, its VIPs, and its static addresses."""
    held: list[NetworkAddress | VirtualAddress] = []
    held += held_addresses(view.tasks.by("network_id", network.id))
    for balancer in view.load_balancers:
        held += balancer.virtual_addresses
    for service in view.services:
        held += service.virtual_addresses
        for item in service.spec.task.networks:
            if item.network in {network.id, network.spec.name}:
                yield item.address
    yield from (item.address for item in held if item.network_id == network.id)


def gateway_state(view: View) -> GatewayState:
    return GatewayState(
        find=lambda name: next(iter(view.networks.by("name", name)), None),
        obstacle=lambda spec: gateway_obstacle(spec, view.nodes),
        taken=partial(taken_addresses, view),
    )


def require_known_gateways(view: View, name: str, node: NodeDescription | JoinRequest) -> None:
    """Raise WrongState if a node that joins or connects would misread a network's gateway.

    It would give its bridge the address of a task. Such networks are only created while no node is
    that old, so this check keeps them from ever being sent to one.
    """
    if NETWORK_GATEWAYS.name in capabilities_of(node):
        return
    if networks := sorted(row.spec.name for row in view.networks if row.spec.gateway):
        # The remedy is in the message, which is all that the node's status and event keep.
        raise WrongState(
            f"{name} runs a version of SwarmPy that cannot use the gateway of these networks: "
            f"{', '.join(networks)}; upgrade it to the leader's version",
            remedy="see docs/operations/upgrades.md",
        )
