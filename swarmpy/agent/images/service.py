"""Serves the `image.*` transfers of a node, and provides pushed images to its tasks."""

import asyncio
import random
from collections import Counter
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from weakref import WeakValueDictionary

import structlog

from swarmpy.agent.images.exchange import (
    check_offer,
    on_disk,
    receive_layers,
    receive_message,
    send_layers,
)
from swarmpy.agent.images.layers import LayerDirectory
from swarmpy.core.container.platforms import can_run, platform_name
from swarmpy.core.container.pushed_images import (
    UPLOAD_TAG,
    engine_reference,
    parse_config,
    split_subject,
    subject_of,
    summary_of,
)
from swarmpy.errors import (
    EngineUnavailable,
    ImageMissing,
    NotFound,
    StorageFull,
    SwarmPyError,
    Unavailable,
)
from swarmpy.images.archive import ArchiveWriter, Blob, ImageArchive
from swarmpy.interfaces import Clock
from swarmpy.interfaces.images import ImageStore
from swarmpy.interfaces.transfer import MAX_FRAME_BYTES, TransferHandler, Transfers, TransferStream
from swarmpy.pb.images_pb2 import (
    ImageCopyReport,
    ImageOffer,
    ImageSweep,
    ImageSweepReport,
    MissingLayers,
    PushedImage,
)
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import Platform

log = structlog.get_logger()

RETRY_DELAYS_S = (1.0, 2.0, 4.0, 8.0)
"""A task waits this long for an image, because a leader change interrupts every transfer."""
OFFER_TIMEOUT_S = 600.0
"""A node may have to export an image from its engine before it can offer it."""


class NodeImages:
    """The pushed images of one node.

    The layer directory holds the copies. The engine gets an image only when a task needs it. An
    image that a client pushed from this node's own engine is only tagged, and is exported into the
    directory when another node first asks for it.
    """

    def __init__(
        self,
        node_id: str,
        directory: Path,
        engine: ImageStore,
        transfers: Transfers,
        clock: Clock,
        rng: random.Random,
    ) -> None:
        self._node_id = node_id
        self._directory = LayerDirectory(directory)
        self._engine = engine
        self._transfers = transfers
        self._clock = clock
        self._rng = rng
        self._locks = WeakValueDictionary[str, asyncio.Lock]()
        self._users = Counter[str]()
        """The operations in progress by namespace. A sweep removes nothing while there are any."""
        self._sweeping = asyncio.Lock()
        self._to_keep: dict[TransferStream, set[str]] = {}
        """The subjects that each sweep in progress must keep."""
        self._progress: dict[str, str] = {}
        """By subject."""
        self._awaited: dict[str, str] = {}
        """Task id -> the subject that it waits for."""
        self._loaded: dict[str, list[tuple[Path, Blob]]] = {}
        """By subject: the layers of each image that this process has loaded into the engine."""
        self.handlers: dict[str, TransferHandler] = {
            "image.push": self._serve_push,
            "image.copy": self._serve_copy,
            "image.fetch": self._serve_fetch,
            "image.sweep": self._serve_sweep,
        }

    # --- tasks

    async def provide(self, task: Task, platform: Platform | None) -> None:
        """Load the task's pushed images into the engine, fetching them if necessary.

        Raises:
            ImageMissing: an image cannot be fetched or loaded, or is for another platform.
            EngineUnavailable: the engine does not respond.
        """
        for name, image in sorted(task.pushed_images.items()):
            if platform is not None and not can_run(platform, image.platform):
                raise ImageMissing(
                    f"no image {name} for this node: it was pushed for "
                    f"{platform_name(image.platform)}, and the node is {platform_name(platform)}",
                    remedy="build it with --platform, or constrain node.platform.arch",
                )
            subject = self._awaited[task.id] = subject_of(image)
            try:
                async with self._using(subject), self._lock(f"load {subject}"):
                    await self._provide(image)
            except EngineUnavailable:
                raise
            except SwarmPyError as error:
                is_full = isinstance(error, StorageFull) or "no space left" in error.message
                raise ImageMissing(
                    f"no image {name} on this node: {error.message}",
                    remedy="free disk space on this node: swarmpy system prune"
                    if is_full
                    else "start a node that `swarmpy image ls` lists, or push the image again",
                ) from error
            finally:
                del self._awaited[task.id]

    def progress(self, task_id: str) -> str:
        """Return a status message on the image that a task is waiting for, or ""."""
        return self._progress.get(self._awaited.get(task_id, ""), "")

    async def _provide(self, image: PushedImage) -> None:
        subject = subject_of(image)
        if await self._engine.layers(engine_reference(subject)) is not None:
            return
        for delay_s in (*RETRY_DELAYS_S, None):
            try:
                await self._fetch(subject, image.node_ids)
                break
            except Unavailable:
                if delay_s is None:
                    raise
                await self._clock.sleep(delay_s)
        try:
            await self._load(subject)
        except ImageMissing:
            if not await on_disk(
                self._directory.remove_damaged, subject, await self._config(subject)
            ):
                raise
            await self._fetch(subject, image.node_ids)
            await self._load(subject)

    async def _load(self, subject: str) -> None:
        reference, config = engine_reference(subject), await self._config(subject)
        layers = [self._directory.layer_path(subject, one) for one in parse_config(config).layers]
        omitted = await self._loaded_base(layers)

        async def load(archive: ArchiveWriter) -> None:
            await self._engine.load(reference, archive.chunks())
            self._loaded[subject] = list(zip(layers, archive.blobs(), strict=True))

        with self._reporting(subject, "unpacking"):
            if omitted:
                try:
                    return await load(ArchiveWriter(reference, config, layers, omitted))
                except ImageMissing as error:
                    log.info("partial_image_refused", image=subject, error=error.message)
            return await load(ArchiveWriter(reference, config, layers))

    async def _loaded_base(self, layers: Sequence[Path]) -> list[Blob]:
        """Return the most of these lowest layers that the engine has with an earlier image."""

        def shared_with(subject: str) -> list[Blob]:
            shared = []
            for (path, blob), wanted in zip(self._loaded[subject], layers, strict=False):
                if path != wanted:
                    break
                shared.append(blob)
            return shared

        bases = {subject: shared_with(subject) for subject in self._loaded}
        for subject in sorted(filter(bases.get, bases), key=lambda one: -len(bases[one])):
            if await self._engine.layers(engine_reference(subject)) is not None:
                return bases[subject]
            self._loaded.pop(subject, None)
        return []

    async def _fetch(self, subject: str, node_ids: Sequence[str]) -> int:
        """Get an image from one of the nodes, unless it is here. Return the bytes received."""

        def report(received_bytes: int, total_bytes: int) -> None:
            percent = 100 * received_bytes // max(total_bytes, 1)
            self._progress[subject] = f"fetching {percent} % of {total_bytes / 1e6:.0f} MB"

        async with self._lock(subject):
            if await self._holds(subject):
                return 0
            sources = [node_id for node_id in node_ids if node_id != self._node_id]
            if not sources and await self._recover(subject):
                return 0
            errors = []
            for node_id in self._rng.sample(sources, len(sources)):
                try:
                    with self._reporting(subject, "fetching"):
                        async with self._transfers.open(node_id, "image.fetch", subject) as stream:
                            offer = await receive_message(stream, ImageOffer, OFFER_TIMEOUT_S)
                            size = await receive_layers(
                                stream, self._directory, subject, offer, report
                            )
                except StorageFull:
                    raise
                except SwarmPyError as error:
                    log.warning("image_not_fetched", image=subject, node=node_id, error=str(error))
                    errors.append(f"node {node_id}: {error.message}")
                else:
                    log.info("image_fetched", image=subject, node=node_id, size_bytes=size)
                    return size
            raise Unavailable(
                f"no node could send it ({'; '.join(errors[:3])})"
                if errors
                else "no other node holds a copy"
            )

    # --- transfers

    async def _serve_push(self, stream: TransferStream, subject: str) -> None:
        """Receive an image that the leader relays from a client."""
        offer = await receive_message(stream, ImageOffer)
        if not offer.HasField("summary"):
            check_offer(subject, offer)
        async with self._using(subject), self._lock(subject):
            if await self._needs_no_layers(subject, offer):
                await stream.send(MissingLayers().SerializeToString())
                size = 0
            elif offer.HasField("summary"):
                raise NotFound("it does not have the image", remedy="send the image's layers")
            else:
                size = await receive_layers(stream, self._directory, subject, offer)
        log.info("image_received", image=subject, size_bytes=size)
        await stream.send(ImageCopyReport(received_bytes=size).SerializeToString())

    async def _serve_copy(self, stream: TransferStream, subject: str) -> None:
        """Fetch a copy from the nodes that the leader names."""
        image = await receive_message(stream, PushedImage)
        async with self._using(subject):
            report = ImageCopyReport(received_bytes=await self._fetch(subject, image.node_ids))
        await stream.send(report.SerializeToString())

    async def _serve_fetch(self, stream: TransferStream, subject: str) -> None:
        """Send an image to another node."""
        async with self._using(subject):
            async with self._lock(f"export {subject}"):
                await self._export_if_incomplete(subject)
            await send_layers(stream, self._directory, subject, await self._config(subject))

    async def _serve_sweep(self, stream: TransferStream, _subject: str) -> None:
        """Remove the images that the leader does not list, and report those that are here.

        The leader makes its list once the stream is open. An image that is used after that may be
        newer than the list, so it is left for the next sweep.
        """
        keep = self._to_keep[stream] = set[str]()
        try:
            data = bytearray()
            while (frame := await stream.receive()) is not None:
                data += frame
            request, report = ImageSweep.FromString(bytes(data)), ImageSweepReport(complete=True)
            if not request.complete:
                raise Unavailable("the list of images to keep is incomplete")
            keep.update(request.keep)
            for namespace in await on_disk(self._directory.namespaces):
                await self._sweep(namespace, keep, report, dry_run=request.dry_run)
        finally:
            del self._to_keep[stream]
        answer = report.SerializeToString()
        for start in range(0, len(answer), MAX_FRAME_BYTES):
            await stream.send(answer[start : start + MAX_FRAME_BYTES])

    async def _sweep(
        self, namespace: str, keep: set[str], report: ImageSweepReport, *, dry_run: bool
    ) -> None:
        now_s = self._clock.now()
        async with self._sweeping:
            is_postponed = bool(self._users[namespace]) and not dry_run
            dry_run = dry_run or is_postponed
            swept = await on_disk(
                lambda: self._directory.sweep(namespace, keep, now_s, dry_run=dry_run)
            )
            for subject in () if dry_run else swept.to_untag:
                if await self._engine.untag(engine_reference(subject)):
                    self._loaded.pop(subject, None)
                    await on_disk(self._directory.forget, subject)
                    log.info("pushed_image_removed", image=subject)
        report.held.extend([subject for subject in swept.kept if await self._holds(subject)])
        report.stored_bytes += swept.stored_bytes
        if not is_postponed:
            report.removed.extend(swept.removed)
            report.reclaimed_bytes += swept.reclaimed_bytes

    # --- the local copy

    async def _holds(self, subject: str) -> bool:
        config = await on_disk(self._directory.config, subject)
        if config is None and not await on_disk(self._directory.is_unexported, subject):
            return False
        if config is not None and not await on_disk(self._directory.missing, subject, config):
            return True
        return await self._engine.layers(engine_reference(subject)) is not None

    async def _config(self, subject: str) -> bytes:
        config = await on_disk(self._directory.config, subject)
        if config is None:
            raise NotFound("it has no copy of the image")
        return config

    async def _needs_no_layers(self, subject: str, offer: ImageOffer) -> bool:
        """If the offer has no tag, any copy here is enough."""
        if offer.engine_tag:
            if not await self._adopt(subject, offer):
                return False
            if not offer.offers_layers:
                return True
            # If another node has fetched an earlier version, it will fetch this one too. Receiving
            # the changed layers is then faster than exporting the whole image for it.
            return not await on_disk(self._directory.has_base, subject, offer.config)
        try:
            return await self._holds(subject)
        except EngineUnavailable:
            return False

    async def _adopt(self, subject: str, offer: ImageOffer) -> bool:
        """Take an image from the engine if the client's random tag proves that it put it there."""
        if not UPLOAD_TAG.fullmatch(offer.engine_tag):
            return False
        try:
            layers = await self._engine.layers(offer.engine_tag)
        except EngineUnavailable:
            return False
        if layers is None or list(layers) != summary_of(offer).layers:
            return False
        # The record comes first, because a sweep removes only the tags that have one.
        if offer.HasField("summary"):
            await on_disk(self._directory.record_unexported, subject)
        else:
            await on_disk(self._directory.begin, subject, offer.config, 0)
            await on_disk(self._directory.finish, subject)
        if await self._engine.layers(engine_reference(subject)) is None:
            await self._engine.tag(offer.engine_tag, engine_reference(subject))
        return True

    async def _recover(self, subject: str) -> bool:
        """Record an image that only the engine has, as after a restore. Return if it has it."""
        directory, reference = self._directory, engine_reference(subject)
        if await self._engine.layers(reference) is None:
            return False

        def read_config(path: Path) -> bytes:
            with path.open("rb") as file:
                return ImageArchive(file).config_data

        await on_disk(directory.begin, subject, b"", 0)
        path = await on_disk(directory.temporary, subject)
        try:
            await self._engine.save(reference, path)
            config = await on_disk(read_config, path)
        finally:
            await on_disk(path.unlink)
        await on_disk(directory.begin, subject, config, 0)
        await on_disk(directory.finish, subject)
        return await self._holds(subject)  # it is false for other content under this tag

    async def _export_if_incomplete(self, subject: str) -> None:
        """Copy what the directory lacks of an image from the engine."""
        directory = self._directory
        if await on_disk(directory.is_unexported, subject):
            async with self._exported(subject) as path, self._lock(subject):
                await on_disk(directory.import_archive, subject, path)
        config = await self._config(subject)
        if await on_disk(directory.missing, subject, config):
            async with self._exported(subject) as path:
                await on_disk(directory.add_layers, subject, config, path)

    @asynccontextmanager
    async def _exported(self, subject: str) -> AsyncIterator[Path]:
        """Provide the engine's copy of an image in a temporary archive."""
        directory, reference = self._directory, engine_reference(subject)
        if await self._engine.layers(reference) is None:
            raise NotFound("its copy of the image is incomplete")

        try:
            path = await on_disk(directory.temporary, subject)
            try:
                await self._engine.save(reference, path)
                yield path
            finally:
                await on_disk(path.unlink)
        except StorageFull as error:  # the receiver would take it to be about its own disk
            raise Unavailable(f"it cannot export the image: {error.message}") from error

    @asynccontextmanager
    async def _using(self, subject: str) -> AsyncIterator[None]:
        namespace = split_subject(subject)[0]
        async with self._sweeping:
            self._users[namespace] += 1
            for keep in self._to_keep.values():
                keep.add(subject)
        try:
            yield
        finally:
            self._users -= Counter([namespace])

    def _lock(self, key: str) -> asyncio.Lock:
        return self._locks.setdefault(key, asyncio.Lock())

    @contextmanager
    def _reporting(self, subject: str, message: str) -> Iterator[None]:
        self._progress[subject] = message
        try:
            yield
        finally:
            self._progress.pop(subject, None)
