"""Reads the addresses and the gateways of the swarm's networks."""

from collections.abc import Iterator
from functools import partial

from swarmpy.core.allocator.addresses import held_addresses
from swarmpy.core.allocator.gateways import GatewayState
from swarmpy.pb.objects_pb2 import Network, NetworkAddress, VirtualAddress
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
        taken=partial(taken_addresses, view),
    )
