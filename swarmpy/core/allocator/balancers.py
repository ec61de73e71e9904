"""Allocates each load balancer's published ports and its VIP on each of its networks."""

from collections.abc import Iterable, Iterator

from swarmpy.core.allocator.ports import (
    DYNAMIC_PORTS,
    PortHolder,
    PortHolders,
    PortKey,
    add_holder,
    conflicting_holder,
    free_port,
)
from swarmpy.core.allocator.tasks import AddressPools, NetworkIndex
from swarmpy.core.allocator.virtual_addresses import allocate_vips
from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, AllocateBalancer
from swarmpy.core.model.events import port_name
from swarmpy.core.network.reserved_ports import ALWAYS_RESERVED, ReservedPorts
from swarmpy.pb.objects_pb2 import LoadBalancer
from swarmpy.pb.specs_pb2 import ENDPOINT_MODE_VIRTUAL_ADDRESS, BalancedPort


def allocate_balancers(
    balancers: Iterable[LoadBalancer],
    holders: PortHolders,
    networks: NetworkIndex,
    addresses: AddressPools,
    reserved: ReservedPorts = ALWAYS_RESERVED,
) -> Iterator[Action]:
    """Yield the updates for load balancers whose allocation does not match their spec.

    Allocation may be partial: a port conflict does not block the address. Each allocated port is
    added
    to `holders`.
    """
    for balancer in balancers:
        by_address = (
            balancer.spec.mode == ENDPOINT_MODE_VIRTUAL_ADDRESS and not balancer.spec.external_name
        )
        attached = balancer.spec.networks if by_address else ()
        vips, address_error = allocate_vips(
            attached, balancer.virtual_addresses, networks, addresses
        )
        ports, port_error = _ports(balancer, holders, reserved)
        error = "; ".join(filter(None, (address_error, port_error)))
        desired = (vips, ports, not error, error)
        held = (
            tuple(balancer.virtual_addresses),
            tuple(balancer.ports),
            balancer.allocated,
            balancer.allocation_error,
        )
        if desired != held:
            yield AllocateBalancer(balancer.id, vips, ports, error)
        if error:
            yield events.balancer_event(balancer, "NotAllocated", error)


def _ports(
    balancer: LoadBalancer, holders: PortHolders, reserved: ReservedPorts
) -> tuple[tuple[BalancedPort, ...], str]:
    """Return the spec's ports with the allocations that succeeded, and the errors of the others."""
    before = {
        (port.protocol, port.port): port.published for port in balancer.ports if port.published
    }
    used = {(port.protocol, port.published) for port in balancer.spec.ports if port.published}
    ports: list[BalancedPort] = []
    errors: list[str] = []
    holder = PortHolder(balancer.id, f"load balancer {balancer.spec.name}")
    for requested in balancer.spec.ports:
        port = BalancedPort()
        port.CopyFrom(requested)
        key: PortKey = (requested.protocol, requested.published)
        if (owner := conflicting_holder(key, holder, holders)) is not None:
            errors.append(f"port {port_name(*key)} is already published by {owner.description}")
            port.published = 0
        elif requested.publish and not requested.published:
            previous = before.get((requested.protocol, requested.port))
            key = (
                requested.protocol,
                free_port(
                    requested.protocol,
                    [previous] if previous else [],
                    balancer.id,
                    holders,
                    used,
                    reserved,
                ),
            )
            port.published = key[1]
            if not port.published:
                errors.append(f"no port from {DYNAMIC_PORTS[0]} to {DYNAMIC_PORTS[-1]} is free")
        if port.published:
            used.add(key)
            add_holder(holders, key, holder)
        key = (requested.protocol, requested.port)
        for address in balancer.spec.external_addresses:
            address_holder = holder._replace(address=address)
            if (owner := conflicting_holder(key, address_holder, holders)) is not None:
                where = f"port {port_name(*key)} at {address}"
                errors.append(f"{where} is already published by {owner.description}")
                continue
            port.addresses.append(address)
            add_holder(holders, key, address_holder)
        ports.append(port)
    return tuple(ports), "; ".join(errors)
