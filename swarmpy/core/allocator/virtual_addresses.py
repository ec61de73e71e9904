"""Allocates each service a virtual IP (VIP) on every network in which its tasks get addresses.

The VIP is in the network's own subnet, so it is reachable without a route, even from internal
networks and from containers whose default gateway is on another network.
"""

from collections.abc import Iterable, Iterator

from swarmpy.core.allocator.tasks import AddressPools, NetworkIndex, no_address_message
from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, AllocateVirtualAddresses
from swarmpy.core.model.service import LONG_RUNNING_MODES, mode_of
from swarmpy.core.network.overlay import needs_subnet
from swarmpy.pb.objects_pb2 import Network, Service, VirtualAddress
from swarmpy.pb.specs_pb2 import ENDPOINT_MODE_VIRTUAL_ADDRESS, NetworkAttachment


def allocate_virtual_addresses(
    services: Iterable[Service], networks: NetworkIndex, addresses: AddressPools
) -> Iterator[Action]:
    """Yield the updates for services whose VIPs do not match their spec.

    A service keeps a VIP while it is attached to the network. If the network is full, the service's
    name resolves to its task addresses instead, and a warning event is recorded.
    """
    for service in services:
        if service.removing:
            continue
        attached = service.spec.task.networks if _needs_vip(service) else ()
        vips, error = allocate_vips(attached, service.virtual_addresses, networks, addresses)
        if vips != tuple(service.virtual_addresses) or error != service.virtual_address_error:
            yield AllocateVirtualAddresses(service.id, vips, error)
        if error:
            message = f"has no virtual address: {error}"
            yield events.service_event(service, "NoVirtualAddress", message, warning=True)


def _needs_vip(service: Service) -> bool:
    """Return whether the service needs a VIP. Jobs serve no traffic and get none."""
    by_address = service.spec.endpoint.mode == ENDPOINT_MODE_VIRTUAL_ADDRESS
    return by_address and mode_of(service) in LONG_RUNNING_MODES


def allocate_vips(
    attached: Iterable[NetworkAttachment],
    held: Iterable[VirtualAddress],
    networks: NetworkIndex,
    addresses: AddressPools,
) -> tuple[tuple[VirtualAddress, ...], str]:
    """Return a VIP on each network, reusing those in `held`, and an error for any missing ones."""
    previous = {vip.network_id: vip for vip in held}
    vips: list[VirtualAddress] = []
    errors: list[str] = []
    for network in _attached_networks(attached, networks):
        if network.id in previous:
            vips.append(previous[network.id])
        elif (address := addresses.of(network.id).allocate()) is not None:
            bare = address.partition("/")[0]
            vips.append(VirtualAddress(network_id=network.id, address=bare))
        else:
            errors.append(no_address_message(network, networks, addresses))
    return tuple(vips), "; ".join(errors)


def _attached_networks(
    attached: Iterable[NetworkAttachment], networks: NetworkIndex
) -> Iterator[Network]:
    """Yield the distinct attached networks that have a subnet."""
    seen: set[str] = set()
    for attachment in attached:
        network = networks.find(attachment.network)
        if network is None or network.id in seen:
            continue
        seen.add(network.id)
        if needs_subnet(network) and network.id in networks.subnets:
            yield network
