"""The interfaces to the replicated log, its state machine, and the links between managers."""

from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Iterable,
    Mapping,
    Sequence,
)
from dataclasses import dataclass
from typing import Protocol


@dataclass(frozen=True, slots=True)
class Leadership:
    """One manager's view of the current leader."""

    term: int
    leader_id: str | None
    is_self: bool
    """This manager is the leader and has applied everything committed before its term."""


class StateMachine(Protocol):
    """The replicated state machine. It receives entries in log order."""

    def apply(self, index: int, entry: bytes) -> None:
        """Apply a committed entry. Must be deterministic and must not raise."""

    async def snapshot(self) -> Iterable[bytes]:
        """Capture the current state; the chunks are serialized lazily as they are read.

        Equal states produce equal bytes.
        """

    def restore(self, pieces: Iterable[bytes]) -> None: ...


class Consensus(Protocol):
    """A replicated log. Entries acknowledged by `propose` survive kill -9 of every member."""

    @property
    def node_id(self) -> str: ...

    @property
    def leadership(self) -> Leadership: ...

    def watch_leadership(self) -> AsyncIterator[Leadership]:
        """Yield the current leadership, then every change."""

    def members(self) -> Mapping[str, str]:
        """Return the Raft address of every voting member by node id, including this one."""

    def reachable(self) -> frozenset[str]:
        """Return the members that sent a message within the last election timeout."""

    async def propose(self, entry: bytes) -> int:
        """Return the entry's index once it is durable on a quorum and applied locally.

        Raises:
            NotLeader: this member is not the leader; nothing was written.
            OutcomeUnknown: leadership was lost meanwhile; the entry may still be applied.
            StorageFull: the disk is full; nothing was written.
        """

    async def read_barrier(self) -> None:
        """Wait until the state machine has applied every write acknowledged before the call.

        Raises:
            NotLeader: this member is not the leader, or cannot confirm that it still is.
        """

    async def add_member(self, node_id: str, address: str) -> None:
        """Add a node that is already listening as a voter. Raises like `propose`."""

    async def remove_member(self, node_id: str) -> None:
        """Remove a voter, which may be this member. Raises like `propose`."""

    async def transfer_leadership(self) -> None:
        """Transfer leadership to the most up-to-date follower."""


class PeerNetwork(Protocol):
    """Authenticated links between managers. Frames arrive intact, and in order per link.

    At most one link is open between two nodes, and both can send on it.
    """

    def set_handlers(
        self,
        on_frames: Callable[[str, Sequence[bytes]], None],
        on_link: Callable[[str, bool], None],
    ) -> None:
        """Set the callbacks `on_frames(peer id, batch)` and `on_link(peer id, is up)`."""

    async def start(self) -> None: ...

    def set_peers(self, peers: Mapping[str, str], *, open_to_others: bool = False) -> None:
        """Keep links to exactly these peers (node id -> host:port); close and reject all others.

        Before the first call, and while `open_to_others` is set, any manager may connect.
        """

    def send(self, peer_id: str, frame: bytes) -> bool:
        """Queue a frame. Return False if there is no link or its send queue is full."""

    async def close(self) -> None: ...


Propose = Callable[[bytes], Awaitable[int]]
"""The type of `Consensus.propose`, for callers that need nothing else."""
