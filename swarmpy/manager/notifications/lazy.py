"""Starts the notification tasks. A swarm without receivers neither loads nor wakes them."""

# ruff: noqa: PLC0415

import asyncio
from collections.abc import Awaitable

import structlog

from swarmpy.manager.context import ManagerContext

log = structlog.get_logger()

RESTART_S = 60.0


async def send_notifications(ctx: ManagerContext) -> None:
    """Run the leader's notifier whenever there are receivers, until cancelled."""
    while True:
        await _until_receivers(ctx)
        from swarmpy.manager.notifications.notifier import Notifier

        await _contained(ctx, Notifier(ctx).run())


async def report_quorum_loss(ctx: ManagerContext) -> None:
    """Report each time that this manager is without a leader, until cancelled."""
    await _until_receivers(ctx)
    from swarmpy.manager.notifications.quorum import QuorumReporter

    reporter = QuorumReporter(ctx)
    while True:
        await _contained(ctx, reporter.run())
        await _until_receivers(ctx)


async def _until_receivers(ctx: ManagerContext) -> None:
    await ctx.store.until(lambda view: len(view.receivers) > 0, ("receivers",))


async def _contained(ctx: ManagerContext, work: Awaitable[None]) -> None:
    """A fault in notifications must not end the leader's term or stop the manager."""
    try:
        await work
    except Exception:
        if (task := asyncio.current_task()) is not None and task.cancelling():
            raise
        log.exception("notifications_failed")
        await ctx.clock.sleep(RESTART_S)
