"""Serves the API over TLS and authenticates service accounts by client certificate or token."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from cryptography import x509
from starlette.applications import Starlette
from starlette.datastructures import Headers
from starlette.responses import JSONResponse
from starlette.types import Receive, Scope, Send

from swarmpy.client.client import Client
from swarmpy.core.auth.audit import ANONYMOUS, printable
from swarmpy.errors import PermissionDenied
from swarmpy.kubernetes.apiserver.caller_metadata import source_of
from swarmpy.kubernetes.apiserver.server import ApiServer
from swarmpy.kubernetes.apiserver.status import failure
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_DENIED, AuditEntry
from swarmpy.rpc.https_server import CERTIFICATE, serve_https
from swarmpy.rpc.peer import PeerCertificate, peer_of_certificate

IDLE_CALLERS_MAX = 128


@dataclass(slots=True)
class _Caller:
    """The API server for one credential."""

    client: Client
    app: Starlette
    open_requests: int = 0


class AuthenticatingApp:
    """An ASGI app that dispatches each request to the `ApiServer` for its credential."""

    def __init__(
        self,
        client_of: Callable[[PeerCertificate], Client],
        authenticate_token: Callable[[str], Awaitable[PeerCertificate]],
        now_s: Callable[[], float],
        audit: Callable[[AuditEntry], None],
    ) -> None:
        """`client_of` returns a client with the permissions of a credential's account.

        `authenticate_token` raises PermissionDenied. The leader checks credentials again.
        """
        self._client_of = client_of
        self._authenticate_token = authenticate_token
        self._now_s = now_s
        self._audit = audit
        self._callers: dict[PeerCertificate, _Caller] = {}
        """The least recently used one first."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            credential = await self._authenticate(scope)
        except PermissionDenied as error:
            self._audit(_unauthenticated(scope, error.message))
            message = f"{error.message}; create a credential with: swarmpy kubeconfig"
            await JSONResponse(failure(401, "Unauthorized", message), 401)(scope, receive, send)
            return
        caller = self._callers.pop(credential, None) or self._new_caller(credential)
        self._callers[credential] = caller
        caller.open_requests += 1
        lifetime = asyncio.timeout(credential.expires_at_s - self._now_s())
        try:
            await self._evict()
            async with lifetime:
                await caller.app(scope, receive, send)
        except TimeoutError:
            if not lifetime.expired():  # otherwise a watch or exec has ended with its credential
                raise
        finally:
            caller.open_requests -= 1

    async def _authenticate(self, scope: Scope) -> PeerCertificate:
        """As in Kubernetes, a valid client certificate takes precedence over a token."""
        if (der := scope["state"].get(CERTIFICATE)) is not None:
            credential = peer_of_certificate(x509.load_der_x509_certificate(der)).certificate
            if credential.account_id and credential.expires_at_s >= self._now_s():
                return credential
        scheme, _, token = Headers(scope=scope).get("authorization", "").partition(" ")
        if scheme.lower() != "bearer":
            raise PermissionDenied("no valid service account certificate or token")
        return await self._authenticate_token(token.strip())

    def _new_caller(self, credential: PeerCertificate) -> _Caller:
        client = self._client_of(credential)
        api = ApiServer(client, self._now_s)
        return _Caller(client, api.app(hosts=["*"]))

    async def _evict(self) -> None:
        """Close the clients of idle credentials that have expired or exceed the limit."""
        now_s = self._now_s()
        idle = [key for key, caller in self._callers.items() if not caller.open_requests]
        evicted = {*idle[:-IDLE_CALLERS_MAX], *(key for key in idle if key.expires_at_s < now_s)}
        for caller in [self._callers.pop(key) for key in evicted]:
            await caller.client.close()

    async def close(self) -> None:
        for caller in list(self._callers.values()):
            await caller.client.close()


def _unauthenticated(scope: Scope, reason: str) -> AuditEntry:
    return AuditEntry(
        api="kubernetes",
        user=ANONYMOUS,
        source=source_of(scope),
        verb=printable(scope.get("method", "get").lower()),
        objects=[printable(scope["path"])],
        outcome=AUDIT_OUTCOME_DENIED,
        error=reason,
    )


async def serve(listener: socket.socket, context: ssl.SSLContext, app: AuthenticatingApp) -> None:
    """Serve until cancelled."""
    try:
        await serve_https(listener, context, app)
    finally:
        await app.close()
