"""Resolves endpoint host names in advance, so that the data plane's thread never blocks on DNS."""

import asyncio
import socket
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

import structlog

from swarmpy.core.model.diff import DerivedMapping, patched
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable
from swarmpy.rpc.address import is_ip_address

log = structlog.get_logger()

TIMEOUT_S: Final = 2.0
type Endpoints = tuple[Endpoint, ...]


class EndpointResolver:
    """Resolves names again for each table. Nearly all hosts are IP addresses already."""

    def __init__(self, aliases: Mapping[str, str] | None = None) -> None:
        """`aliases` are addresses that are replaced by others."""
        self._aliases = aliases or {}
        self._named = DerivedMapping[Listener, Endpoints, set[str]](self._names)

    def _names(self, _listener: Listener, endpoints: Endpoints) -> set[str] | None:
        hosts = {endpoint.host for endpoint in endpoints}
        return {host for host in hosts if host in self._aliases or not is_ip_address(host)} or None

    async def resolve(self, table: RoutingTable) -> RoutingTable:
        """Return the table with only IP addresses. Endpoints that do not resolve are omitted."""
        named = self._named.update(table.endpoints)
        found = {
            host: self._aliases.get(host) or await _address_of(host)
            for host in set[str]().union(*named.values())
        }
        updates = (
            (listener, _with_addresses(table.endpoints[listener], found)) for listener in named
        )
        return replace(table, endpoints=patched(table.endpoints, updates))


def _with_addresses(endpoints: Endpoints, found: Mapping[str, str | None]) -> Endpoints:
    return tuple(
        replace(endpoint, host=address)
        for endpoint in endpoints
        if (address := found.get(endpoint.host, endpoint.host))
    )


async def _address_of(host: str) -> str | None:
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(TIMEOUT_S):
            found = await loop.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, TimeoutError) as error:
        log.warning("mesh_endpoint_unresolved", host=host, error=str(error))
        return None
    return str(found[0][4][0])
