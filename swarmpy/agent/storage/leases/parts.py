"""What the modules for leases get from the agent."""

import asyncio
import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from swarmpy.interfaces import Clock, Disk, Runtime
from swarmpy.pb.objects_pb2 import Task, Volume

if TYPE_CHECKING:
    import grpc

    from swarmpy.interfaces.fence import Fence, LeasePort

FILE_NAME: Final = "leases"


def no_lease(volume_name: str) -> str:
    return (
        f"waiting for volume {volume_name}: neither the leader nor its standby has renewed the "
        "lease of this node"
    )


class StopNote(NamedTuple):
    """What became of a volume with a standby when its node stopped."""

    outcome: str
    while_stopped: str = ""
    """What follows for a volume that stays, unless the node leaves the swarm."""
    is_warning: bool = False

    @property
    def text(self) -> str:
        return ". ".join(filter(None, (self.outcome, self.while_stopped)))


def stays_note(volume_name: str) -> str:
    return (
        "There is no automatic failover while this node is stopped, and swarmpy volume failover "
        f"{shlex.quote(volume_name)} would lose the writes since the last copy"
    )


@dataclass(kw_only=True, slots=True)
class LeaseParts:
    node_id: str
    address: Callable[[], str]
    """Returns the advertised address, or "" while this host may be a clone of the node."""
    runtime: Runtime | None
    """None in a command that only releases leases."""
    create_fence: Callable[[], Fence]
    port: LeasePort
    disk: Disk
    directory: Path
    clock: Clock
    managers: Callable[[], Sequence[str]]
    channel: Callable[[str], grpc.aio.Channel]
    tasks: Callable[[], Sequence[Task]]
    volumes: Mapping[str, Volume]
    """The assigned ones, by id."""
    sync_due: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the leader asks this node to call."""
