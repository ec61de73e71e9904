"""The SDK's types for accounts."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from swarmpy.pb.users_pb2 import (
    User,
)

if TYPE_CHECKING:
    from swarmpy.pb.objects_pb2 import ManagerStatus
    from swarmpy.security.node_identity import NodeIdentity


@dataclass(frozen=True, slots=True)
class Membership:
    """The result of accepting an invitation."""

    user: User
    identity: NodeIdentity
    """The credential for `Client.connect`."""
    managers: tuple[ManagerStatus, ...]
    address: str
    """Where this client reached a manager, which a NAT can make differ from its own address."""
