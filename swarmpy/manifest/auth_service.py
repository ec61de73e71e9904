"""Finds the service that the address of a forward authentication refers to."""

from collections.abc import Mapping

from swarmpy.core.routes.auth_address import AuthAddress
from swarmpy.errors import InvalidInput


def auth_service(url: str, stack: str, names: Mapping[str, str]) -> str:
    """Return the service's name in the swarm, or "" for an outside host. Raises InvalidInput.

    `names` maps the lowercase DNS names of the stack's services to their names in the swarm.
    """
    address = AuthAddress(url)
    service = names.get(address.host.lower()) or address.service(stack)
    if address.host.lower() not in names and service == f"{stack}_{address.host}":
        raise InvalidInput(
            f"stack {stack} has no service {address.host!r}",
            remedy="name one of them, another stack's as STACK_SERVICE, or a full host name",
        )
    return service
