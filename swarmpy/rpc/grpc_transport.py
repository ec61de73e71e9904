"""gRPC servers and channels between nodes: mutual TLS 1.3 with live certificate renewal."""

import os
import socket
from collections.abc import Callable
from pathlib import Path
from typing import Final

import grpc
from grpc_health.v1 import health, health_pb2_grpc
from grpc_health.v1._async import HealthServicer
from grpc_reflection.v1alpha import reflection

from swarmpy.errors import WrongState
from swarmpy.pb import control_pb2, dispatcher_pb2
from swarmpy.rpc.address import SOCKET_PATH_MAX_BYTES
from swarmpy.rpc.error_interceptor import ErrorInterceptor
from swarmpy.rpc.grpc_channel import (
    KEEPALIVE,
    METADATA,
    REQUEST_MAX_BYTES,
    RESPONSE_MAX_BYTES,
    channel_to,
)
from swarmpy.security.node_identity import NodeIdentity

CALLS_MAX: Final = 4096
"""Maximum concurrent calls on one server. Every agent keeps one open."""

_SERVER: Final[list[tuple[str, int]]] = [
    ("grpc.max_receive_message_length", REQUEST_MAX_BYTES),
    ("grpc.max_send_message_length", RESPONSE_MAX_BYTES),
    *METADATA,
    *KEEPALIVE,
    ("grpc.http2.min_ping_interval_without_data_ms", 5_000),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.so_reuseport", 0),  # otherwise two daemons could silently share a port
]

_SERVED: Final = [
    control_pb2.DESCRIPTOR.services_by_name["Control"].full_name,
    dispatcher_pb2.DESCRIPTOR.services_by_name["Dispatcher"].full_name,
]

Register = Callable[[grpc.aio.Server], None]


class GrpcServer:
    """A running gRPC server."""

    def __init__(self, server: grpc.aio.Server, address: str, healthy: HealthServicer) -> None:
        self._server = server
        self._address = address
        self._healthy = healthy

    @property
    def address(self) -> str:
        """host:port, or unix:/path."""
        return self._address

    async def stop(self, grace_s: float) -> None:
        """Report NOT_SERVING, reject new calls, and cancel those still running after `grace_s`."""
        await self._healthy.enter_graceful_shutdown()
        await self._server.stop(grace_s)


class GrpcTransport:
    """Implements `interfaces.Transport` over sockets. `identity` is called for each handshake."""

    def __init__(self, identity: Callable[[], NodeIdentity]) -> None:
        self._identity = identity

    @property
    def identity_version(self) -> int:
        return hash(self._identity())

    def channel(self, address: str) -> grpc.aio.Channel:
        """Return a channel that keeps the current certificate. Create a new one per session."""
        return channel_to(address, self._identity())

    async def serve(self, address: str, register: Register) -> GrpcServer:
        """Serve the services added by `register`, plus health and reflection, to swarm nodes.

        Raises:
            WrongState: the address is in use or does not belong to this host.
        """
        server, healthy = _server(register)
        try:
            port = server.add_secure_port(address, self._server_credentials())
        except RuntimeError as error:
            raise WrongState(
                f"cannot listen on {address}",
                remedy="choose another address, or stop the program that uses it",
            ) from error
        await server.start()
        return GrpcServer(server, f"{address.rpartition(':')[0]}:{port}", healthy)

    def _server_credentials(self) -> grpc.ServerCredentials:
        served = self._identity()

        def newer() -> grpc.ServerCertificateConfiguration | None:
            # gRPC calls this from its own thread at every handshake. None keeps the certificate.
            nonlocal served
            current = self._identity()
            if current == served:
                return None
            served = current
            return _certificates(current)

        return grpc.dynamic_ssl_server_credentials(
            _certificates(served),
            newer,  # type: ignore[arg-type]  # the stubs do not allow None
            require_client_authentication=True,
        )


async def serve_local(path: Path, register: Register) -> GrpcServer:
    """Serve on a Unix socket. Its file mode (0600) is the only access control.

    Raises:
        WrongState: the socket is already in use, or the path is too long.
    """
    if len(os.fsencode(path)) > SOCKET_PATH_MAX_BYTES:
        raise WrongState(
            f"{path} is too long for a Unix socket path",
            remedy=f"choose a state directory of fewer than {SOCKET_PATH_MAX_BYTES} characters",
        )
    if is_listening(path):
        raise WrongState(
            f"a swarmpy daemon is already listening on {path}",
            remedy="use it, or stop it first; another node needs a state directory of its own",
        )
    server, healthy = _server(register)
    # Use a umask, because a later chmod would leave the socket briefly open to other users.
    old_umask = os.umask(0o177)
    try:
        server.add_insecure_port(f"unix:{path}")
    except RuntimeError as error:
        raise WrongState(
            f"cannot listen on {path}", remedy="check that its directory exists and is writable"
        ) from error
    finally:
        os.umask(old_umask)
    await server.start()
    return GrpcServer(server, f"unix:{path}", healthy)


def _server(register: Register) -> tuple[grpc.aio.Server, HealthServicer]:
    server = grpc.aio.server(
        interceptors=[ErrorInterceptor()], options=_SERVER, maximum_concurrent_rpcs=CALLS_MAX
    )
    register(server)
    healthy = HealthServicer()
    health_pb2_grpc.add_HealthServicer_to_server(healthy, server)
    reflection.enable_server_reflection(
        [*_SERVED, health.SERVICE_NAME, reflection.SERVICE_NAME], server
    )
    return server, healthy


def _certificates(identity: NodeIdentity) -> grpc.ServerCertificateConfiguration:
    return grpc.ssl_server_certificate_configuration(
        [(identity.key_pem, identity.certificate_pem)], identity.ca_certificate_pem
    )


def is_listening(path: Path) -> bool:
    """Return whether a process listens on a Unix socket. False for a stale or missing file."""
    with socket.socket(socket.AF_UNIX) as probe:
        try:
            probe.connect(os.fspath(path))
        except OSError:
            return False
    return True
