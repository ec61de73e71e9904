"""The interfaces to the fence that ends a lease, and to the port on which a standby renews it."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from swarmpy.pb.leases_pb2 import LeaseRenewal


@dataclass(frozen=True, slots=True)
class GuardedContainer:
    """A container that may run only until a deadline."""

    container_id: str
    task_id: str
    volume_ids: tuple[str, ...]
    until_s: float
    """On the host's monotonic clock."""
    pid: int = 0
    """A process in its network namespace; 0 if it does not run yet, or has none of its own."""


class Fence(Protocol):
    """Cuts containers off and kills them at their deadlines, without help from the daemon.

    Its state outlasts the daemon, but not a reboot.
    """

    async def guarded(self) -> list[GuardedContainer]: ...

    async def guard(self, container: GuardedContainer) -> None:
        """Set a container's deadline. It also applies if the container starts later.

        Raises:
            WrongState: the container cannot be fenced. An earlier deadline may still apply.
        """

    async def release(self, container: GuardedContainer) -> None:
        """Let a container run without a deadline. Raises like `guard`."""

    async def is_running(self, container_id: str) -> bool:
        """Return whether the container has a process. The engine is not asked."""


type RenewalHandler = Callable[[str, LeaseRenewal], LeaseRenewal]
"""Returns the response, given the id of the authenticated node and its request."""


class LeasePort(Protocol):
    """Direct requests between nodes, which need no leader."""

    def renewing(self, handler: RenewalHandler) -> AbstractContextManager[None]:
        """Listen for requests during the block."""

    async def renew(self, address: str, node_id: str, request: LeaseRenewal) -> LeaseRenewal:
        """Send a request to a node. The caller sets the timeout.

        Raises:
            Unavailable: the connection failed or reached a different node.
        """
