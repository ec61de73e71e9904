"""Serves the Kubernetes API on a manager, for kubectl, Helm and other remote clients.

The API server is imported on the first connection, because many managers never get one. It runs on
its own event loop, so that large list requests do not block the manager.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable

import structlog

from swarmpy.client.client import Client
from swarmpy.client.connection import Connection
from swarmpy.client.dialing import dial_local
from swarmpy.daemon.roles.threads import SideLoop
from swarmpy.daemon.settings import Settings
from swarmpy.interfaces import Clock
from swarmpy.manager.auth.credential_check import FOR_CREDENTIAL
from swarmpy.manager.forwarding import FOR_ACCOUNT
from swarmpy.pb.audit_pb2 import AuditEntry
from swarmpy.rpc.peer import PeerCertificate
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.tls_context import server_context

log = structlog.get_logger()

PROTOCOL = "http/1.1"


async def serve_kubernetes(
    settings: Settings,
    identity: Callable[[], NodeIdentity],
    clock: Clock,
    audit: Callable[[AuditEntry], None],
) -> None:
    """Serve until cancelled. Return at once if the port is disabled or cannot be bound."""
    host, port = settings.listen_address, settings.kubernetes_port
    if not port:
        return
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        listening = socket.create_server((host, port), family=family)
    except OSError as error:
        log.warning("kubernetes_port_not_opened", port=port, error=str(error))
        return
    with listening:
        listening.setblocking(False)
        await _until_somebody_calls(listening)
        side = SideLoop("kubernetes")
        async with side.running():
            await side.run(_serve(listening, settings, identity, clock, audit))


async def _until_somebody_calls(listening: socket.socket) -> None:
    loop, called = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(listening, called.set)
    try:
        await called.wait()
    finally:
        loop.remove_reader(listening)


async def _serve(
    listening: socket.socket,
    settings: Settings,
    identity: Callable[[], NodeIdentity],
    clock: Clock,
    audit: Callable[[AuditEntry], None],
) -> None:
    from swarmpy.kubernetes.apiserver.tls_auth import ForAccounts, serve  # noqa: PLC0415

    def client_of(certificate: PeerCertificate) -> Client:
        here = f"unix:{settings.socket_path}"
        metadata = [(FOR_ACCOUNT, certificate.account_id), (FOR_CREDENTIAL, certificate.encode())]
        return Client(Connection([here], dial_local, metadata=metadata))

    await serve(listening, _context(identity), ForAccounts(client_of, clock.now, audit))


def _context(identity: Callable[[], NodeIdentity]) -> ssl.SSLContext:
    """Return a TLS context that presents the node's current certificate on each connection."""
    context = server_context(identity(), [PROTOCOL])

    def choose(call: ssl.SSLObject, _name: str | None, _context: ssl.SSLContext) -> None:
        call.context = server_context(identity(), [PROTOCOL])

    context.sni_callback = choose
    return context
