"""The two sides of the layer exchange that images.proto describes."""

import asyncio
import errno
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager

from google.protobuf.message import DecodeError, Message

from swarmpy.agent.images.layers import LayerDirectory, LayerWriter
from swarmpy.concurrency.task_group import uninterrupted
from swarmpy.core.container.pushed_images import parse_config, split_subject
from swarmpy.errors import InvalidInput, StorageCorrupt, StorageFull, TimedOut, Unavailable
from swarmpy.interfaces.transfer import TransferStream
from swarmpy.pb.images_pb2 import ImageOffer, LayerChunk, MissingLayers

STALL_S = 120.0
"""A transfer fails when no frame arrives for this long."""


async def receive_message[M: Message](
    stream: TransferStream, kind: type[M], timeout_s: float = STALL_S
) -> M:
    """Return the next frame. Raises Unavailable or TimedOut if there is none."""
    try:
        async with asyncio.timeout(timeout_s):
            frame = await stream.receive()
    except TimeoutError:
        raise TimedOut(f"the image transfer made no progress for {timeout_s:g} s") from None
    if frame is None:
        raise Unavailable("the image transfer ended before it was complete")
    try:
        return kind.FromString(frame)
    except DecodeError as error:
        raise InvalidInput(f"invalid frame in an image transfer: {error}") from error


async def on_disk[T](work: Callable[..., T], *arguments: object) -> T:
    """Run `work` in a thread. If the caller is cancelled, it still waits for `work` to end."""
    running = asyncio.get_running_loop().run_in_executor(None, work, *arguments)
    with disk_errors():
        return await uninterrupted(running)


@contextmanager
def disk_errors() -> Iterator[None]:
    """Translate an OSError to StorageFull or StorageCorrupt."""
    try:
        yield
    except OSError as error:
        if error.errno in {errno.ENOSPC, errno.EDQUOT}:
            raise StorageFull("not enough disk space: the disk filled up") from error
        raise StorageCorrupt(f"cannot access the stored images: {error}") from error


def check_offer(subject: str, offer: ImageOffer) -> dict[str, int]:
    """Return the offered size of each layer. Raises unless the offer is for this image."""
    config = parse_config(offer.config)
    if config.content_id != split_subject(subject)[1]:
        raise StorageCorrupt(f"the config of image {subject} does not match its digest")
    if len(offer.layer_sizes) != len(config.layers) or min(offer.layer_sizes, default=0) < 0:
        raise InvalidInput("invalid image offer: expected the size of each layer")
    return dict(zip(config.layers, offer.layer_sizes, strict=True))


async def receive_layers(
    stream: TransferStream,
    directory: LayerDirectory,
    subject: str,
    offer: ImageOffer,
    on_progress: Callable[[int, int], None] = lambda _received, _total: None,
) -> int:
    """Request and store the missing layers of an offered image. Return the bytes received.

    Raises:
        StorageFull: the layers do not fit. If that is known in advance, none is requested.
        StorageCorrupt: a layer does not match its digest.
        Unavailable, TimedOut: the stream broke. Complete layers are kept.
    """
    sizes = check_offer(subject, offer)
    missing = await on_disk(directory.missing, subject, offer.config)
    received_bytes, total_bytes = 0, sum(sizes[layer] for layer in missing)
    await on_disk(directory.begin, subject, offer.config, total_bytes)
    await stream.send(MissingLayers(layers=missing).SerializeToString())
    for layer in missing:
        cleanup = ExitStack()
        try:
            # The thread registers the writer, because a cancellation discards its result.
            writer = await on_disk(_open_layer, cleanup, directory, subject, layer, sizes[layer])
            chunk = LayerChunk()
            while not chunk.last:
                chunk = await receive_message(stream, LayerChunk)
                await on_disk(writer.write, chunk.data)
                received_bytes += len(chunk.data)
                on_progress(received_bytes, total_bytes)
            await on_disk(writer.commit)
        finally:
            await on_disk(cleanup.close)
    await on_disk(directory.finish, subject)
    return received_bytes


def _open_layer(
    cleanup: ExitStack, directory: LayerDirectory, subject: str, layer: str, max_bytes: int
) -> LayerWriter:
    return cleanup.enter_context(closing(directory.writer(subject, layer, max_bytes)))


async def send_layers(
    stream: TransferStream, directory: LayerDirectory, subject: str, config: bytes
) -> None:
    """Offer a stored image, and send the layers that the peer requests."""
    layers = parse_config(config).layers
    sizes = await on_disk(
        lambda: [directory.layer_path(subject, layer).stat().st_size for layer in layers]
    )
    await stream.send(ImageOffer(config=config, layer_sizes=sizes).SerializeToString())
    for layer in (await receive_message(stream, MissingLayers)).layers:
        if layer not in layers:
            raise InvalidInput(f"image {subject} has no layer {layer[:80]!r}")
        chunks = directory.read(subject, layer)
        while data := await on_disk(next, chunks, b""):
            await stream.send(LayerChunk(data=data).SerializeToString())
        await stream.send(LayerChunk(last=True).SerializeToString())
