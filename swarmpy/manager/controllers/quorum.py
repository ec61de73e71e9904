"""Keeps Raft membership in line with the desired node roles, without ever losing quorum."""

from __future__ import annotations

from collections.abc import Collection, Mapping

import structlog

from swarmpy.errors import WrongState
from swarmpy.manager.context import Seat
from swarmpy.manager.controllers.base import repeat
from swarmpy.manager.events import name_of, tell_of_node
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER
from swarmpy.store.transaction import Editor
from swarmpy.store.view import View

log = structlog.get_logger()


def leaving(view: View, members: Collection[str]) -> list[str]:
    """Return the members to remove: deleted nodes and demoted managers. Pure."""
    nodes = {member: view.nodes.find(member) for member in members}
    return sorted(
        member
        for member, node in nodes.items()
        if node is None or node.spec.role == NODE_ROLE_WORKER
    )


def survives(members: Collection[str], reachable: Collection[str], gone: Collection[str]) -> bool:
    """Return whether a majority of the members that remain without `removed` is reachable. Pure."""
    remaining = set(members) - set(gone)
    return len(remaining & set(reachable)) > len(remaining) // 2


def require_survival(seat: Seat, view: View, node: Node) -> None:
    """Raise WrongState if removing `node` would lose quorum."""
    members = seat.consensus.members()
    if node.id not in members:
        return
    reachable = seat.consensus.reachable() | {seat.node_id}
    gone = {*leaving(view, members), node.id}
    if survives(members, reachable, gone):
        return
    remaining = set(members) - gone
    if not remaining:
        raise WrongState(
            f"{name_of(node)} is the last manager: demoting it would lose the swarm's state",
            remedy="promote another node first: swarmpy node promote NODE",
        )
    raise WrongState(
        f"without {name_of(node)} only {len(remaining & reachable)} of {len(remaining)} managers "
        f"are reachable, and a quorum needs {len(remaining) // 2 + 1}",
        remedy="start the managers that are down, or promote another node first",
    )


class QuorumDuty:
    """Periodically removes Raft members that should no longer be managers.

    A new manager adds itself by calling JoinQuorum once its Raft transport is listening.
    """

    def __init__(self, seat: Seat) -> None:
        self._seat = seat

    async def run(self) -> None:
        every_s = self._seat.settings.quorum_check_s
        await repeat(self.look, self._seat.clock, every_s, "quorum_check_failed")

    async def look(self) -> None:
        """Remove at most one member, and record which nodes have left."""
        consensus = self._seat.consensus
        members = consensus.members()
        reachable = consensus.reachable() | {self._seat.node_id}
        others_first = sorted(
            leaving(self._seat.store.view, members), key=lambda member: member == self._seat.node_id
        )
        for member in others_first[:1]:
            if not survives(members, reachable, [member]):
                log.warning("quorum_would_be_lost", node=member)
            elif member == self._seat.node_id:
                log.info("leader_demoted", node=member)
                await consensus.transfer_leadership()
            else:
                await consensus.remove_member(member)
                log.info("quorum_member_removed", node=member)
        await self._record(consensus.members())

    async def _record(self, members: Mapping[str, str]) -> None:
        """Clear `manager` on nodes that have left the quorum, so that their role can change."""
        left = [
            node.id
            for node in self._seat.store.view.nodes
            if node.HasField("manager") and node.id not in members
        ]
        if not left:
            return

        def decide(tx: Editor) -> None:
            for node_id in left:
                with tx.nodes.edit(node_id) as node:
                    node.ClearField("manager")
                tell_of_node(self._seat, tx, node, "ManagerLeft", "left the quorum")

        await self._seat.write(decide)
