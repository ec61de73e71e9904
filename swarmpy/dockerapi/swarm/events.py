"""The swarm's events."""

from collections.abc import AsyncIterator
from typing import Any

from swarmpy.client.client import Client


async def swarm_events(
    client: Client, filters: dict[str, list[str]], since: str, until: str, version: tuple[int, int]
) -> AsyncIterator[dict[str, Any]]:
    none: list[dict[str, Any]] = []
    for event in none:
        yield event
