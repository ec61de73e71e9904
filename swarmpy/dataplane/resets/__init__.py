"""Resets the TCP connections to lost tasks, with any data plane."""

import asyncio
import time

from swarmpy.core.network.lost_tasks import Resets


async def reset_connections(resets: Resets) -> int:
    """Implements `ConnectionResetter`."""
    return await asyncio.to_thread(_reset, resets, time.monotonic())


def _reset(resets: Resets, began_s: float) -> int:
    from swarmpy.dataplane.resets.search import reset_all  # noqa: PLC0415  rarely needed

    return reset_all(resets, began_s)
