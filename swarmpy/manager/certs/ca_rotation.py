"""Moves a CA rotation through its phases. The decisions are in core/auth/ca_rotation.py."""

import structlog

from swarmpy.core.auth.ca_rotation import advance, can_advance
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import run_periodically
from swarmpy.pb.objects_pb2 import CA_ROTATION_PHASE_ISSUE, CaRotationPhase
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

SETTLE_S = 1.0
"""Delay between the last node's report and the next phase, for handshakes and calls in flight."""


class CaRotator:
    """Keeps no state of its own, so a new leader continues from the store."""

    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def run(self) -> None:
        """Advance whenever a phase is complete, until cancelled."""
        await run_periodically(
            self._advance_once, self._ctx.clock, SETTLE_S, "ca_rotation_not_advanced"
        )

    async def _advance_once(self) -> None:
        ctx = self._ctx
        await ctx.store.until(lambda view: view.cluster.HasField("ca_rotation"), ("clusters",))
        if not _can_advance(ctx.store.view):
            return
        await ctx.clock.sleep(SETTLE_S)

        def decide(tx: Transaction) -> None:
            if not _can_advance(tx.view):
                return
            with tx.clusters.edit(tx.view.cluster.id) as cluster:
                advance(cluster)
                phase = cluster.ca_rotation.phase
            if phase == CA_ROTATION_PHASE_ISSUE:  # join tokens pin the old root
                for token in tx.view.join_tokens:
                    tx.join_tokens.delete(token.id)
            log.info("ca_rotation_advanced", phase=CaRotationPhase.Name(phase) if phase else "done")

        await ctx.write(decide)


def _can_advance(view: View) -> bool:
    return can_advance(view.cluster, view.nodes)
