"""Handlers that push, list and remove images. The leader relays a push to one node."""

import re
from collections.abc import AsyncIterator, Callable

from swarmpy.core.container.cleanup import image_key
from swarmpy.core.container.platforms import has_engine
from swarmpy.core.container.pushed_images import (
    CHUNK_BYTES,
    FORMAT,
    check_nodes,
    copy_candidates,
    subject_of,
    summary_of,
    validate_name,
)
from swarmpy.core.model.events import node_display_name
from swarmpy.errors import (
    Ambiguous,
    InUse,
    InvalidInput,
    NotFound,
    StorageCorrupt,
    StorageFull,
    SwarmPyError,
    Unavailable,
)
from swarmpy.interfaces.transfer import TransferStream
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.images.keeper import COPY_ATTEMPTS, next_frame
from swarmpy.manager.images.queries import stack_id_of, used_in
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.server import Send
from swarmpy.pb.images_pb2 import (
    ImageOffer,
    ListPushedImagesRequest,
    ListPushedImagesResponse,
    MissingLayers,
    PushedImage,
    PushImageRequest,
    PushImageResponse,
    PushImageResult,
    PushImageStart,
    RemovePushedImageRequest,
    RemovePushedImageResponse,
)
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import Platform
from swarmpy.store.transaction import Transaction

IMAGES_MAX = 2000
"""Per namespace."""
HASHES_MAX = 10
RESUME = "push again; the layers that arrived are not sent twice"
_ID_PREFIX = re.compile(r"(?:sha256:)?([0-9a-f]{4,64})")


class PushedImages:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def push_image(
        self,
        frames: AsyncIterator[PushImageRequest],
        send: Send,
        node_id: str = "",
        build_hash: str = "",
    ) -> None:
        """Store an image on one node, record it, and have a second node copy it.

        The name refers to the new content only once a node has verified and stored all of it.
        For a build from Git, the leader passes the node that has it and the hash of its inputs.

        Raises:
            InvalidInput: the name, the config or a layer is invalid.
            NotFound: the offer has only a summary, and the node does not have the image.
            WrongState: no node has an engine.
            CannotBePlaced: no node has the image's platform.
            StorageFull, Unavailable: no node could store it.
        """
        first = await anext(frames, PushImageRequest())
        if not first.HasField("start"):
            raise InvalidInput("the first frame of a push must describe the image")
        image, keeper = _describe(first.start), self._leader_state().images
        image.build_hashes.extend(filter(None, [build_hash]))
        result = PushImageResult(warnings=check_nodes((await self._ctx.read()).nodes, image))
        await self._ctx.write(lambda tx: self._enable(tx, image))
        with keeper.uploading(subject_of(image)):
            node, result.sent_bytes = await self._upload(
                image, first.start.offer, frames, send, node_id
            )
            image.id = self._ctx.ids.new_id()
            image_id = await self._ctx.write(lambda tx: self._record(tx, image, node.id))
        result.copied_bytes, errors = await keeper.replicate(image_id)
        if errors:
            result.warnings.append(f"{image.name} has no second copy yet: {'; '.join(errors)}")
        result.image.CopyFrom(self._ctx.store.view.pushed_images.get(image_id))
        await send(PushImageResponse(result=result))

    def _enable(self, tx: Transaction, image: PushedImage) -> None:
        """Check the namespace's limit, and record that the swarm has the table."""
        if len(tx.view.pushed_images.by("namespace", image.namespace)) >= IMAGES_MAX:
            raise InvalidInput(
                f"namespace {image.namespace!r} has {IMAGES_MAX} images, which is the limit",
                remedy="remove some: swarmpy image rm, or swarmpy system prune",
            )
        if not tx.view.cluster.pushed_images_format:
            with tx.clusters.edit(tx.view.cluster.id) as cluster:
                cluster.pushed_images_format = FORMAT

    async def _upload(
        self,
        image: PushedImage,
        offer: ImageOffer,
        frames: AsyncIterator[PushImageRequest],
        send: Send,
        node_id: str,
    ) -> tuple[Node, int]:
        """Relay the layers to the first node that accepts the offer. Return it and their size."""
        view, transfers = self._ctx.store.view, self._leader_state().transfers
        nodes = (node for node in view.nodes if has_engine(node) and node_id in {"", node.id})
        refusals: list[SwarmPyError] = []
        candidates = copy_candidates(image, nodes, view.pushed_images, self._ctx.node_id)
        for node in candidates[:COPY_ATTEMPTS]:
            is_accepted = False
            try:
                async with transfers.open(node.id, "image.push", subject_of(image)) as stream:
                    await stream.send(offer.SerializeToString())
                    missing = MissingLayers.FromString(await next_frame(stream))
                    is_accepted = True
                    await send(PushImageResponse(missing=missing))
                    return node, await _relay(frames, stream, len(missing.layers))
            except SwarmPyError as error:
                refusals.append(_push_error(image, node, error))
                if is_accepted:
                    raise refusals[-1] from error
        if not refusals:
            raise Unavailable(
                f"cannot push {image.name}: no node with an engine is ready",
                remedy="see swarmpy node ls",
            )
        message = "\n".join(error.message for error in refusals)
        raise type(refusals[0])(message, remedy=refusals[0].remedy)

    def _record(self, tx: Transaction, image: PushedImage, node_id: str) -> str:
        """Create or renew the image's row, and make it the one that its name refers to."""
        others = tx.view.pushed_images.by("namespace", image.namespace)
        named = [row for row in others if image_key(row.name) == image_key(image.name)]
        stack_id, row_id = stack_id_of(tx.view, image.namespace), image.id
        now_ms = max([self._ctx.now_ms, *(row.pushed_at_ms + 1 for row in others)])
        for row in named:
            if row.content_id == image.content_id:
                row_id = row.id
                with tx.pushed_images.edit(row.id) as edited:
                    edited.superseded, edited.built = False, row.built and image.built
                    edited.pushed_at_ms, edited.stack_id = now_ms, stack_id
                    edited.node_ids[:] = list(dict.fromkeys([*row.node_ids, node_id]))
                    edited.build_hashes[:] = [*image.build_hashes, *row.build_hashes][:HASHES_MAX]
            elif not row.superseded:
                with tx.pushed_images.edit(row.id) as edited:
                    edited.superseded = True
        if row_id == image.id:
            created = PushedImage(pushed_at_ms=now_ms, stack_id=stack_id, node_ids=[node_id])
            created.MergeFrom(image)
            tx.pushed_images.create(created)
        return row_id

    async def list_pushed_images(
        self, request: ListPushedImagesRequest
    ) -> ListPushedImagesResponse:
        """Return images by namespace, the latest push first."""
        view, response = await self._ctx.read(), ListPushedImagesResponse()
        namespaces = {request.namespace or image.namespace for image in view.pushed_images}
        for namespace in sorted(namespaces):
            images = view.pushed_images.by("namespace", namespace)
            response.images.extend(sorted(images, key=lambda image: -image.pushed_at_ms))
            response.used_ids.extend(sorted(used_in(view, images)))
        return response

    async def remove_pushed_image(
        self, request: RemovePushedImageRequest
    ) -> RemovePushedImageResponse:
        """Remove an image's rows; nodes then delete its layers. Raises NotFound or InUse."""

        def decide(tx: Transaction) -> list[PushedImage]:
            images = tx.view.pushed_images.by("namespace", request.namespace)
            found = _select(images, request)
            if not request.force and not used_in(tx.view, images).isdisjoint(
                image.id for image in found
            ):
                raise InUse(
                    f"image {request.name} is used by a service, a revision or a cron job "
                    f"in namespace {request.namespace!r}",
                    remedy="remove those first, or add --force; their new tasks may then not start",
                )
            for image in found:
                tx.pushed_images.delete(image.id)
            return found

        return RemovePushedImageResponse(images=await self._ctx.write(decide))


def _describe(start: PushImageStart) -> PushedImage:
    validate_name(start.namespace, start.name)
    summary = summary_of(start.offer)
    return PushedImage(
        namespace=start.namespace,
        name=start.name,
        content_id=summary.content_id,
        platform=Platform(os=summary.platform.os, architecture=summary.platform.architecture),
        layers=summary.layers,
        size_bytes=summary.size_bytes,
        built=start.built,
    )


async def _relay(frames: AsyncIterator[PushImageRequest], stream: TransferStream, left: int) -> int:
    """Pass `left` layers to a node, and wait until it has stored them. Return their size."""
    size_bytes = 0
    while left:
        frame = await anext(frames, PushImageRequest())
        if not frame.HasField("chunk"):
            raise Unavailable("the client stopped before it had sent all layers")
        if len(frame.chunk.data) > 2 * CHUNK_BYTES:
            raise InvalidInput(f"a layer chunk may have at most {2 * CHUNK_BYTES} bytes")
        await stream.send(frame.chunk.SerializeToString())
        size_bytes += len(frame.chunk.data)
        left -= frame.chunk.last
    await next_frame(stream)
    return size_bytes


def _push_error(image: PushedImage, node: Node, error: SwarmPyError) -> SwarmPyError:
    message = f"cannot push {image.name} to node {node_display_name(node)}: {error.message}"
    if isinstance(error, StorageFull):
        return StorageFull(message, remedy="free disk space there: swarmpy system prune")
    if isinstance(error, StorageCorrupt | InvalidInput | NotFound):
        return type(error)(message, remedy=error.remedy or RESUME)
    return Unavailable(message, remedy=RESUME)


def _select(images: list[PushedImage], request: RemovePushedImageRequest) -> list[PushedImage]:
    found = [image for image in images if image_key(image.name) == image_key(request.name)]
    if not found and (match := _ID_PREFIX.fullmatch(request.name)):
        found = [image for image in images if image.content_id.startswith(f"sha256:{match[1]}")]
        if len({image.content_id for image in found}) > 1:
            raise Ambiguous(
                f"several images have an ID that starts with {match[1]}", remedy="give more digits"
            )
    if not found:
        raise NotFound(
            f"namespace {request.namespace!r} has no image {request.name!r}",
            remedy="swarmpy image ls",
        )
    return found
