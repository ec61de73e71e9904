"""Uploads the layers of an exported image that the swarm lacks."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, suppress

from swarmpy.client.transport.connection import Connection
from swarmpy.errors import (
    DaemonUnreachable,
    NotFound,
    OutcomeUnknown,
    SwarmPyError,
    Unavailable,
)
from swarmpy.images.archive import ImageFiles
from swarmpy.pb.images_pb2 import (
    LayerChunk,
    PushImageRequest,
    PushImageResult,
    PushImageStart,
)


async def push_without_layers(
    connection: Connection, start: PushImageStart
) -> PushImageResult | None:
    """Run one PushImage call, and return None if the swarm cannot do without a layer."""
    try:
        return await upload(connection, start, None, lambda _sent, _total: None)
    except NotFound:  # the answer to a summary
        return None


async def upload(
    connection: Connection,
    start: PushImageStart,
    archive: ImageFiles | None,
    on_progress: Callable[[int, int], None],
) -> PushImageResult | None:
    """Run one PushImage call. `on_progress` gets the exported bytes sent and to be sent.

    If the swarm asks for a layer that `archive` lacks, abandon the call and return None.
    """
    loop = asyncio.get_running_loop()
    missing: list[asyncio.Future[list[str]]] = []  # one for each attempt of the call
    failures: list[SwarmPyError] = []

    async def frames() -> AsyncIterator[PushImageRequest]:
        missing.append(requested := loop.create_future())
        yield PushImageRequest(start=start)
        try:
            async for chunk in _chunks(archive, await requested, on_progress):
                yield PushImageRequest(chunk=chunk)
        except SwarmPyError as error:  # gRPC would only cancel the call
            failures.append(error)

    try:
        async with aclosing(connection.converse(lambda c: c.PushImage, frames)) as responses:
            async for response in responses:
                if response.HasField("result"):
                    # Closing now would cancel the call, and its audited outcome would be unknown.
                    with suppress(SwarmPyError):
                        await anext(responses, None)
                    return response.result
                if not all(archive and archive.has(layer) for layer in response.missing.layers):
                    return None
                missing[-1].set_result(list(response.missing.layers))
        raise OutcomeUnknown("the manager ended the call")
    except SwarmPyError as error:
        if failures:
            raise failures[0] from error
        raise _explained(error, start.name) from error
    finally:
        for requested in missing:
            requested.cancel()


def _explained(error: SwarmPyError, name: str) -> SwarmPyError:
    """Reword the errors that come from gRPC instead of from a manager."""
    if isinstance(error, OutcomeUnknown | DaemonUnreachable):
        return Unavailable(
            f"the push of {name} was interrupted: {error.message}",
            remedy="push again; the layers that arrived are not sent twice",
        )
    return type(error)(error.message, remedy=error.remedy, fields=error.fields)


async def _chunks(
    archive: ImageFiles | None, layers: list[str], on_progress: Callable[[int, int], None]
) -> AsyncIterator[LayerChunk]:
    if archive is None:
        return
    sent_bytes, total_bytes = 0, sum(map(archive.size, layers))
    for layer in layers:
        pieces = archive.read(layer)
        while piece := await asyncio.to_thread(next, pieces, None):
            yield LayerChunk(data=piece[0])
            sent_bytes += piece[1]
            on_progress(sent_bytes, total_bytes)
        yield LayerChunk(last=True)
