"""Gives each service one address on each network that its tasks get addresses on.

It lies in the network's own subnet: so whoever is on the network reaches it without a route,
also from internal networks and from containers whose gateway is on another one.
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
    """Yield what to write for each service whose addresses are not as its spec wants them.

    An address is kept for as long as the service is on the network. On a network that is full
    the service's name means its tasks, and people are told.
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
    """A job's tasks serve nobody."""
    by_address = service.spec.endpoint.mode == ENDPOINT_MODE_VIRTUAL_ADDRESS
    return by_address and mode_of(service) in LASTING


def addresses_on(
    attached: Iterable[NetworkAttachment],
    held: Iterable[VirtualAddress],
    networks: Networks,
    addresses: Addresses,
) -> tuple[tuple[VirtualAddress, ...], str]:
    """Return one address on each of these networks, those `held` before where there are any; and
    why one is missing.
    """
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
    """Yield those that have addresses."""
    seen: set[str] = set()
    for attachment in attached:
        network = networks.find(attachment.network)
        if network is None or network.id in seen:
            continue
        seen.add(network.id)
        if needs_subnet(network) and network.id in networks.subnets:
            yield network
