"""Adds the routers' response counters to each running canary, for core/update/canary.py to judge.

This is a periodic task rather than a controller, because the counters are not in the store. It is
idle without a canary. A new leader keeps the stored counts, and adds what follows its first sample.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import structlog

from swarmpy.core.model.canary import has_active_canary
from swarmpy.core.update.canary_verdict import SAMPLE_INTERVAL_MS, add_responses
from swarmpy.errors import SwarmPyError
from swarmpy.manager.brokers.ingress import IngressBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.http_pb2 import ServedReport
from swarmpy.pb.objects_pb2 import Service
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class _Sample:
    at_s: float
    canaries: frozenset[tuple[str, int]]
    """The service id and spec version of each canary that was running."""
    pools: Mapping[str, Sequence[ServedReport]]
    """By the id of each node that answered."""
    has_silent_nodes: bool


class CanarySampler:
    """Stores the difference between each two samples of the routers' counters."""

    def __init__(self, ctx: ManagerContext, ingress: IngressBroker) -> None:
        self._ctx = ctx
        self._ingress = ingress

    async def run(self) -> None:
        """Sample until cancelled."""
        while True:
            await self._ctx.store.until(lambda view: bool(_running(view)), ("services",))
            await self._sample_while_running()

    async def _sample_while_running(self) -> None:
        before = await self._sample()
        while before.canaries:
            await self._ctx.clock.sleep(SAMPLE_INTERVAL_MS / 1000)
            after = await self._sample()
            try:
                await self._store(before, after)
            except SwarmPyError as error:
                log.warning("canary_sample_lost", error=str(error))
            before = after

    async def _sample(self) -> _Sample:
        canaries = frozenset((row.id, row.spec_version) for row in _running(self._ctx.store.view))
        response = await self._ingress.run(services_only=True)
        pools = {node.node_id: node.report.services for node in response.nodes}
        return _Sample(self._ctx.clock.monotonic(), canaries, pools, bool(response.silent_ids))

    async def _store(self, before: _Sample, after: _Sample) -> None:
        node_ids = sorted(before.pools.keys() & after.pools.keys())
        if not node_ids and (before.has_silent_nodes or after.has_silent_nodes):
            return  # nothing was observed, so this time does not count

        def decide(tx: Transaction) -> None:
            for row in _running(tx.view):
                if (row.id, row.spec_version) in before.canaries:
                    with tx.services.edit(row.id) as service:
                        canary = service.rollout.canary
                        canary.observed_ms += round((after.at_s - before.at_s) * 1000)
                        for key in node_ids:
                            add_responses(
                                canary, row.spec.name, before.pools[key], after.pools[key]
                            )

        await self._ctx.write(decide)


def _running(view: View) -> list[Service]:
    rows = view.services.by("rollout", "canary")
    return [row for row in rows if has_active_canary(row) and not row.removing]
