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
    is_so: Callable[[Picture], bool],
    *,
    timeout_s: float,
    what: str,
) -> None:
    """Watch the tables, without polling, until `predicate` holds.

    Raises TimedOut, with `description` in its message.
    """
    client.run(_until(client.client, tables, is_so, timeout_s, what))


async def _until(
    client: Client,
    tables: Sequence[str],
    is_so: Callable[[Picture], bool],
    timeout_s: float,
    what: str,
) -> None:
    picture = Picture()
    try:
        async with asyncio.timeout(timeout_s), aclosing(client.watch(tables)) as watch:
            async for changes in watch:
                picture.take(changes)
                if is_so(picture):
                    return
    except TimeoutError:
        raise TimedOut(
            f"timed out waiting for the condition: {what}",
            remedy="the operation continues in the background; use --timeout to wait longer",
        ) from None
