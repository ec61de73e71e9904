"""Opens TLS connections to cluster ports and closes them cleanly."""

import asyncio
import ipaddress
import os
import socket
import ssl
from typing import Final

from swarmpy.errors import InvalidInput, Unavailable
from swarmpy.rpc.address import split_address
from swarmpy.rpc.tls_transport import TlsTransport, tls_handshake

CONNECT_TEST_TIMEOUT_S: Final = 3.0
DIAL_TIMEOUT_S: Final = 5.0
CLOSE_TIMEOUT_S: Final = 1.0
SAFE_MSS_BYTES: Final = 1220
"""Segments of this size fit the minimum MTU of IPv6, and so practically every path."""


class ProtocolNotSupported(Unavailable):
    """The TLS handshake succeeded, but the server does not offer the ALPN protocol."""


async def connect_error(address: str) -> str:
    """Return why a TCP connection to "ip:port" fails, or "". No data is sent."""
    try:
        host, port = split_address(address)
        async with asyncio.timeout(CONNECT_TEST_TIMEOUT_S):
            (await _connect(str(ipaddress.ip_address(host)), port, safe_mss=False)).close()
    except InvalidInput, ValueError:
        return "invalid address"
    except OSError as error:
        return os.strerror(error.errno) if error.errno else "no response"
    return ""


async def open_tls(
    address: str,
    context: ssl.SSLContext,
    protocol: str,
    server_name: str | None,
    *,
    safe_mss: bool = False,
) -> TlsTransport:
    """Connect, complete the TLS handshake and negotiate `protocol`.

    The caller must call `close_connection`. `safe_mss` limits the segment size in both directions,
    for connections that are needed before the path MTU can be measured.

    Raises:
        Unavailable: no connection within 5 s, an untrusted certificate, or another protocol.
    """
    host, port = split_address(address)
    try:
        async with asyncio.timeout(DIAL_TIMEOUT_S):
            sock = await _connect(host, port, safe_mss=safe_mss)
            transport = await tls_handshake(sock, context, server_name=server_name)
    except TimeoutError as error:
        raise _unavailable(address, f"no response within {DIAL_TIMEOUT_S:g} s") from error
    except ssl.SSLCertVerificationError as error:
        raise _unavailable(address, f"untrusted certificate: {error.verify_message}") from error
    except OSError as error:
        raise _unavailable(address, _error_text(error)) from error
    tls: ssl.SSLObject = transport.get_extra_info("ssl_object")
    if tls.selected_alpn_protocol() != protocol:
        await close_connection(transport)
        raise ProtocolNotSupported(
            f"cannot connect to {address}: it does not support {protocol}",
            remedy="check that this is the node's cluster port, and which release the node runs",
        )
    return transport


async def _connect(host: str, port: int, *, safe_mss: bool) -> socket.socket:
    """Try every address of a host in turn. Raises the last one's OSError."""
    loop = asyncio.get_running_loop()
    failure = OSError(f"{host} has no address")
    for family, kind, number, _, sockaddr in await loop.getaddrinfo(
        host, port, type=socket.SOCK_STREAM
    ):
        sock = socket.socket(family, kind, number)
        try:
            sock.setblocking(False)
            set_no_delay(sock)
            if safe_mss:
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, SAFE_MSS_BYTES)
            await loop.sock_connect(sock, sockaddr)
        except OSError as error:
            sock.close()
            failure = error
        except BaseException:
            sock.close()
            raise
        else:
            return sock
    raise failure


def set_no_delay(sock: socket.socket) -> None:
    """Set TCP_NODELAY. Otherwise a small frame waits 40 ms for the peer's delayed ACK."""
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)


def _error_text(error: OSError) -> str:
    """Return the OS error text. asyncio's own message repeats the address as a Python tuple."""
    if error.errno is None or isinstance(error, socket.gaierror):
        return error.strerror or str(error)
    return os.strerror(error.errno)


async def close_connection(connection: asyncio.StreamWriter | TlsTransport) -> None:
    """Close a connection and wait for it to finish, aborting it after one second."""
    connection.close()
    try:
        async with asyncio.timeout(CLOSE_TIMEOUT_S):
            await connection.wait_closed()
    except OSError, TimeoutError:
        if isinstance(connection, asyncio.StreamWriter):
            connection.transport.abort()
        else:
            connection.abort()


def _unavailable(address: str, reason: str) -> Unavailable:
    return Unavailable(
        f"cannot connect to {address}: {reason}",
        remedy="check the address, and that the node's cluster port is open to this one",
    )
