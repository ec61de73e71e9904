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
from swarmpy.daemon.roles.threads import LoopThread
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
        listener = socket.create_server((host, port), family=family)
    except OSError as error:
        log.warning("kubernetes_port_not_opened", port=port, error=str(error))
        return
    with listener:
        listener.setblocking(False)
        await _wait_for_connection(listener)
        side = LoopThread("kubernetes")
        async with side.running():
            await side.run(_serve(listener, settings, identity, clock, audit))


async def _wait_for_connection(listener: socket.socket) -> None:
    loop, readable = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(listener, readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(listener)


async def _serve(
    listener: socket.socket,
    settings: Settings,
    identity: Callable[[], NodeIdentity],
    clock: Clock,
    audit: Callable[[AuditEntry], None],
) -> None:
    from swarmpy.kubernetes.apiserver.tls_auth import ClientCertificateApp, serve  # noqa: PLC0415

    def client_of(certificate: PeerCertificate) -> Client:
        local_address = f"unix:{settings.socket_path}"
        metadata = [(FOR_ACCOUNT, certificate.account_id), (FOR_CREDENTIAL, certificate.encode())]
        return Client(Connection([local_address], dial_local, metadata=metadata))

    await serve(listener, _context(identity), ClientCertificateApp(client_of, clock.now, audit))


def _context(identity: Callable[[], NodeIdentity]) -> ssl.SSLContext:
    """Return a TLS context that presents the node's current certificate on each connection."""
    context = server_context(identity(), [PROTOCOL])

    def choose(connection: ssl.SSLObject, _name: str | None, _context: ssl.SSLContext) -> None:
        connection.context = server_context(identity(), [PROTOCOL])

    context.sni_callback = choose
    return context
