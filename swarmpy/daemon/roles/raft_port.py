"""The cluster port as Raft uses it: removed nodes are refused, and moved peers are found."""

import asyncio
from collections.abc import Callable, Collection

from swarmpy.errors import PermissionDenied, Unavailable
from swarmpy.rpc.address import join_address, split_address
from swarmpy.rpc.cluster_port import ClusterPort, Handler
from swarmpy.rpc.peer import Peer


class RaftPort:
    """Implements `raft.tls_network.ClusterPort`. Runs on Raft's thread."""

    def __init__(
        self,
        port: ClusterPort,
        removed_ids: Callable[[], Collection[str]],
        other_hosts: Callable[[], Collection[str]],
    ) -> None:
        """`other_hosts` returns hosts of managers that are not in the Raft membership."""
        self._port = port
        self._removed_ids = removed_ids
        self._other_hosts = other_hosts

    def register(self, protocol: str, handler: Handler, /) -> None:
        """Serve a protocol to all but removed nodes.

        A removed manager keeps the CA key and renews its own certificate, and a member without
        a leader accepts links from any manager.
        """

        async def serve(transport: asyncio.Transport, peer: Peer | None) -> None:
            if peer is not None and peer.node_id in self._removed_ids():
                raise PermissionDenied(f"node {peer.node_id} was removed from this swarm")
            await handler(transport, peer)

        self._port.register(protocol, serve)

    async def dial(self, address: str, protocol: str, expected_node_id: str) -> asyncio.Transport:
        """Connect to a peer at its recorded address, or else on one of the other hosts.

        The membership can change only with a quorum, so managers that all moved at once have
        to find each other first. TLS verifies the node id at whichever address responds.

        Raises:
            Unavailable: the peer is at none of these addresses.
        """
        try:
            return await self._port.dial(address, protocol, expected_node_id)
        except Unavailable:
            for host in self._other_hosts():
                other = join_address(host, split_address(address)[1])
                try:
                    return await self._port.dial(other, protocol, expected_node_id)
                except Unavailable:
                    continue
            raise
