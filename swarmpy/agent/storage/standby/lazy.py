"""Registers the streams of standby copies, and loads their handlers on first use."""

import asyncio
from functools import cache
from typing import TYPE_CHECKING

from swarmpy.agent.storage.leases.lazy import Leases
from swarmpy.core.storage.standby.transfers import SEND, STEPS
from swarmpy.interfaces import Runtime
from swarmpy.interfaces.transfer import Transfers

if TYPE_CHECKING:
    from swarmpy.agent.storage.standby.steps import StandbySteps


def serve_standbys(
    runtime: Runtime, transfers: Transfers, inventory_due: asyncio.Event, leases: Leases | None
) -> None:
    @cache
    def steps() -> StandbySteps:
        from swarmpy.agent.storage.standby.steps import StandbySteps  # noqa: PLC0415

        return StandbySteps(runtime, transfers, inventory_due, leases)

    transfers.serve(STEPS, lambda stream, subject: steps().serve_steps(stream, subject))
    transfers.serve(SEND, lambda stream, subject: steps().serve_send(stream, subject))
