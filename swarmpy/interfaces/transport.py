"""The interface to gRPC between nodes."""

from collections.abc import (
    Callable,
)
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    import grpc


class RpcServer(Protocol):
    @property
    def address(self) -> str:
        """The listen address: host:port or unix:/path."""

    async def stop(self, grace_s: float) -> None: ...


class Transport(Protocol):
    """gRPC between nodes, with mutual TLS under the cluster CA."""

    @property
    def identity_version(self) -> int:
        """Changes whenever the node's certificate or its trusted roots do."""

    def channel(self, address: str) -> grpc.aio.Channel:
        """Return a channel to a manager's API port; the caller closes it."""

    async def serve(self, address: str, register: Callable[[grpc.aio.Server], None]) -> RpcServer:
        """Serve the services that `register` adds. Raises WrongState if the address is in use."""
