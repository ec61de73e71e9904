"""Checks the admission webhooks and the identity provider, and stores their lasting faults."""

from typing import Final

from swarmpy.errors import SwarmPyError
from swarmpy.manager.auth.oidc.sign_in import check_provider
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import run_periodically
from swarmpy.manager.kubernetes.interface import ObjectSet
from swarmpy.manager.kubernetes.webhooks import has_admission_webhooks
from swarmpy.pb.objects_pb2 import NodeFault
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

CHECK_S: Final = 15.0
FAILURES: Final = 3
"""The consecutive failed checks that make a fault. One successful check ends it."""
PROVIDER, WEBHOOK = "IdentityProviderUnavailable", "WebhookUnavailable"


async def watch_servers(ctx: ManagerContext) -> None:
    failures: dict[str, int] = {}

    async def step() -> None:
        nonlocal failures
        await ctx.store.until(_has_work, ("clusters", "kubernetes_objects"))
        found = [fault for reason in (PROVIDER, WEBHOOK) if (fault := await _check(ctx, reason))]
        failures = {one.reason: failures.get(one.reason, 0) + 1 for one in found}
        stored = list(ctx.store.view.cluster.faults)
        faults = [one for one in stored if 0 < failures.get(one.reason, 0) < FAILURES]
        faults += (one for one in found if failures[one.reason] >= FAILURES)

        def decide(tx: Transaction) -> None:
            with tx.clusters.edit(tx.view.cluster.id) as cluster:
                del cluster.faults[:]
                cluster.faults.extend(faults)

        if faults != stored:
            await ctx.write(decide)

    await run_periodically(step, ctx.clock, CHECK_S, "server_check_failed")


def _has_work(view: View) -> bool:
    return has_admission_webhooks(view) or any(x.sso.issuer or x.faults for x in view.clusters)


async def _check(ctx: ManagerContext, reason: str) -> NodeFault | None:
    view = ctx.store.view
    try:
        if reason == PROVIDER and view.cluster.sso.issuer:
            await check_provider(view.cluster.sso)
        elif reason == WEBHOOK and ctx.kubernetes and has_admission_webhooks(view):
            await ctx.kubernetes.webhooks.check(ObjectSet(view), ctx.now_ms)
    except SwarmPyError as error:
        return NodeFault(reason=reason, cause=error.message, remedy=error.remedy)
    return None
