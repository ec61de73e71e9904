"""Converts the host names in a manifest to the ASCII form in which routes store them."""

from collections.abc import Iterable

from swarmpy.core.routes.hosts.idna_names import ascii_host
from swarmpy.errors import InvalidInput
from swarmpy.manifest.reader import Reader


def ascii_hosts(item: Reader, key: str, hosts: Iterable[str]) -> list[str]:
    """Convert the hosts that are written under `key`. One that causes an error is left out."""
    converted = []
    for host in hosts:
        try:
            converted.append(ascii_host(host))
        except InvalidInput as error:
            item.error(key, error.message, remedy=error.remedy)
    return converted
