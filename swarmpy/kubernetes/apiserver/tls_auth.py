"""Serves the API over TLS and authenticates service accounts by their client certificates."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable

import uvicorn
from cryptography import x509
from starlette.applications import Starlette
from starlette.responses import JSONResponse
from starlette.types import Receive, Scope, Send
from uvicorn.protocols.http.h11_impl import H11Protocol

from swarmpy.client.client import Client
from swarmpy.core.auth.audit import ANONYMOUS, printable
from swarmpy.kubernetes.apiserver.caller_metadata import source_of
from swarmpy.kubernetes.apiserver.server import ApiServer
from swarmpy.kubernetes.apiserver.status import failure
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_DENIED, AuditEntry
from swarmpy.rpc.peer import PeerCertificate, peer_of_certificate

CERTIFICATE = "swarmpy.certificate"
CONCURRENT_REQUESTS_MAX = 500
"""Further requests get 503 and must be retried."""
SHUTDOWN_TIMEOUT_S = 1
"""How long open requests may take to finish when the manager stops."""


class ClientCertificateApp:
    """An ASGI app that dispatches each request to the `ApiServer` for its client certificate."""

    def __init__(
        self,
        client_of: Callable[[PeerCertificate], Client],
        now_s: Callable[[], float],
        audit: Callable[[AuditEntry], None],
    ) -> None:
        """`client_of` returns a client with the permissions of the certificate's account."""
        self._client_of = client_of
        self._now_s = now_s
        self._audit = audit
        self._apps: dict[x509.Certificate, tuple[Client, Starlette]] = {}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        der: bytes | None = scope["state"].get(CERTIFICATE)
        certificate = None if der is None else x509.load_der_x509_certificate(der)
        if (
            certificate is None
            or not peer_of_certificate(certificate).account_id
            or self._has_expired(certificate)
        ):
            message = (
                "a valid service account certificate is required; "
                "create one with: kubectl create token NAME --kubeconfig"
            )
            response = JSONResponse(failure(401, "Unauthorized", message), 401)
            self._audit(_unauthenticated(scope))
            await response(scope, receive, send)
            return
        if certificate not in self._apps:
            peer = peer_of_certificate(certificate)
            client = self._client_of(peer.certificate)
            api = ApiServer(client, self._now_s)
            self._apps[certificate] = client, api.app(hosts=["*"])
        app = self._apps[certificate][1]
        for expired in [
            self._apps.pop(cached) for cached in list(self._apps) if self._has_expired(cached)
        ]:
            await expired[0].close()
        await app(scope, receive, send)

    def _has_expired(self, certificate: x509.Certificate) -> bool:
        return certificate.not_valid_after_utc.timestamp() < self._now_s()

    async def close(self) -> None:
        for client, _ in self._apps.values():
            await client.close()


def _unauthenticated(scope: Scope) -> AuditEntry:
    return AuditEntry(
        api="kubernetes",
        user=ANONYMOUS,
        source=source_of(scope),
        verb=printable(scope.get("method", "get").lower()),
        objects=[printable(scope["path"])],
        outcome=AUDIT_OUTCOME_DENIED,
        error="no valid service account certificate",
    )


class _ClientCertificateProtocol(H11Protocol):
    """Passes the client certificate to the app, which ASGI has no standard field for yet."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        tls = transport.get_extra_info("ssl_object")
        self.app_state = {**self.app_state, CERTIFICATE: tls.getpeercert(binary_form=True)}


async def serve(
    listener: socket.socket, context: ssl.SSLContext, app: ClientCertificateApp
) -> None:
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
    finally:
        await app.close()
