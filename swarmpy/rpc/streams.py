"""Adapts stream-based handlers to the cluster port, for short exchanges such as a join."""

import asyncio
from collections.abc import Awaitable, Callable

from swarmpy.rpc.peer import Peer
from swarmpy.rpc.stream_pair import streams_of

type StreamHandler = Callable[
    [asyncio.StreamReader, asyncio.StreamWriter, Peer | None], Awaitable[None]
]


def on_streams(
    handler: StreamHandler,
) -> Callable[[asyncio.Transport, Peer | None], Awaitable[None]]:
    """Wrap a stream-based handler as a cluster port handler."""

    async def serve(transport: asyncio.Transport, peer: Peer | None) -> None:
        reader, writer = streams_of(transport)
        try:
            await handler(reader, writer, peer)
        finally:
            writer.close()

    return serve
