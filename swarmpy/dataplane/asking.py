"""Asks what containers ask, from where they are: through a socket made in a container's network."""

from __future__ import annotations

import asyncio
import socket
from typing import Final

import dns.exception
import dns.message
import dns.rcode
import dns.rdatatype

from swarmpy.core.network.ports import NO_ANSWER, REFUSED
from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.errors import NotFound, Unavailable
from swarmpy.interfaces import Place

PATIENCE_S: Final = 2.0
AGAIN_S: Final = 1.0
"""A question that is not answered by then is sent once more, as the kernel does with a call."""
HANG_UP_S: Final = 0.2
"""A router, or an engine's proxy, that finds nobody for a call hangs up so soon."""
SIZE_MAX_BYTES: Final = 4096


class ContainersAsking:
    """Implements `seams.Asking`. Whoever is not root asks from the machine's own network alone."""

    async def call(self, place: Place, host: str, port: int) -> str:
        loop = asyncio.get_running_loop()
        with await asyncio.to_thread(_socket, place, socket.SOCK_STREAM) as sock:
            try:
                async with asyncio.timeout(PATIENCE_S):
                    await loop.sock_connect(sock, (host, port))
            except TimeoutError:
                return NO_ANSWER
            except ConnectionRefusedError:
                return REFUSED
            except OSError as error:
                return error.strerror or str(error)
            try:
                async with asyncio.timeout(HANG_UP_S):
                    return "" if await loop.sock_recv(sock, 1) else REFUSED
            except TimeoutError:
                return ""
            except OSError:
                return REFUSED

    async def look_up(self, place: Place, server: str, port: int, name: str) -> frozenset[str]:
        query = dns.message.make_query(name, dns.rdatatype.A)
        with await asyncio.to_thread(_socket, place, socket.SOCK_DGRAM) as sock:
            try:
                async with asyncio.timeout(PATIENCE_S):
                    said = await _answer(sock, (server, port), query)
            except TimeoutError:
                raise NotFound(NO_ANSWER) from None
            except ConnectionRefusedError:
                raise NotFound(REFUSED) from None
            except OSError as error:
                raise NotFound(error.strerror or str(error)) from error
        if said.rcode() != dns.rcode.NOERROR:
            raise NotFound(f"it says {dns.rcode.to_text(said.rcode())} to {name}")
        return frozenset(
            rdata.to_text()
            for rrset in said.answer
            if rrset.rdtype == dns.rdatatype.A
            for rdata in rrset
        )


def _socket(place: Place, kind: socket.SocketKind) -> socket.socket:
    """Return a socket of the network that has this address, bound to it.

    Raises:
        Unavailable: there is none, or this process may not go there.
    """
    family = socket.AF_INET6 if ":" in place.address else socket.AF_INET
    try:
        with inside(f"/proc/{place.pid}/ns/net" if place.pid else None):
            sock = socket.socket(family, kind)
    except PermissionError as error:
        raise Unavailable("only root may ask from where containers are") from error
    except OSError as error:
        raise Unavailable(f"the container at {place.address} is not on this machine") from error
    sock.setblocking(False)
    try:
        sock.bind((place.address, 0))
    except OSError as error:
        sock.close()
        raise Unavailable(f"{place.address} is no address of this machine's") from error
    return sock


async def _answer(
    sock: socket.socket, server: tuple[str, int], query: dns.message.Message
) -> dns.message.Message:
    """Return what a server says to a question, however long that takes. Raises OSError."""
    loop = asyncio.get_running_loop()
    await loop.sock_connect(sock, server)
    while True:
        await loop.sock_sendall(sock, query.to_wire())
        try:
            async with asyncio.timeout(AGAIN_S):
                while True:
                    said = _read(await loop.sock_recv(sock, SIZE_MAX_BYTES))
                    if said is not None and query.is_response(said):
                        return said
        except TimeoutError:
            continue


def _read(data: bytes) -> dns.message.Message | None:
    try:
        return dns.message.from_wire(data)
    except (dns.exception.DNSException, ValueError):
        return None
