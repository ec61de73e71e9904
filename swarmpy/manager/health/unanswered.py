"""Stores since when a routed service has not answered. Only `status` acts on that."""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

from swarmpy.core.model.task import is_serving, readiness_since_ms
from swarmpy.core.routes.reports.unanswered import unanswered_for_s
from swarmpy.errors import SwarmPyError
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import GetIngressResponse
from swarmpy.pb.http_pb2 import PoolAnswers
from swarmpy.store.transaction import Transaction


async def store_unanswered(
    ctx: ManagerContext, routers: GetIngressResponse, service_ids: Mapping[str, Collection[str]]
) -> None:
    """Update `Service.unanswered_since_ms`. `service_ids` has the services of each backend."""
    pools: defaultdict[str, list[PoolAnswers]] = defaultdict(list)
    for node in routers.nodes:
        for pool in node.report.pool_answers:
            for service_id in service_ids.get(pool.name.rpartition(":")[0], ()):
                pools[service_id].append(pool)
    changes: dict[str, int] = {}
    for service in ctx.store.view.services:
        since_ms = _unanswered_since_ms(ctx, service.id, pools.get(service.id, ()))
        if bool(since_ms) != bool(service.unanswered_since_ms):
            changes[service.id] = since_ms

    def decide(tx: Transaction) -> None:
        for service_id in filter(tx.view.services.find, changes):
            with tx.services.edit(service_id) as service:
                service.unanswered_since_ms = changes[service_id]

    # A router that has not reported may be the one with the answers, or with the waiting requests.
    if changes and not routers.silent_ids:
        with suppress(SwarmPyError):  # the next round tries again
            await ctx.write(decide)


def _unanswered_since_ms(ctx: ManagerContext, service_id: str, pools: Sequence[PoolAnswers]) -> int:
    if not any(pool.unanswered for pool in pools):
        return 0
    serving = filter(is_serving, ctx.store.view.tasks.by("service_id", service_id))
    ready_ms = min(map(readiness_since_ms, serving), default=ctx.now_ms)
    duration_s = unanswered_for_s(pools, ready_for_s=(ctx.now_ms - ready_ms) / 1000)
    return ctx.now_ms - round(1000 * duration_s) if duration_s else 0
