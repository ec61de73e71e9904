"""Decides which address is a network's gateway if a service requests the default one.

The Compose loader cannot see the swarm, so it only proposes another gateway in the network's spec.
The leader settles the proposal for each deployment, before it records the revision. Afterwards, no
static address is a gateway.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from copy import deepcopy
from dataclasses import dataclass
from ipaddress import IPv4Network

from swarmpy.core.findings.catalogue.compose import GATEWAY_ADDRESS
from swarmpy.core.findings.catalogue.traffic import GATEWAY_MOVED, STATIC_ADDRESS_DROPPED
from swarmpy.core.model.pod import all_containers, words_of
from swarmpy.core.network.kubernetes_service import POD_NETWORK
from swarmpy.core.network.overlay import default_gateway, gateway_of
from swarmpy.core.validation.network import is_host_address
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.specs_pb2 import NetworkAttachment, NetworkSpec, ServiceSpec, StackSpec


@dataclass(frozen=True, slots=True)
class GatewayState:
    """The swarm's existing networks."""

    find: Callable[[str], Network | None]
    """Returns the existing network with a name."""
    taken: Callable[[Network], Iterable[str]] = lambda _network: ()
    """Returns the addresses that are in use in an existing network."""


def propose_gateway(subnet: str, declared: str, requested: Collection[str]) -> str:
    """Return an address that no service requests: the file's gateway, or else the lowest one."""
    if is_host_address(declared, subnet) and declared not in requested:
        return declared
    hosts = map(str, IPv4Network(subnet).hosts())
    return next((host for host in hosts if host not in requested), "")


def settle_gateways(stack: StackSpec, state: GatewayState) -> tuple[StackSpec, list[Finding]]:
    """Return a valid stack with the gateways that its networks have or get, and the findings."""
    if not any(spec.subnet for spec in stack.networks):
        return stack, []
    settled = deepcopy(stack)
    findings: list[Finding] = []
    for spec in settled.networks:
        if spec.subnet:
            findings += _settle(settled, spec, state)
    return settled, findings


def gateway_obstacle(spec: NetworkSpec) -> str:
    """Return why a new network must have the default gateway, or "" if it may have another."""
    if spec.name == POD_NETWORK:
        return "the network of Kubernetes pods cannot have another gateway"
    return ""


def _settle(stack: StackSpec, spec: NetworkSpec, state: GatewayState) -> Iterator[Finding]:
    """Set the gateway of one of the stack's networks, and clear the requests for that address."""
    proposed, existing = spec.gateway, state.find(spec.name)
    reason = ""
    if existing is not None:
        spec.gateway = existing.spec.gateway
        reason = "an existing network keeps its gateway"
    elif proposed and (reason := gateway_obstacle(spec)):
        spec.gateway = ""
    elif proposed:
        yield GATEWAY_MOVED(spec.name, gateway=proposed, address=default_gateway(spec.subnet))
    gateway = gateway_of(Network(spec=spec))
    requests = list(static_addresses(stack.services, spec.name))
    taken = {attachment.address for _, attachment in requests} | {gateway, proposed}
    for service, attachment in requests:
        if attachment.address != gateway:
            continue
        if existing is not None:
            taken.update(address.partition("/")[0] for address in state.taken(existing))
        yield drop_address(
            stack,
            service.name,
            attachment,
            reason=reason or "the network's spec has this address as its gateway",
            remedy=_replacement(spec.subnet, gateway, taken),
        )
    if proposed not in {"", gateway}:
        for name in _users_of(stack, proposed):
            yield GATEWAY_ADDRESS(name, address=proposed, gateway=gateway)


def static_addresses(
    services: Iterable[ServiceSpec], network: str
) -> Iterator[tuple[ServiceSpec, NetworkAttachment]]:
    """Yield the services that request an address in the named network, with that attachment."""
    for service in services:
        for attachment in service.task.networks:
            if attachment.network == network and attachment.address:
                yield service, attachment


def drop_address(
    stack: StackSpec, service: str, attachment: NetworkAttachment, *, reason: str, remedy: str
) -> Finding:
    """Clear a service's request for the address of a gateway, and return the warning."""
    address, attachment.address = attachment.address, ""
    users = ", ".join(f"{name} ({key})" for name, key in _users_of(stack, address).items())
    return STATIC_ADDRESS_DROPPED(
        service,
        address=address,
        network=attachment.network,
        reason_text=reason,
        users_text=f"; the address is used by {users}" if users else "",
        remedy_text=remedy,
    )


def _replacement(subnet: str, address: str, taken: Collection[str]) -> str:
    """Suggest the highest free address, because the allocator starts with the lowest."""
    hosts = IPv4Network(subnet)
    for offset in range(hosts.num_addresses - 2, 0, -1):
        if (free := str(hosts[offset])) not in taken:
            return f"replace {address} with {free} throughout the project"
    return "give the network a new name and a larger subnet"


def _users_of(stack: StackSpec, address: str) -> dict[str, str]:
    """Return the name of each workload whose settings contain an address -> that Compose key."""
    workloads = {one.name: one for one in stack.services}
    workloads |= {one.name: one.job for one in stack.cron_jobs}
    users = {}
    for name, workload in workloads.items():
        for container in all_containers(workload.task):
            if key := words_of(container).get(address):
                users[name] = key
    return users
