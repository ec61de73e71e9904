"""Stores the managers' addresses, so that a restarted node can reconnect to its swarm."""

from collections.abc import Mapping, Sequence
from pathlib import Path

import structlog
from google.protobuf.message import DecodeError

from swarmpy.daemon.settings import CLUSTER_PORT
from swarmpy.interfaces import Disk, GossipSnapshot
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_ALIVE
from swarmpy.pb.join_pb2 import JoinResponse, QuorumMember
from swarmpy.rpc.address import join_address

JOINED_THROUGH = ""
"""A placeholder for the unknown node id of the manager that this node joined through."""

log = structlog.get_logger()


class KnownManagers:
    """The last known API addresses and Raft members, stored in the state directory."""

    def __init__(self, disk: Disk, state_dir: Path) -> None:
        self._disk = disk
        self._path = state_dir / "managers.pb"
        self._leader: list[str] = []
        self._from_gossip: list[str] = []

    def api_addresses(self) -> list[str]:
        """Return the managers' API addresses, starting with the last known leader.

        Gossip has the most recent information on the leader. Other managers seen by gossip come
        last, as a fallback in case all stored addresses are out of date.
        """
        return list(dict.fromkeys([*self._leader, *self._read().api_addresses, *self._from_gossip]))

    def members(self) -> dict[str, str]:
        """Return node id -> Raft address, as of the time this node joined."""
        return {member.node_id: member.raft_address for member in self._read().members}

    def hosts(self) -> list[str]:
        """Return the managers' IP addresses, in the order of `api_addresses`."""
        return list(dict.fromkeys(map(host_of, self.api_addresses())))

    def cluster_addresses(self, own_port: int) -> list[str]:
        """Return the addresses at which the managers may serve the join protocol.

        Agents receive only API addresses. So the ports are those seen when this node joined or, if
        there are none, this node's own cluster port and the default port.
        """
        seen = [int(address.rpartition(":")[2]) for address in self.members().values()]
        ports = dict.fromkeys(seen or [own_port, CLUSTER_PORT])
        return [join_address(host, port) for port in ports for host in self.hosts()]

    def record_join(self, address: str, response: JoinResponse) -> None:
        """Store the managers in the response to a join through the cluster port at `address`."""
        members = {member.node_id: member.raft_address for member in response.members}
        self.replace(response.api_addresses, {**members, JOINED_THROUGH: address})

    def replace(self, api_addresses: Sequence[str], members: Mapping[str, str]) -> None:
        record = JoinResponse(
            api_addresses=api_addresses,
            members=[
                QuorumMember(node_id=node_id, raft_address=address)
                for node_id, address in members.items()
            ],
        )
        self._disk.replace(self._path, record.SerializeToString(deterministic=True))

    def update_from_gossip(self, snapshot: GossipSnapshot) -> None:
        """Record the managers that gossip reports as alive, in memory only."""
        alive = {
            node_id: member.member
            for node_id, member in snapshot.members.items()
            if member.state == GOSSIP_STATE_ALIVE
        }
        term = max((member.term for member in alive.values()), default=0)
        leaders = {member.leader_id for member in alive.values() if member.term == term}
        managers = {node_id: member for node_id, member in alive.items() if member.api_address}
        self._from_gossip = [member.api_address for member in managers.values()]
        self._leader = [managers[key].api_address for key in leaders if key in managers][:1]

    def update_addresses(self, api_addresses: Sequence[str]) -> None:
        """Store new API addresses. Nothing is written if they are unchanged."""
        known = self._read()
        if api_addresses and list(known.api_addresses) != list(api_addresses):
            members = {member.node_id: member.raft_address for member in known.members}
            try:
                self.replace(api_addresses, members)
            except OSError as error:  # the next session brings the list again
                log.warning("managers_not_saved", path=str(self._path), error=str(error))

    def _read(self) -> JoinResponse:
        try:
            return JoinResponse.FromString(self._disk.read(self._path))
        except OSError, DecodeError:  # gossip and the next session supply the addresses
            return JoinResponse()


def host_of(address: str) -> str:
    """Return the host of "host:port"; an IPv6 host may be written without brackets."""
    return address.rpartition(":")[0].strip("[]")
