"""What a handler works with: the node, its engine, and the caller's permissions."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from starlette.requests import Request

from swarmpy.client.client import Client
from swarmpy.dockerapi.engine.client import Engine
from swarmpy.dockerapi.errors import DockerError
from swarmpy.pb.dispatcher_pb2 import AttachNetworkRequest, AttachNetworkResponse
from swarmpy.pb.objects_pb2 import Network

SWARM_TIMEOUT_S = 5.0
"""How long a merged route waits for the managers. It must work while they have no leader."""


@dataclass(frozen=True, slots=True)
class Attachments:
    """The node's attachments for standalone containers. See daemon/roles/attachments.py."""

    attach: Callable[[AttachNetworkRequest], Awaitable[AttachNetworkResponse]]
    settle: Callable[[Sequence[str]], Awaitable[None]]
    reconcile: Callable[[], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class LocalNode:
    """The node that serves the API."""

    id: str
    address: str
    engine: Engine
    attachments: Attachments
    is_manager: Callable[[], bool]
    managers: Callable[[], Awaitable[Sequence[str]]]
    """Returns the managers' addresses."""
    networks: Callable[[], Awaitable[Sequence[Network]]]
    """Returns the swarm networks that tasks on this node use."""


class EngineAccess(Protocol):
    """Decides whether a caller may use the engine, which is equivalent to root on the node."""

    async def is_allowed(self) -> bool: ...

    async def require(self, request: Request) -> None:
        """Call this before a request is passed to the engine. Raises PermissionDenied."""

    def on_stream(self, request: Request) -> None:
        """Call this before streaming from the engine without `require`."""

    def on_hijack(self, request: Request) -> None:
        """Called when the engine has taken over the connection of a request."""


class FullAccess:
    """The access of the local socket's clients."""

    async def is_allowed(self) -> bool:
        return True

    async def require(self, request: Request) -> None:
        """Allow every request: the socket's file mode controls access."""

    def on_stream(self, request: Request) -> None:
        """Local access cannot be revoked."""

    def on_hijack(self, request: Request) -> None:
        """Local use of the engine is not audited."""


@dataclass(frozen=True, slots=True)
class Context:
    node: LocalNode
    client: Client
    """Acts as the caller."""
    access: EngineAccess

    @property
    def engine(self) -> Engine:
        return self.node.engine


def context_of(request: Request) -> Context:
    context: Context = request.state.context
    return context


def not_a_manager() -> DockerError:
    """Return Docker's error for a swarm route on a worker. Clients match its first sentence."""
    return DockerError(
        503,
        "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster "
        "state. Please run this command on a manager node or promote the current node to a "
        "manager.",
    )
