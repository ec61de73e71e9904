"""Runs connectivity checks through sockets created in a container's network namespace."""

import asyncio
import socket
import struct
from typing import TYPE_CHECKING, Final

from swarmpy.core.network.ports import NO_ANSWER, REFUSED
from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.errors import NotFound, TimedOut, Unavailable
from swarmpy.interfaces import ProbeOrigin

if TYPE_CHECKING:
    import dns.message

TIMEOUT_S: Final = 2.0
RETRANSMIT_S: Final = 1.0
"""A DNS query is retransmitted after this long, as the kernel does with a SYN."""
CLOSE_WAIT_S: Final = 0.2
"""A router or an engine's proxy that has no backend closes the connection within this time."""
SIZE_MAX_BYTES: Final = 4096


class ContainerProber:
    """Sends checks from a container's network namespace. Without root, only from the host's."""

    async def call(self, place: ProbeOrigin, host: str, port: int) -> str:
        loop = asyncio.get_running_loop()
        with await asyncio.to_thread(_socket, place, socket.SOCK_STREAM) as sock:
            if error := await _connect(sock, host, port):
                return error
            try:
                async with asyncio.timeout(CLOSE_WAIT_S):
                    return "" if await loop.sock_recv(sock, 1) else REFUSED
            except TimeoutError:
                return ""
            except OSError:
                return REFUSED

    async def send_syn(self, place: ProbeOrigin, host: str, port: int) -> str:
        with await asyncio.to_thread(_socket, place, socket.SOCK_STREAM) as sock:
            # Linux then delays the handshake's last ACK by 200 ms, and closing sends a RST instead.
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            return await _connect(sock, host, port)

    async def look_up(
        self, place: ProbeOrigin, server: str, port: int, name: str
    ) -> frozenset[str]:
        import dns.message  # noqa: PLC0415  an idle daemon needs no DNS library
        import dns.rcode  # noqa: PLC0415
        import dns.rdatatype  # noqa: PLC0415

        query = dns.message.make_query(name, dns.rdatatype.A)
        with await asyncio.to_thread(_socket, place, socket.SOCK_DGRAM) as sock:
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    response = await _exchange(sock, (server, port), query)
            except TimeoutError:
                raise TimedOut(NO_ANSWER) from None
            except ConnectionRefusedError:
                raise NotFound(REFUSED) from None
            except OSError as error:
                raise NotFound(error.strerror or str(error)) from error
        if response.rcode() != dns.rcode.NOERROR:
            raise NotFound(f"the server returned {dns.rcode.to_text(response.rcode())} for {name}")
        return frozenset(
            rdata.to_text()
            for rrset in response.answer
            if rrset.rdtype == dns.rdatatype.A
            for rdata in rrset
        )


def _socket(source: ProbeOrigin, kind: socket.SocketKind) -> socket.socket:
    """Return a socket bound to the source address, in the source's network namespace.

    Raises:
        Unavailable: the namespace or address does not exist, or permission is denied.
    """
    family = socket.AF_INET6 if ":" in source.address else socket.AF_INET
    try:
        with inside(f"/proc/{source.pid}/ns/net" if source.pid else None):
            sock = socket.socket(family, kind)
    except PermissionError as error:
        raise Unavailable("checks from a container's network require root") from error
    except OSError as error:
        raise Unavailable(f"the container at {source.address} is not on this host") from error
    sock.setblocking(False)
    try:
        sock.bind((source.address, 0))
    except OSError as error:
        sock.close()
        raise Unavailable(f"{source.address} is not an address of this host") from error
    return sock


async def _connect(sock: socket.socket, host: str, port: int) -> str:
    """Return "" once the socket is connected, or else the reason for the failure."""
    try:
        async with asyncio.timeout(TIMEOUT_S):
            await asyncio.get_running_loop().sock_connect(sock, (host, port))
    except TimeoutError:
        return NO_ANSWER
    except ConnectionRefusedError:
        return REFUSED
    except OSError as error:
        return error.strerror or str(error)
    return ""


async def _exchange(
    sock: socket.socket, server: tuple[str, int], query: dns.message.Message
) -> dns.message.Message:
    """Return the server's response, retransmitting indefinitely. Raises OSError."""
    loop = asyncio.get_running_loop()
    await loop.sock_connect(sock, server)
    while True:
        await loop.sock_sendall(sock, query.to_wire())
        try:
            async with asyncio.timeout(RETRANSMIT_S):
                while True:
                    response = _parse(await loop.sock_recv(sock, SIZE_MAX_BYTES))
                    if response is not None and query.is_response(response):
                        return response
        except TimeoutError:
            continue


def _parse(data: bytes) -> dns.message.Message | None:
    import dns.exception  # noqa: PLC0415
    import dns.message  # noqa: PLC0415

    try:
        return dns.message.from_wire(data)
    except dns.exception.DNSException, ValueError:
        return None
