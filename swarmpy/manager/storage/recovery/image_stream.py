"""Reads a pushed image from a node as an archive for `docker load`, in constant memory."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

from swarmpy.core.container.pushed_images import parse_config, subject_of
from swarmpy.errors import StorageCorrupt, SwarmPyError, TimedOut, Unavailable
from swarmpy.images.archive import ARCHIVE_END, archive_start, member_header, member_padding
from swarmpy.interfaces.transfer import TransferStream
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.images.keeper import next_frame
from swarmpy.pb.images_pb2 import ImageOffer, LayerChunk, MissingLayers, PushedImage

STALL_S: Final = 600.0
"""A node may have to export the image from its engine before it can offer it."""


class ImageUnavailable(Unavailable):
    """A node cannot send an image."""


async def image_archive(
    transfers: TransferBroker, node_id: str, image: PushedImage
) -> AsyncGenerator[bytes]:
    """Yield the archive. The node verifies each layer. Raises ImageUnavailable."""
    try:
        async with (
            transfers.open(node_id, "image.fetch", subject_of(image)) as stream,
            aclosing(_archive(stream, image)) as chunks,
        ):
            async for data in chunks:
                yield data
    except SwarmPyError as error:
        raise ImageUnavailable(error.message) from error


async def _archive(stream: TransferStream, image: PushedImage) -> AsyncGenerator[bytes]:
    offer = ImageOffer.FromString(await _receive(stream))
    config = parse_config(offer.config)
    if config.content_id != image.content_id or len(config.layers) != len(offer.layer_sizes):
        raise StorageCorrupt("the node has offered another image")
    sizes = dict(zip(config.layers, offer.layer_sizes, strict=True))
    await stream.send(MissingLayers(layers=sizes).SerializeToString())
    yield archive_start(image.name, offer.config, [_file_name(layer) for layer in config.layers])
    for layer, size in sizes.items():
        yield member_header(_file_name(layer), size)
        chunk, received = LayerChunk(), 0
        while not chunk.last and received <= size:
            chunk = LayerChunk.FromString(await _receive(stream))
            received += len(chunk.data)
            yield chunk.data
        if received != size:
            raise StorageCorrupt(f"layer {layer} does not have the announced size")
        yield member_padding(size)
    yield ARCHIVE_END


def _file_name(layer: str) -> str:
    return f"{layer.removeprefix('sha256:')}.layer"


async def _receive(stream: TransferStream) -> bytes:
    try:
        async with asyncio.timeout(STALL_S):
            return await next_frame(stream)
    except TimeoutError:
        raise TimedOut(f"the node has sent nothing for {STALL_S:g} s") from None
