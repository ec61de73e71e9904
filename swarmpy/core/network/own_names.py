"""The DNS names that a stack's tasks never resolve to a service of another stack.

Otherwise a preview whose own `db` is not deployed would find production's on a shared network.
"""

from collections.abc import Iterable

from swarmpy.pb.objects_pb2 import Network, Stack
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec


def dns_names_of(service: ServiceSpec, stack: str) -> set[str]:
    """Return the names by which the other services of its file address a service."""
    aliases = (alias for network in service.task.networks for alias in network.aliases)
    hostnames = (container.hostname for container in service.task.containers)
    names = (service.name.removeprefix(f"{stack}_"), service.container_name, *aliases, *hostnames)
    return {name.lower() for name in names if name}


def stack_dns_names(spec: StackSpec) -> set[str]:
    return {name for service in spec.services for name in dns_names_of(service, spec.name)}


def own_names(stack: Stack, networks: Iterable[Network]) -> list[str]:
    """Return `ServiceEndpoints.own_names` for a service on these networks.

    The list of a large stack is long, so the deployed names are left out where the service meets
    only those that have joined its own stack's networks.
    """
    is_guest = any(network.stack_id != stack.id for network in networks)
    return [*stack.undeployed_names, *(stack.deployed_names if is_guest else ())]
