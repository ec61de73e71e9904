"""Serves the Docker API over TLS to service accounts.

The managers authorize and audit the swarm routes. The engine's routes are equivalent to root access
to the node, so this module requires cluster-admin for them and audits each request.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable
from contextlib import aclosing
from typing import Any

from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from swarmpy.client.client import Client
from swarmpy.core.auth.audit import printable
from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.dockerapi.app import DockerApp
from swarmpy.dockerapi.connection import SERVER_OPTIONS, DockerConnection, connection_of
from swarmpy.dockerapi.context import Context, LocalNode
from swarmpy.dockerapi.engine.proxy import first_of
from swarmpy.dockerapi.errors import DockerError, error_response
from swarmpy.dockerapi.tls import TlsServer
from swarmpy.errors import PermissionDenied, SwarmPyError
from swarmpy.httpapi.accounts import Accounts, AuthenticatingApp, audit_entry
from swarmpy.httpapi.server import serve_http
from swarmpy.pb.audit_pb2 import (
    AUDIT_OUTCOME_DENIED,
    AUDIT_OUTCOME_FAILED,
    AUDIT_OUTCOME_STARTED,
    AUDIT_OUTCOME_SUCCEEDED,
    AuditEntry,
)
from swarmpy.rpc.peer import PeerCertificate

API = "docker"
ENTRY = "audit_entry"
"""The key in `scope["state"]` of the entry that still has to be recorded."""
USES_ENGINE = "uses_engine"
"""The key in `scope["state"]` of an event that is set once the request reaches the engine."""
GUARD_DELAY_S = 1.0
"""Most requests end sooner, and so need no watch."""
IDLE_TIMEOUT_S = 120
"""Longer than that of Go's HTTP client, which does not repeat a POST on a closed connection."""


class AccountAccess:
    """Implements `EngineAccess` for one credential."""

    def __init__(
        self, client: Client, credential: PeerCertificate, audit: Callable[[AuditEntry], None]
    ) -> None:
        self._client = client
        self._credential = credential
        self._audit = audit

    async def is_allowed(self) -> bool:
        return (await self._client.check_access(EVERYTHING)).allowed

    async def require(self, request: Request) -> None:
        if ENTRY in request.scope["state"]:
            return
        access = await self._client.check_access(EVERYTHING)
        entry = audit_entry(API, request.scope, access.user)
        entry.credential = printable(self._credential.serial)
        if not access.allowed:
            entry.outcome = AUDIT_OUTCOME_DENIED
            entry.error = (
                f"{access.user} may not use the node's Docker Engine: "
                "it requires cluster-admin permissions"
            )
            self._audit(entry)
            raise PermissionDenied(entry.error)
        request.scope["state"][ENTRY] = entry
        self.on_stream(request)

    def on_stream(self, request: Request) -> None:
        request.scope["state"][USES_ENGINE].set()

    def on_hijack(self, request: Request) -> None:
        entry: AuditEntry = request.scope["state"][ENTRY]
        entry.outcome = AUDIT_OUTCOME_STARTED
        self._audit(entry)
        entry.outcome = AUDIT_OUTCOME_SUCCEEDED

    def guarded(self, app: ASGIApp) -> ASGIApp:
        """End a request to the engine when the caller is no longer a cluster administrator."""

        async def guarding(scope: Scope, receive: Receive, send: Send) -> None:
            uses_engine = scope["state"][USES_ENGINE] = asyncio.Event()

            async def serve() -> None:
                await app(scope, receive, send)

            async def guard() -> None:
                await uses_engine.wait()
                await self._until_denied()
                connection_of(scope).break_response()

            await first_of(serve(), guard())

        return guarding

    async def _until_denied(self) -> None:
        """The managers end the watch. While they do not respond, the request continues."""
        while True:
            await asyncio.sleep(GUARD_DELAY_S)
            try:
                async with aclosing(self._client.watch(["roles"], reads=[EVERYTHING])) as changes:
                    async for _ in changes:
                        pass
            except PermissionDenied:
                return
            except SwarmPyError:
                continue

    def audited(self, app: ASGIApp) -> ASGIApp:
        """Record each request that `require` has allowed, once its status is known or it ends."""

        async def auditing(scope: Scope, receive: Receive, send: Send) -> None:
            async def send_and_record(message: Message) -> None:
                if "status" in message and (entry := scope["state"].pop(ENTRY, None)) is not None:
                    entry.outcome = AUDIT_OUTCOME_SUCCEEDED
                    if message["status"] >= 400:
                        entry.outcome, entry.error = AUDIT_OUTCOME_FAILED, str(message["status"])
                    self._audit(entry)
                await send(message)

            try:
                await app(scope, receive, send_and_record)
            finally:
                if (entry := scope["state"].pop(ENTRY, None)) is not None:
                    self._audit(entry)

        return auditing


async def serve_remote(
    listener: socket.socket, tls: ssl.SSLContext, node: LocalNode, accounts: Accounts
) -> None:
    """Serve until cancelled."""

    def app_of(client: Client, credential: PeerCertificate) -> ASGIApp:
        access = AccountAccess(client, credential, accounts.audit)
        return access.audited(access.guarded(DockerApp(Context(node, client, access))))

    def connection(**arguments: Any) -> asyncio.Protocol:
        return TlsServer(tls, DockerConnection(**arguments))

    app = AuthenticatingApp(API, accounts, app_of, _unauthorized)
    try:
        await serve_http(
            listener, app, http=connection, timeout_keep_alive=IDLE_TIMEOUT_S, **SERVER_OPTIONS
        )
    finally:
        await app.close()


def _unauthorized(reason: str) -> Response:
    message = f"{reason}; create a credential with: swarmpy docker-context --remote"
    return error_response(DockerError(401, message))
