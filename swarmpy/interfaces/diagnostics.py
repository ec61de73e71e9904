"""The interfaces through which a node probes the network."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Protocol

from swarmpy.core.network.paths.in_use import Traffic
from swarmpy.pb.dispatcher_pb2 import NodeProbe, PortProbe, ProbeTarget


class PathProber(Protocol):
    """Probes ports and the path MTU from this host to others, for network diagnostics."""

    async def try_port(self, target: ProbeTarget) -> PortProbe:
        """Connect to a port; return the time taken in seconds, or the error."""

    async def mtu_to(self, host: str, port: int) -> tuple[int, int]:
        """Return the path MTU to a node's TCP port, and the MTU in use; 0 if they are unknown."""

    async def try_path(self, traffic: Traffic, addresses: Collection[str]) -> Mapping[str, str]:
        """Send a full-size packet to each node the way this traffic goes; return the error or "".

        Addresses that cannot be probed are left out. Takes at most two seconds.
        """

    def answers_probes(self) -> bool:
        """Return whether this host answers the packets of other nodes' `try_path`."""

    def host_state(self) -> NodeProbe:
        """Return the fields of the local probe that describe the host: NAT and sysctls."""


@dataclass(frozen=True, slots=True)
class ProbeOrigin:
    """The source address and network namespace of a probe."""

    address: str
    pid: int = 0
    """A process in the network namespace that has this address; 0 for the host's namespace."""


class ConnectivityProber(Protocol):
    """Makes connections and DNS queries from a container's network, for diagnostics.

    Each call takes at most two seconds, and raises Unavailable if it cannot be made from the given
    origin.
    """

    async def call(self, place: ProbeOrigin, host: str, port: int) -> str:
        """Open a connection. Return "" on success, otherwise the reason for the failure."""

    async def send_syn(self, place: ProbeOrigin, host: str, port: int) -> str:
        """As `call`, but abort the handshake, so that the server has nothing to accept or log."""

    async def look_up(
        self, place: ProbeOrigin, server: str, port: int, name: str
    ) -> frozenset[str]:
        """Return the IPv4 addresses that a DNS server resolves `name` to.

        Raises:
            NotFound: the server returned an error, or cannot be reached.
            TimedOut: the server did not respond.
        """
