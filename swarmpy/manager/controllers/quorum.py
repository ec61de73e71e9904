"""Keeps Raft membership in line with the desired node roles, without ever losing quorum."""

from collections.abc import Collection, Mapping

import structlog

from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.node import keeps_quorum
from swarmpy.errors import WrongState
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import run_periodically
from swarmpy.manager.events import record_node_event
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()


def members_to_remove(view: View, members: Collection[str]) -> list[str]:
    """Return the members to remove: deleted nodes and demoted managers. Pure."""
    nodes = {member: view.nodes.find(member) for member in members}
    return sorted(
        member
        for member, node in nodes.items()
        if node is None or node.spec.role == NODE_ROLE_WORKER
    )


def require_quorum_without(ctx: ManagerContext, view: View, node: Node) -> None:
    """Raise WrongState if removing `node` would lose quorum."""
    members = ctx.consensus.members()
    if node.id not in members:
        return
    reachable = ctx.consensus.reachable() | {ctx.node_id}
    removed = {*members_to_remove(view, members), node.id}
    if keeps_quorum(members, reachable, removed):
        return
    remaining = set(members) - removed
    if not remaining:
        raise WrongState(
            f"{node_display_name(node)} is the last manager: "
            "demoting it would lose the swarm's state",
            remedy="promote another node first: swarmpy node promote NODE",
        )
    raise WrongState(
        f"without {node_display_name(node)} only {len(remaining & reachable)} "
        f"of {len(remaining)} managers "
        f"are reachable, and a quorum needs {len(remaining) // 2 + 1}",
        remedy="start the managers that are down, or promote another node first",
    )


class QuorumReconciler:
    """Periodically removes Raft members that should no longer be managers.

    A new manager adds itself by calling JoinQuorum once its Raft transport is listening.
    """

    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def run(self) -> None:
        interval_s = self._ctx.settings.quorum_check_s
        await run_periodically(self.run_once, self._ctx.clock, interval_s, "quorum_check_failed")

    async def run_once(self) -> None:
        """Remove at most one member, and record which nodes have left."""
        consensus = self._ctx.consensus
        members = consensus.members()
        reachable = consensus.reachable() | {self._ctx.node_id}
        # Removing a reachable member before an unreachable one could lose quorum.
        in_order = sorted(
            members_to_remove(self._ctx.store.view, members),
            key=lambda member: (member in reachable, member == self._ctx.node_id),
        )
        for member in in_order[:1]:
            if not keeps_quorum(members, reachable, [member]):
                log.warning("quorum_would_be_lost", node=member)
            elif member == self._ctx.node_id:
                log.info("leader_demoted", node=member)
                await consensus.transfer_leadership()
            else:
                await consensus.remove_member(member)
                log.info("quorum_member_removed", node=member)
        await self._record_departures(consensus.members())

    async def _record_departures(self, members: Mapping[str, str]) -> None:
        """Clear `manager` on nodes outside the quorum, and make the demoted ones workers."""

        def has_left(node: Node) -> bool:
            is_demoted = node.role == NODE_ROLE_MANAGER and node.spec.role == NODE_ROLE_WORKER
            return (is_demoted or node.HasField("manager")) and node.id not in members

        left = [node.id for node in self._ctx.store.view.nodes if has_left(node)]
        if not left:
            return

        def decide(tx: Transaction) -> None:
            for row in filter(None, map(tx.view.nodes.find, left)):
                with tx.nodes.edit(row.id) as node:
                    node.ClearField("manager")
                    if node.spec.role == NODE_ROLE_WORKER:
                        node.role = NODE_ROLE_WORKER
                if row.HasField("manager"):
                    record_node_event(self._ctx, tx, node, "ManagerLeft", "left the quorum")

        await self._ctx.write(decide)
