"""Runs an ASGI app with uvicorn on a socket that the daemon has opened."""

import asyncio
import socket
from typing import Any

import uvicorn
from starlette.types import ASGIApp, Scope
from uvicorn.protocols.http.h11_impl import H11Protocol

CERTIFICATE = "swarmpy.certificate"
"""The key in `scope["state"]` of the client certificate, in DER form."""
CONCURRENT_REQUESTS_MAX = 2000
"""Further requests get 503 and must be retried."""
SHUTDOWN_TIMEOUT_S = 1
"""How long open requests may take to finish when the server stops."""


class ClientCertificateProtocol(H11Protocol):
    """Passes the client certificate to the app, which ASGI has no standard field for yet."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        if (tls := transport.get_extra_info("ssl_object")) is not None:
            self.app_state = {**self.app_state, CERTIFICATE: tls.getpeercert(binary_form=True)}


def source_of(scope: Scope) -> str:
    """Return the IP address of a request's client."""
    return str(scope["client"][0]) if scope.get("client") else ""


async def serve_http(listener: socket.socket, app: ASGIApp, **options: Any) -> None:
    """Serve until cancelled. `options` are further arguments of `uvicorn.Config`."""
    config = uvicorn.Config(
        app,
        lifespan="off",
        log_config=None,
        access_log=False,
        proxy_headers=False,  # X-Forwarded-For must not change the audited address
        limit_concurrency=CONCURRENT_REQUESTS_MAX,
        timeout_graceful_shutdown=SHUTDOWN_TIMEOUT_S,
        **options,
    )
    server = uvicorn.Server(config)
    try:
        await server.serve([listener])
    except asyncio.CancelledError:
        if server.started:
            await server.shutdown([listener])
        raise
