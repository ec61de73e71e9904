"""Time, managers that agree, calls between nodes, and traffic."""

from __future__ import annotations

from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterable,
    Mapping,
    Sequence,
)
from dataclasses import dataclass
from typing import Protocol

import grpc

from swarmpy.core.dns.zone import Book
from swarmpy.core.network.routing import RoutingTable
from swarmpy.pb.dispatcher_pb2 import PortProbe, ProbeTarget


class Clock(Protocol):
    """Time, so that tests can own it."""

    def now(self) -> float:
        """Seconds since the Unix epoch. For people and logs; may jump."""

    def monotonic(self) -> float:
        """Seconds since an arbitrary start. For timeouts; never goes back."""

    async def sleep(self, seconds: float) -> None: ...


# --- consensus -------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Leadership:
    """Who leads, as one manager sees it."""

    term: int
    leader_id: str | None
    is_self: bool
    """This manager leads and has applied everything that was committed before its term."""


class StateMachine(Protocol):
    """What consensus replicates, told in the order of the log."""

    def apply(self, index: int, entry: bytes) -> None:
        """Deterministic; never raises."""

    async def snapshot(self) -> Iterable[bytes]:
        """Return the state as it is at this call, made when read. Equal states, equal bytes."""

    def restore(self, pieces: Iterable[bytes]) -> None: ...


class Consensus(Protocol):
    """A replicated log. Entries acknowledged by `propose` survive kill -9 of every member."""

    @property
    def node_id(self) -> str: ...

    @property
    def leadership(self) -> Leadership: ...

    def watch_leadership(self) -> AsyncIterator[Leadership]:
        """Yield what holds now, then every change."""

    def members(self) -> Mapping[str, str]:
        """Return node id -> Raft address of every voting member, this one included."""

    def reachable(self) -> frozenset[str]:
        """Return the members that this one has heard from within an election timeout."""

    async def propose(self, entry: bytes) -> int:
        """Return the entry's index once a quorum holds it durably and it is applied here.

        Raises:
            NotLeader: another member leads, or none; nothing was written.
            OutcomeUnknown: leadership was lost meanwhile; the entry may yet be applied.
            StorageFull: the disk is full; nothing was written.
        """

    async def read_barrier(self) -> None:
        """Return once the state machine holds every write acknowledged before the call.

        Raises:
            NotLeader: this member does not lead, or can no longer prove it.
        """

    async def add_member(self, node_id: str, address: str) -> None:
        """Make a listening node a voter. Raises as `propose` does."""

    async def remove_member(self, node_id: str) -> None:
        """Take a voter out, this one too. Raises as `propose` does."""

    async def transfer_leadership(self) -> None:
        """Hand the lead to the most up-to-date follower."""


class PeerNetwork(Protocol):
    """Frames between managers: whole, in order while a link lasts, from whom they say.

    At most one link is live between two nodes; both ends may send on it.
    """

    def set_handlers(
        self,
        on_frames: Callable[[str, Sequence[bytes]], None],
        on_link: Callable[[str, bool], None],
    ) -> None:
        """Set who is told of (peer id, frames that came together) and (peer id, link is up)."""

    async def start(self) -> None: ...

    def set_peers(self, peers: Mapping[str, str], *, open_to_others: bool = False) -> None:
        """Keep links to exactly these (node id -> host:port); drop and refuse all others.

        Until the first call, and while `open_to_others`, every manager that dials is let in.
        """

    def send(self, peer_id: str, frame: bytes) -> bool:
        """Queue a frame; False when there is no link or too much waits on it already."""

    async def close(self) -> None: ...


# --- gRPC ------------------------------------------------------------------------------------


class RpcServer(Protocol):
    @property
    def address(self) -> str:
        """host:port (or unix:/path) that it answers on."""

    async def stop(self, grace_s: float) -> None: ...


class Transport(Protocol):
    """gRPC between nodes; both ends hold certificates of the swarm's authority."""

    @property
    def identity_version(self) -> int:
        """Changes whenever the node's certificate or its trusted roots do."""

    def channel(self, address: str) -> grpc.aio.Channel:
        """Return a channel to a manager's API port; the caller closes it."""

    async def serve(self, address: str, register: Callable[[grpc.aio.Server], None]) -> RpcServer:
        """Serve what `register` adds. Raises WrongState when the address is taken."""


class Ways(Protocol):
    """The ways from this machine to others, for who wants to know why something does not arrive."""

    async def try_port(self, target: ProbeTarget) -> PortProbe:
        """Return how long it takes to connect to a port, or why that cannot be, in seconds."""

    async def mtu_to(self, host: str) -> int:
        """Return the size of the largest packet that goes to `host` whole; 0: nobody says."""


# --- traffic ---------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Place:
    """Where a question is sent from."""

    address: str
    pid: int = 0
    """Of a process whose network has this address; 0: the machine's own has it."""


class Asking(Protocol):
    """Questions as containers of this machine ask them, for who wants to know what they meet.

    Each takes two seconds at most, and raises Unavailable when nobody can ask from there.
    """

    async def call(self, place: Place, host: str, port: int) -> str:
        """Return "" when somebody takes a connection, else why not (`core.links`)."""

    async def look_up(self, place: Place, server: str, port: int, name: str) -> frozenset[str]:
        """Return the IPv4 addresses that a name server says.

        Raises:
            NotFound: it says something else, or nothing; in words.
        """


class DataPlane(Protocol):
    """Carries service traffic as a routing table says."""

    @property
    def carries_virtual_addresses(self) -> bool:
        """As well as tasks' own. Without, the names of services mean their tasks on this node."""

    @property
    def carries_virtual_ports(self) -> bool:
        """It carries, if no others, the addresses that answer on the ports that they name."""

    @property
    def keeps_clients(self) -> bool:
        """Other nodes may send it what clients ask with the clients' own addresses: the answers
        go back by them. Known once it has started.
        """

    async def try_nodes(self) -> Mapping[str, float | None]:
        """Ask all nodes that clients are sent on to for an answer by the same way.

        Returns: address -> seconds until it came; None: none came within one.
        """

    async def start(self) -> None: ...

    async def install(self, table: RoutingTable) -> Mapping[tuple[str, int], str]:
        """Make the table true: connections that are open go on, new ones follow it.

        Returns: (protocol, port) -> why, for each port that could not be opened here.
        """

    async def answered(self) -> None:
        """Return once no client waits for the answer of a task that has left the table.

        Connections that this cannot look into do not count.
        """

    async def keep(self) -> None:
        """Put back what others take away, until cancelled; return if nobody can."""

    async def close(self) -> None: ...


class NameServer(Protocol):
    """Tells the containers of this node what names mean."""

    def install(self, book: Book) -> None:
        """Answer from this from now on; before the first one, only what is the world's."""

    async def serve(self, network_id: str, address: str) -> str:
        """Answer the containers of a network on its gateway.

        Return "" once somebody of this swarm does: nodes that share an engine share its networks.
        Else return why it cannot be done now, in words; asking again may help.
        """

    async def keep(self, network_ids: Collection[str]) -> None:
        """Answer on no other network any more."""


Propose = Callable[[bytes], Awaitable[int]]
"""`Consensus.propose`, for those who need no more of it."""
