"""The cluster port: one TLS 1.3 listener whose protocols are selected by ALPN.

Raft requires a certificate from the cluster CA, but a joining node has none yet. Both share a port
so that a firewall needs one rule and `swarmpy join` needs one address.
"""

import asyncio
import socket
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

import structlog
from cryptography import x509

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.rpc.address import join_address, split_address
from swarmpy.rpc.dial import close_connection, open_tls, set_no_delay
from swarmpy.rpc.peer import Peer, peer_of_certificate
from swarmpy.rpc.tls_transport import TlsTransport, tls_handshake
from swarmpy.security.names import node_name
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.security.tls_context import client_context, server_context

log = structlog.get_logger()

JOIN_PROTOCOL: Final = "swarmpy-join/1"
HANDSHAKE_TIMEOUT_S: Final = 5.0
ACCEPT_PAUSE_S: Final = 0.1
CONNECTIONS_MAX: Final = 512
"""Maximum concurrent connections. Further ones are closed before the TLS handshake."""
UNAUTHENTICATED_MAX: Final = 64
"""Maximum connections without a certificate or still in the handshake, so that a flood of joins
cannot lock managers out.
"""
UNAUTHENTICATED_TIMEOUT_S: Final = 60.0
"""Twice the join timeout."""

type Handler = Callable[[asyncio.Transport, Peer | None], Awaitable[None]]
"""Serves one connection, which is closed when the handler returns or raises. The transport starts
with reading paused; `streams.on_streams` adapts it to streams. The peer is None for clients without
a certificate.
"""


@dataclass(frozen=True, slots=True)
class _Protocol:
    handler: Handler
    needs_certificate: bool


class ClusterPort:
    """Accepts and dials connections. Call `bind`, run `run` in a TaskGroup, then `close`."""

    def __init__(self, identity: Callable[[], NodeIdentity]) -> None:
        self._identity = identity
        self._protocols: dict[str, _Protocol] = {}
        self._listener: socket.socket | None = None
        self._context: tuple[NodeIdentity, int, ssl.SSLContext] | None = None
        self._connections = 0
        self._unauthenticated = 0

    def register(self, protocol: str, handler: Handler, *, needs_certificate: bool = True) -> None:
        """Register the handler for an ALPN protocol. The port may already be open."""
        assert protocol not in self._protocols, f"{protocol} is already registered"
        self._protocols[protocol] = _Protocol(handler, needs_certificate)

    def bind(self, address: str) -> str:
        """Open the port and return its address. Connections are accepted once `run` starts.

        Raises:
            WrongState: the address is in use or does not belong to this host.
        """
        host, port = split_address(address)
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            self._listener = socket.create_server(
                (host, port), family=family, backlog=128, dualstack_ipv6=host == "::"
            )
        except OSError as error:
            raise WrongState(
                f"cannot listen on {address}: {error.strerror}",
                remedy="choose another address, or stop the program that uses it",
            ) from error
        self._listener.setblocking(False)
        return join_address(host, self._listener.getsockname()[1])

    async def run(self) -> None:
        """Serve until cancelled; then every connection is closed."""
        assert self._listener is not None, "call bind() first"
        pending: set[socket.socket] = set()
        try:
            async with TaskGroup() as connections:
                while True:
                    sock = await self._accept(self._listener)
                    if sock is None:
                        continue
                    pending.add(sock)
                    connections.create_task(self._serve(sock, pending))
        finally:
            for sock in pending:  # accepted, but cancelled before their task started
                sock.close()

    async def _accept(self, listener: socket.socket) -> socket.socket | None:
        try:
            sock, _ = await asyncio.get_running_loop().sock_accept(listener)
        except OSError as error:  # out of file descriptors, most likely
            log.warning("cluster_port_accept_failed", error=str(error))
            await asyncio.sleep(ACCEPT_PAUSE_S)
            return None
        if self._connections >= CONNECTIONS_MAX or self._unauthenticated >= UNAUTHENTICATED_MAX:
            sock.close()
            return None
        set_no_delay(sock)
        # Count here: the connection's task starts later, and a flood could exceed the limits by
        # then.
        self._connections += 1
        self._unauthenticated += 1
        return sock

    def close(self) -> None:
        """Close the listening socket, if it is open."""
        if self._listener is not None:
            self._listener.close()
            self._listener = None

    async def dial(self, address: str, protocol: str, expected_node_id: str) -> TlsTransport:
        """Connect to a node of the swarm. The caller must call `close_connection`.

        Raises:
            Unavailable: the connection failed or reached a different node.
        """
        context = client_context(self._identity(), protocol)
        return await open_tls(address, context, protocol, node_name(expected_node_id))

    async def _serve(self, sock: socket.socket, pending: set[socket.socket]) -> None:
        pending.discard(sock)
        authenticated = False
        try:
            transport = await self._handshake(sock)
            if transport is None:
                return
            try:
                protocol, peer = self._negotiated(transport)
                authenticated = peer is not None
                self._unauthenticated -= authenticated
                async with asyncio.timeout(None if authenticated else UNAUTHENTICATED_TIMEOUT_S):
                    await protocol.handler(transport, peer)
            finally:
                await close_connection(transport)
        except (SwarmPyError, OSError, asyncio.IncompleteReadError) as error:
            log.info("cluster_connection_failed", error=str(error) or type(error).__name__)
        except Exception:  # a bug in one connection must not close the others
            log.exception("cluster_connection_crashed")
        finally:
            self._connections -= 1
            self._unauthenticated -= not authenticated

    async def _handshake(self, sock: socket.socket) -> TlsTransport | None:
        try:
            async with asyncio.timeout(HANDSHAKE_TIMEOUT_S):
                return await tls_handshake(sock, self._server_context(), server_side=True)
        except OSError as error:
            log.info("cluster_handshake_failed", error=str(error) or type(error).__name__)
            return None

    def _negotiated(self, transport: TlsTransport) -> tuple[_Protocol, Peer | None]:
        tls: ssl.SSLObject = transport.get_extra_info("ssl_object")
        name = tls.selected_alpn_protocol()
        protocol = self._protocols.get(name or "")
        if protocol is None:
            raise WrongState("the client offered no supported ALPN protocol")
        der = tls.getpeercert(binary_form=True)
        peer = peer_of_certificate(x509.load_der_x509_certificate(der)) if der else None
        if protocol.needs_certificate and peer is None:
            raise WrongState(f"protocol {name} requires a client certificate")
        return protocol, peer

    def _server_context(self) -> ssl.SSLContext:
        """Return a TLS context with the current certificate and all registered protocols."""
        identity, served = self._identity(), len(self._protocols)
        if self._context is None or self._context[:2] != (identity, served):
            self._context = (identity, served, server_context(identity, self._protocols))
        return self._context[2]
