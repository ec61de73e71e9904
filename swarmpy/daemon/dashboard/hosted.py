"""Serves the dashboard on a manager's HTTPS port. It is imported on the first connection."""

import socket
import ssl
from collections.abc import Collection

from cryptography import x509
from starlette.datastructures import Headers
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from swarmpy.daemon.dashboard.apps import WEBSOCKET_MAX_BYTES, dashboard_app
from swarmpy.dashboard.auth.guard import Guard
from swarmpy.dashboard.auth.sessions import CookieAuthenticator, LocalManager, Sessions
from swarmpy.httpapi.server import CERTIFICATE, ClientCertificateProtocol, serve_http
from swarmpy.pb.dashboard_pb2 import DashboardSettings
from swarmpy.rpc.address import is_ip_address
from swarmpy.rpc.peer import peer_of_certificate


async def serve(
    listener: socket.socket,
    tls: ssl.SSLContext,
    settings: DashboardSettings,
    names: Collection[str],
    manager: LocalManager,
) -> None:
    """Serve until cancelled. `names` are the manager's DNS names, in lower case."""
    app: ASGIApp = Sessions(dashboard_app(CookieAuthenticator(), manager.clock), manager)
    if settings.host:
        app = _BehindIngress(Guard(app, settings.host.lower().__eq__), manager)
    else:
        app = Guard(app, lambda host: host in names or is_ip_address(host))
    # Browsers would ask the user to pick a client certificate.
    tls.verify_mode = ssl.CERT_REQUIRED if settings.host else ssl.CERT_NONE
    await serve_http(
        listener,
        app,
        http=ClientCertificateProtocol,
        ssl_context_factory=lambda _config, _default: tls,
        ws="wsproto",
        ws_max_size=WEBSOCKET_MAX_BYTES,
    )


class _BehindIngress:
    """Accepts only requests that nodes relay, and takes the client's address from their router."""

    def __init__(self, app: ASGIApp, manager: LocalManager) -> None:
        self._app = app
        self._manager = manager

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        der = scope["state"].get(CERTIFICATE)
        node_id = peer_of_certificate(x509.load_der_x509_certificate(der)).node_id if der else ""
        if not await self._manager.read(lambda view, _now_s: node_id in view.nodes):
            await PlainTextResponse("this port accepts only nodes", 403)(scope, receive, send)
            return
        forwarded = ",".join(Headers(scope=scope).getlist("x-forwarded-for"))
        if is_ip_address(client := forwarded.rpartition(",")[2].strip()):
            scope = {**scope, "client": (client, 0)}
        await self._app(scope, receive, send)
