from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import aclosing

from swarmpy import Client, SyncClient
from swarmpy.client.picture import Picture
from swarmpy.errors import TimedOut


def wait_until(
    client: SyncClient,
    tables: Sequence[str],
    predicate: Callable[[Picture], bool],
    *,
    timeout_s: float,
    description: str,
) -> None:
    """Watch the tables, without polling, until `predicate` holds.

    Raises TimedOut, with `description` in its message.
    """
    client.run(_watch_until(client.client, tables, predicate, timeout_s, description))


async def _watch_until(
    client: Client,
    tables: Sequence[str],
    predicate: Callable[[Picture], bool],
    timeout_s: float,
    description: str,
) -> None:
    picture = Picture()
    try:
        async with asyncio.timeout(timeout_s), aclosing(client.watch(tables)) as watch:
            async for changes in watch:
                picture.take(changes)
                if predicate(picture):
                    return
    except TimeoutError:
        raise TimedOut(
            f"timed out waiting for the condition: {description}",
            remedy="the operation continues in the background; use --timeout to wait longer",
        ) from None
