"""Starts the leader's jobs for standby copies once a volume needs them."""

from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext


async def keep_standbys(ctx: ManagerContext, transfers: TransferBroker) -> None:
    """Run until cancelled."""
    await ctx.store.until(
        lambda view: bool(view.volumes.by("has_standby_work", "yes")), ("volumes",)
    )
    from swarmpy.manager.storage.standby.keeper import StandbyKeeper  # noqa: PLC0415

    await StandbyKeeper(ctx, transfers).run()
