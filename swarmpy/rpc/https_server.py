"""Serves an ASGI app over TLS, and passes it the client's certificate."""

from __future__ import annotations

import asyncio
import socket
import ssl

import uvicorn
from starlette.types import ASGIApp
from uvicorn.protocols.http.h11_impl import H11Protocol

CERTIFICATE = "swarmpy.certificate"
"""The key in a request's state for the verified client certificate: DER, or None."""
CONCURRENT_REQUESTS_MAX = 2000
"""Further requests get 503 and must be retried."""
SHUTDOWN_TIMEOUT_S = 1
"""How long open requests may take to finish when the server stops."""


class _ClientCertificateProtocol(H11Protocol):
    """Passes the client certificate to the app, which ASGI has no standard field for yet."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        tls = transport.get_extra_info("ssl_object")
        self.app_state = {**self.app_state, CERTIFICATE: tls.getpeercert(binary_form=True)}


async def serve_https(listener: socket.socket, context: ssl.SSLContext, app: ASGIApp) -> None:
    """Serve until cancelled."""
    config = uvicorn.Config(
        app,
        http=_ClientCertificateProtocol,
        lifespan="off",
        log_config=None,
        access_log=False,
        proxy_headers=False,  # X-Forwarded-For must not change the audited address
        ssl_context_factory=lambda _config, _default: context,
        limit_concurrency=CONCURRENT_REQUESTS_MAX,
        timeout_graceful_shutdown=SHUTDOWN_TIMEOUT_S,
        ws="wsproto",
    )
    server = uvicorn.Server(config)
    try:
        await server.serve([listener])
    except asyncio.CancelledError:
        await server.shutdown([listener])
        raise
