"""Serves the API over TLS to service accounts."""

from __future__ import annotations

import socket
import ssl

from starlette.responses import JSONResponse, Response

from swarmpy.httpapi.accounts import Accounts, AuthenticatingApp
from swarmpy.httpapi.server import ClientCertificateProtocol, serve_http
from swarmpy.kubernetes.apiserver.server import ApiServer
from swarmpy.kubernetes.apiserver.status import failure


async def serve(listener: socket.socket, context: ssl.SSLContext, accounts: Accounts) -> None:
    """Serve until cancelled."""
    app = AuthenticatingApp(
        "kubernetes",
        accounts,
        lambda client, _credential: ApiServer(client, accounts.now_s).app(hosts=["*"]),
        _unauthorized,
    )
    try:
        await serve_http(
            listener,
            app,
            http=ClientCertificateProtocol,
            ssl_context_factory=lambda _config, _default: context,
            ws="wsproto",
        )
    finally:
        await app.close()


def _unauthorized(reason: str) -> Response:
    message = f"{reason}; create a credential with: swarmpy kubeconfig"
    return JSONResponse(failure(401, "Unauthorized", message), 401)
