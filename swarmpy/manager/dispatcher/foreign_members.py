"""Stores the gossip members that are not nodes, as core/cluster/foreign_members.py decides."""

from typing import Final

import structlog

from swarmpy.core.cluster.foreign_members import next_foreign_members
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import run_periodically
from swarmpy.manager.dispatcher.duplicates import Duplicates
from swarmpy.pb.gossip_pb2 import GOSSIP_STATE_ALIVE
from swarmpy.pb.recovery_pb2 import ForeignMember
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

INTERVAL_S: Final = 1.0
"""Higher: the addresses of a copy stay in the nodes' overlay networks for longer."""


class ForeignMemberRecorder:
    """A periodic task rather than a controller, because gossip is not in the store."""

    def __init__(self, ctx: ManagerContext, duplicates: Duplicates) -> None:
        self._ctx = ctx
        self._duplicates = duplicates

    async def run(self) -> None:
        await run_periodically(
            self.run_once, self._ctx.clock, INTERVAL_S, "foreign_members_not_stored"
        )

    async def run_once(self) -> None:
        view = self._ctx.store.view
        if all(self._next_members(view) == list(one.foreign_members) for one in view.clusters):
            return

        def decide(tx: Transaction) -> list[ForeignMember]:
            members = self._next_members(tx.view)
            with tx.clusters.edit(tx.view.cluster.id) as cluster:
                del cluster.foreign_members[:]
                cluster.foreign_members.extend(members)
            return members

        stored = await self._ctx.write(decide)
        log.info("foreign_members_changed", addresses=[member.address for member in stored])

    def _next_members(self, view: View) -> list[ForeignMember]:
        picture = self._ctx.neighbours.picture
        alive = [one.member for one in picture.members.values() if one.state == GOSSIP_STATE_ALIVE]
        if picture.clone is not None:
            alive.append(picture.clone)
        return next_foreign_members(
            view.cluster,
            view.nodes.by_id(),
            alive,
            lambda node_id: self._duplicates.connected_host(node_id) is not None,
            self._ctx.now_ms,
        )
