"""Allocates each service a virtual IP (VIP) on every network in which its tasks get addresses.

The VIP is in the network's own subnet, so it is reachable without a route, even from internal
networks and from containers whose default gateway is on another network.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from swarmpy.core.allocator.subnets import needs_subnet
from swarmpy.core.allocator.tasks import Addresses, Networks, why_no_address
from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, AllocateVirtualAddresses
from swarmpy.core.model.service import LASTING, mode_of
from swarmpy.pb.objects_pb2 import Network, Service, VirtualAddress
from swarmpy.pb.specs_pb2 import ENDPOINT_MODE_VIRTUAL_ADDRESS, NetworkAttachment


def allocate_virtual_addresses(
    services: Iterable[Service], networks: Networks, addresses: Addresses
) -> Iterator[Action]:
    """Yield the updates for services whose VIPs do not match their spec.

    A service keeps a VIP while it is attached to the network. If the network is full, the service's
    name resolves to its task addresses instead, and a warning event is recorded.
    """
    for service in services:
        if service.removing:
            continue
        attached = service.spec.task.networks if _has_address(service) else ()
        wanted, error = addresses_on(attached, service.virtual_addresses, networks, addresses)
        if wanted != tuple(service.virtual_addresses) or error != service.virtual_address_error:
            yield AllocateVirtualAddresses(service.id, wanted, error)
        if error:
            said = f"has no virtual address: {error}"
            yield events.of_service(service, "NoVirtualAddress", said, warning=True)


def _has_address(service: Service) -> bool:
    """Return whether the service needs a VIP. Jobs serve no traffic and get none."""
    by_address = service.spec.endpoint.mode == ENDPOINT_MODE_VIRTUAL_ADDRESS
    return by_address and mode_of(service) in LASTING


def addresses_on(
    attached: Iterable[NetworkAttachment],
    held: Iterable[VirtualAddress],
    networks: Networks,
    addresses: Addresses,
) -> tuple[tuple[VirtualAddress, ...], str]:
    """Return a VIP on each network, reusing those in `held`, and an error for any missing ones."""
    before = {one.network_id: one for one in held}
    wanted: list[VirtualAddress] = []
    errors: list[str] = []
    for network in _each_once(attached, networks):
        if network.id in before:
            wanted.append(before[network.id])
        elif (address := addresses.of(network.id).take()) is not None:
            bare = address.partition("/")[0]
            wanted.append(VirtualAddress(network_id=network.id, address=bare))
        else:
            errors.append(why_no_address(network, networks, addresses))
    return tuple(wanted), "; ".join(errors)


def _each_once(attached: Iterable[NetworkAttachment], networks: Networks) -> Iterator[Network]:
    """Yield the distinct attached networks that have a subnet."""
    seen: set[str] = set()
    for attachment in attached:
        network = networks.find(attachment.network)
        if network is None or network.id in seen:
            continue
        seen.add(network.id)
        if needs_subnet(network) and network.id in networks.subnets:
            yield network
