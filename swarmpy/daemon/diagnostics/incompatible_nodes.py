"""Finds the nodes that the leader refuses because of their protocol versions, for `doctor`."""

from __future__ import annotations

import asyncio
from pathlib import Path

from swarmpy.client.client import Client
from swarmpy.core.model.node import is_incompatible
from swarmpy.errors import SwarmPyError

TIMEOUT_S = 5.0


def incompatibilities(socket_path: Path) -> list[str]:
    """Return the reason for each refused node.

    The list is empty on a worker and without a leader, because neither can list nodes.
    """
    try:
        return asyncio.run(_list(socket_path))
    except (SwarmPyError, TimeoutError):
        return []


async def _list(socket_path: Path) -> list[str]:
    async with asyncio.timeout(TIMEOUT_S), await Client.connect(f"unix://{socket_path}") as client:
        nodes = (await client.nodes()).nodes
    return [node.status.incompatibility for node in nodes if is_incompatible(node)]
