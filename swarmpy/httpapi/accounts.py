"""Authenticates service accounts by client certificate or token, and keeps a client for each."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from cryptography import x509
from starlette.datastructures import Headers
from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from swarmpy.client.client import Client
from swarmpy.core.auth.audit import ANONYMOUS, printable
from swarmpy.errors import PermissionDenied
from swarmpy.httpapi.server import CERTIFICATE, source_of
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_DENIED, AuditEntry
from swarmpy.rpc.peer import PeerCertificate, peer_of_certificate

IDLE_CALLERS_MAX = 128


@dataclass(frozen=True, slots=True)
class Accounts:
    """What an API server needs from its manager in order to serve accounts."""

    client_of: Callable[[PeerCertificate], Client]
    """Returns a client with the permissions of a credential's account."""
    authenticate_token: Callable[[str], Awaitable[PeerCertificate]]
    """Raises PermissionDenied. The leader checks credentials again."""
    now_s: Callable[[], float]
    audit: Callable[[AuditEntry], None]


@dataclass(slots=True)
class _Caller:
    """The API server for one credential."""

    client: Client
    app: ASGIApp
    open_requests: int = 0


class AuthenticatingApp:
    """An ASGI app that dispatches each request to the app for its credential."""

    def __init__(
        self,
        api: str,
        accounts: Accounts,
        app_of: Callable[[Client, PeerCertificate], ASGIApp],
        unauthorized: Callable[[str], Response],
    ) -> None:
        """`api` is the name in audit entries. `unauthorized` returns the 401 for a reason."""
        self._api = api
        self._accounts = accounts
        self._app_of = app_of
        self._unauthorized = unauthorized
        self._callers: dict[PeerCertificate, _Caller] = {}
        """The least recently used one first."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            credential = await self._authenticate(scope)
        except PermissionDenied as error:
            entry = audit_entry(self._api, scope, ANONYMOUS)
            entry.outcome, entry.error = AUDIT_OUTCOME_DENIED, error.message
            self._accounts.audit(entry)
            await self._unauthorized(error.message)(scope, receive, send)
            return
        caller = self._callers.pop(credential, None) or self._new_caller(credential)
        self._callers[credential] = caller
        caller.open_requests += 1
        lifetime = asyncio.timeout(credential.expires_at_s - self._accounts.now_s())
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
            if credential.account_id and credential.expires_at_s >= self._accounts.now_s():
                return credential
        scheme, _, token = Headers(scope=scope).get("authorization", "").partition(" ")
        if scheme.lower() != "bearer":
            raise PermissionDenied("no valid service account certificate or token")
        return await self._accounts.authenticate_token(token.strip())

    def _new_caller(self, credential: PeerCertificate) -> _Caller:
        client = self._accounts.client_of(credential)
        return _Caller(client, self._app_of(client, credential))

    async def _evict(self) -> None:
        """Close the clients of idle credentials that have expired or exceed the limit."""
        now_s = self._accounts.now_s()
        idle = [key for key, caller in self._callers.items() if not caller.open_requests]
        evicted = {*idle[:-IDLE_CALLERS_MAX], *(key for key in idle if key.expires_at_s < now_s)}
        for caller in [self._callers.pop(key) for key in evicted]:
            await caller.client.close()

    async def close(self) -> None:
        for caller in list(self._callers.values()):
            await caller.client.close()


def audit_entry(api: str, scope: Scope, user: str) -> AuditEntry:
    """Return the entry, without an outcome, of a request that does not reach the control API."""
    return AuditEntry(
        api=api,
        user=user,
        source=source_of(scope),
        verb=printable(scope.get("method", "get").lower()),
        objects=[printable(scope["path"])],
    )
