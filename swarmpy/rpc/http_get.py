"""A minimal HTTP GET client for health probes and lifecycle hooks."""

import asyncio
import ssl
from contextlib import closing
from functools import cache
from typing import Final

from swarmpy.pb.http_pb2 import BackendTls
from swarmpy.pb.types_pb2 import HttpAction
from swarmpy.rpc.address import join_address

STATUS_LINE_MAX_BYTES: Final = 8192
"""Read buffer limit for the response's status line."""


async def http_get(host: str, port: int, action: HttpAction, tls: BackendTls | None = None) -> str:
    """Return "" if the status is 200 to 399, otherwise the reason for the failure.

    `tls` enables TLS as `action.tls` does, and can name the server for SNI.

    Raises OSError, ValueError or IncompleteReadError if the request cannot be sent or the server
    closes the connection.
    """
    headers = {"host": join_address(host, port), "user-agent": "swarmpy-probe", "accept": "*/*"}
    headers |= {name.lower(): value for name, value in action.headers.items()}
    lines = [f"GET {action.path or '/'} HTTP/1.1", *(f"{k}: {v}" for k, v in headers.items())]
    request = "\r\n".join([*lines, "connection: close", "", ""]).encode()
    context = _unverified() if action.tls or tls is not None else None
    server_name = tls.server_name if tls is not None else ""
    reader, writer = await asyncio.open_connection(
        host, port, ssl=context, server_hostname=server_name or None, limit=STATUS_LINE_MAX_BYTES
    )
    with closing(writer):
        writer.write(request)
        await writer.drain()
        try:
            line = await reader.readuntil(b"\n")
        except asyncio.LimitOverrunError:
            return "the response is not HTTP"
    version, _, rest = line.partition(b" ")
    status = rest[:3].decode(errors="replace")
    if not version.startswith(b"HTTP/") or not status.isdecimal():
        return "the response is not HTTP"
    return "" if 200 <= int(status) < 400 else f"HTTP status {status}"


@cache
def _unverified() -> ssl.SSLContext:
    """Probes check availability, not identity, so the certificate is not verified."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
