"""Allocates each load balancer's published ports and its VIP on each of its networks."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from swarmpy.core.allocator.ports import DYNAMIC, Holder, Holders, Key, free_port, in_the_way
from swarmpy.core.allocator.tasks import Addresses, Networks
from swarmpy.core.allocator.virtual_addresses import addresses_on
from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, AllocateBalancer
from swarmpy.core.model.events import port_name
from swarmpy.pb.objects_pb2 import LoadBalancer
from swarmpy.pb.specs_pb2 import ENDPOINT_MODE_VIRTUAL_ADDRESS, BalancedPort


def allocate_balancers(
    balancers: Iterable[LoadBalancer], holders: Holders, networks: Networks, addresses: Addresses
) -> Iterator[Action]:
    """Yield the updates for load balancers whose allocation does not match their spec.

    Allocation may be partial: a port conflict does not block the address. Each allocated port is
    added
    to `holders`.
    """
    for row in balancers:
        by_address = row.spec.mode == ENDPOINT_MODE_VIRTUAL_ADDRESS and not row.spec.external_name
        attached = row.spec.networks if by_address else ()
        given, no_address = addresses_on(attached, row.virtual_addresses, networks, addresses)
        ports, no_port = _ports(row, holders)
        error = "; ".join(filter(None, (no_address, no_port)))
        wanted = (given, ports, not error, error)
        held = (tuple(row.virtual_addresses), tuple(row.ports), row.allocated, row.allocation_error)
        if wanted != held:
            yield AllocateBalancer(row.id, given, ports, error)
        if error:
            yield events.of_balancer(row, "NotAllocated", error)


def _ports(row: LoadBalancer, holders: Holders) -> tuple[tuple[BalancedPort, ...], str]:
    """Return the spec's ports with the allocations that succeeded, and the errors of the others."""
    before = {(port.protocol, port.port): port.published for port in row.ports if port.published}
    used = {(port.protocol, port.published) for port in row.spec.ports if port.published}
    ports: list[BalancedPort] = []
    errors: list[str] = []
    here = Holder(row.id, f"load balancer {row.spec.name}")
    for asked in row.spec.ports:
        port = BalancedPort()
        port.CopyFrom(asked)
        key: Key = (asked.protocol, asked.published)
        if (owner := in_the_way(key, here, holders)) is not None:
            errors.append(f"port {port_name(*key)} is already published by {owner.called}")
            port.published = 0
        elif asked.publish and not asked.published:
            had = before.get((asked.protocol, asked.port))
            key = (
                asked.protocol,
                free_port(asked.protocol, [had] if had else [], row.id, holders, used),
            )
            port.published = key[1]
            if not port.published:
                errors.append(f"no port from {DYNAMIC[0]} to {DYNAMIC[-1]} is free")
        if port.published:
            used.add(key)
            holders.setdefault(key, []).append(here)
        key = (asked.protocol, asked.port)
        for address in row.spec.external_addresses:
            there = here._replace(address=address)
            if (owner := in_the_way(key, there, holders)) is not None:
                where = f"port {port_name(*key)} at {address}"
                errors.append(f"{where} is already published by {owner.called}")
                continue
            port.addresses.append(address)
            holders.setdefault(key, []).append(there)
        ports.append(port)
    return tuple(ports), "; ".join(errors)
