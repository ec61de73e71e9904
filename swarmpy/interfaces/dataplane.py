"""The interfaces to a node's service load balancing and DNS server."""

from collections.abc import (
    Callable,
    Collection,
    Mapping,
    Sequence,
)
from typing import Protocol

from swarmpy.core.container.requests import ServerSockets
from swarmpy.core.dns.zone import Zone
from swarmpy.core.network.lost_tasks import Resets
from swarmpy.core.network.routing import RoutingTable
from swarmpy.pb.http_pb2 import TaskTraffic


class DataPlane(Protocol):
    """Forwards service traffic according to a routing table."""

    @property
    def carries_virtual_addresses(self) -> bool:
        """Whether VIPs are supported. If not, service names resolve to task addresses."""

    @property
    def carries_virtual_ports(self) -> bool:
        """Whether at least the VIPs of load balancers with explicit ports are supported."""

    @property
    def keeps_clients(self) -> bool:
        """Whether other nodes may forward traffic here with the client's source address.

        Replies then return through the forwarding node. Valid after `start`.
        """

    @property
    def policy_error(self) -> str:
        """Why the network policies of the last table could not be written, or "". It retries."""

    async def try_nodes(self) -> Mapping[str, float | None]:
        """Ping every node that client traffic is forwarded to, over the forwarding path.

        Returns the round-trip time in seconds by address; None after a timeout of one second.
        """

    async def start(self) -> None: ...

    async def install(self, table: RoutingTable) -> Mapping[tuple[str, int], str]:
        """Route new connections by this table. Established connections are not affected.

        Returns an error message by (protocol, port) for each port that could not be opened.
        """

    async def draining(self) -> Sequence[TaskTraffic]:
        """Return the tasks that were removed from the table and whose response a client awaits.

        Connections that the data plane cannot inspect are ignored.
        """

    async def keep(self) -> None:
        """Repair outside changes until cancelled. Returns at once if none are possible."""

    async def close(self) -> None: ...


class ConnectionReader(Protocol):
    """Reads the TCP ports and the accepted connections of a network namespace."""

    async def __call__(self, pid: int) -> ServerSockets:
        """Read the namespace of a process, or the node's own if `pid` is 0. Raises OSError."""


class ConnectionResetter(Protocol):
    """Resets the TCP connections that this host or its containers have opened, or it forwards."""

    async def __call__(self, resets: Resets) -> int:
        """Return how many were reset. Raises OSError; calling again is safe."""


type PidLookup = Callable[[str], int | None]
"""Task id -> a process in its network namespace; 0 while none is known, and None for a task of
another node. Any thread may call it.
"""


class NameServer(Protocol):
    """The DNS server for this node's containers."""

    domain: str
    """The cluster domain."""

    def install(self, book: Zone, pid_of: PidLookup | None = None) -> None:
        """Serve this zone from now on. Before the first call, only external names resolve.

        `pid_of` lets the server query a task's own DNS servers from the task's network.
        """

    async def serve(self, network_id: str, address: str) -> str:
        """Listen on a network's gateway address.

        Returns "" once any node of this swarm listens there, since nodes that share an engine share
        its networks. Otherwise returns an error message; a retry may succeed.
        """

    async def keep(self, network_ids: Collection[str]) -> None:
        """Stop listening on all networks except these."""


class ApiRelay(Protocol):
    """Relays connections from this node's pods to the managers' Kubernetes API."""

    def set_managers(self, addresses: Sequence[str]) -> None:
        """Set the "host:port" addresses to connect to, in order of preference."""

    async def listen(self, subnet: str) -> int:
        """Serve a subnet's clients on its gateway address, and return the port. Raises OSError."""

    def close(self) -> None:
        """Stop listening and end all connections. `listen` may be called again."""
