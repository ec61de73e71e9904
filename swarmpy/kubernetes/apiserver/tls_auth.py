"""Serves the API over TLS to service accounts."""

import socket
import ssl
from collections.abc import Callable

from starlette.responses import JSONResponse, Response
from starlette.types import ASGIApp

from swarmpy.client.client import Client
from swarmpy.httpapi.accounts import Accounts, AuthenticatingApp
from swarmpy.httpapi.server import ClientCertificateProtocol, serve_http
from swarmpy.kubernetes.apiserver.reading.feeds import Feeds
from swarmpy.kubernetes.apiserver.server import ApiServer
from swarmpy.kubernetes.apiserver.status import failure


async def serve(
    listener: socket.socket,
    context: ssl.SSLContext,
    accounts: Accounts,
    own_client: Client,
    wrap: Callable[[ASGIApp, Client], ASGIApp] = lambda api, _client: api,
) -> None:
    """Serve until cancelled. `wrap` may add routes to the API of each credential.

    `own_client` has full access, and reads the histories that all callers share.
    """
    feeds = Feeds(own_client)
    app = AuthenticatingApp(
        "kubernetes",
        accounts,
        lambda client, _credential: wrap(
            ApiServer(client, accounts.now_s, feeds).app(hosts=["*"]), client
        ),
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
        await feeds.close()
        await app.close()


def _unauthorized(reason: str) -> Response:
    message = f"{reason}; create a credential with: swarmpy kubeconfig"
    return JSONResponse(failure(401, "Unauthorized", message), 401)
