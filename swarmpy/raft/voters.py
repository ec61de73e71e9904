"""The active configuration: the latest membership in the log, committed or not, plus learners.

Learners receive the log but do not vote. They are new members that are catching up, and removed
members that have not received their removal yet.
"""

from collections.abc import Mapping

import structlog

from swarmpy.interfaces import PeerNetwork
from swarmpy.raft.pysyncobj_adapter import Core, Role
from swarmpy.raft.replication import Replication
from swarmpy.raft.storage.commands import Members, addresses_of
from swarmpy.raft.storage.log import RaftLog

log = structlog.get_logger()


class Voters:
    """Keeps the core, replication and the network consistent with the log's membership."""

    def __init__(
        self,
        node_id: str,
        raft_log: RaftLog,
        core: Core,
        replication: Replication,
        network: PeerNetwork,
    ) -> None:
        self._node_id = node_id
        self._log = raft_log
        self._core = core
        self._replication = replication
        self._network = network
        self._learners: dict[str, str] = {}
        self._applied_members: Members = {}
        self._linked: tuple[Mapping[str, str], bool] | None = None
        """The last peer set given to the network. While None, any manager may connect."""
        self._seen: tuple[Members, Role, str | None] | None = None
        """The inputs of the last `refresh`, or None if it must run again."""

    @property
    def others(self) -> Mapping[str, str]:
        """All peers: voters, learners, and members whose removal is not committed yet.

        The last group matters because a leader may be removing itself.
        """
        committed = self._log.members_at(self._core.commit_index)
        known = addresses_of(committed) | self._learners | addresses_of(self._log.members)
        known.pop(self._node_id, None)
        return known

    def add_learner(self, node_id: str, address: str) -> None:
        """Replicate to a node that is not a voter yet or is no longer one."""
        self._learners[node_id] = address
        self._seen = None
        self.refresh()

    def remove_learner(self, node_id: str) -> None:
        self._learners.pop(node_id, None)
        self._seen = None
        self.refresh()

    def stop_leading(self) -> None:
        self._learners.clear()
        self._seen = None
        self._replication.set_followers([])

    def start_leading(self) -> None:
        self._replication.set_followers(self.others)

    def refresh(self) -> None:
        """Apply changes in the membership or the learners. Cheap if nothing has changed."""
        members, role, leader = self._log.members, self._core.role, self._core.leader_id
        seen = self._seen
        if seen is not None and seen[0] is members and seen[1] is role and seen[2] == leader:
            return
        is_settled = self._core.commit_index >= self._log.members_index
        self._seen = (members, role, leader) if is_settled else None
        others = self.others
        if role is Role.LEADER:
            self._replication.set_followers(others)
        if members is not self._applied_members:
            self._applied_members = members
            log.info("raft_members", node=self._node_id, members=sorted(members))
            self._core.set_voters(peer for peer in sorted(members) if peer != self._node_id)
        linked = (others, self._leader_may_be_unknown)
        if linked != self._linked and members:
            self._linked = linked
            self._network.set_peers(others, open_to_others=self._leader_may_be_unknown)

    @property
    def _leader_may_be_unknown(self) -> bool:
        """Whether the leader might have joined while this member was disconnected."""
        leader = self._core.leader_id
        return leader is None or leader not in (*self._log.members, self._node_id)
