"""Pushes images, and looks up tags so that a deployment rolls out one that was pushed again."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

from swarmpy.client.api.cron_jobs import CronJobCalls
from swarmpy.client.api.services import ServiceCalls
from swarmpy.client.api.streams import StreamCalls
from swarmpy.core.model.service import NO_STACK
from swarmpy.errors import NotFound, PermissionDenied, Unavailable
from swarmpy.pb.control_pb2 import ResolveImagesRequest, ResolveImagesResponse
from swarmpy.pb.images_pb2 import (
    ImageOffer,
    ListPushedImagesRequest,
    ListPushedImagesResponse,
    PushedImage,
    PushImageResult,
    PushImageStart,
    RemovePushedImageRequest,
)
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.specs_pb2 import StackSpec

if TYPE_CHECKING:
    from swarmpy.images.archive import Blob


class ImageCalls(StreamCalls, ServiceCalls, CronJobCalls):
    """Pass the `digests` of a result as `image_digests` to `deploy`, `plan_stack` or
    `update_service`. An image in its `errors` then keeps its current digest.
    """

    async def resolve_images(
        self, images: Iterable[str], *, service: str = "", namespace: str = ""
    ) -> ResolveImagesResponse:
        """Return the digests that the tags have at their registries now, within 10 s.

        An image that names a digest, or exists only on the manager's engine, is in neither
        `digests` nor `errors`. An account without full rights names a `service` or `namespace`.
        An image that was pushed to the service's namespace, or else to `namespace`, gives its
        content id.
        """
        request = ResolveImagesRequest(images=images, service=service, namespace=namespace)
        return await self._resolve(request)

    async def _resolve(self, request: ResolveImagesRequest) -> ResolveImagesResponse:
        if not request.images and not request.pushed_only:
            return ResolveImagesResponse()
        return await self.connection.read(lambda c: c.ResolveImages, request)

    async def resolve_stack_images(
        self, spec: StackSpec, *, only_changed: bool = False, skip: Collection[str] = ()
    ) -> ResolveImagesResponse:
        """Call `resolve_images` for the services and cron jobs of a stack.

        With `only_changed`, an image that the deployed stack already runs keeps its digest. The
        images in `skip` are not looked up.
        """
        from swarmpy.core.stack.builds import lookup_request  # noqa: PLC0415

        deployed, jobs = [], []
        if only_changed:
            with suppress(NotFound):
                deployed = list((await self.services(stack=spec.name)).services)
                jobs = await self.cron_jobs(stack=spec.name) if spec.cron_jobs else []
        request, kept = lookup_request(spec, skip, deployed, [one.cron_job for one in jobs])
        response = await self._resolve(request)
        response.digests.update(kept)
        return response

    @cached_property
    def _exporting(self) -> asyncio.Lock:
        """Images take turns, so that a shared layer is sent once and TMPDIR holds one archive."""
        return asyncio.Lock()

    @cached_property
    def _image_locks(self) -> WeakValueDictionary[str, asyncio.Lock]:
        """By image id. If services share an image, one exports it and the others use the cache."""
        return WeakValueDictionary()

    async def push_image(
        self,
        image: str,
        *,
        namespace: str = NO_STACK,
        on_progress: Callable[[int, int], None] = lambda _sent, _total: None,
        built: bool = False,
        repository: str = "",
        nodes: Sequence[Node] | None = None,
    ) -> PushImageResult:
        """Send an image from the local engine to a namespace. It needs the docker CLI.

        Only missing layers are sent, and `on_progress` gets their bytes sent and in total. A
        `built` image expires when nothing refers to it. With `repository`, the image is named
        REPOSITORY:ID in the swarm, so that its name changes with its content. `nodes` is the
        result of `visible_nodes`, if the caller has it.

        A `built` image that was exported before is exported again only if the swarm lacks a layer.
        On the host of a swarm's only engine, the node takes the image from there without an export.

        Raises:
            NotFound: the local engine has no such image.
            CannotBePlaced: no node has the image's platform.
            WrongState: no node has an engine.
            StorageFull, Unavailable: the image was not stored; the name keeps its old content.
        """
        from swarmpy.client.push.image_export import LocalImage, skippable_layers  # noqa: PLC0415
        from swarmpy.client.push.image_upload import push_without_layers, upload  # noqa: PLC0415
        from swarmpy.core.container.pushed_images import (  # noqa: PLC0415
            can_stay_in_engine,
            summary_of,
            validate_name,
        )

        def start(offer: ImageOffer) -> PushImageStart:
            name = _pushed_name(image, repository, summary_of(offer).content_id)
            return PushImageStart(namespace=namespace, name=name, offer=offer, built=built)

        async def export_and_upload(skipped: Mapping[str, Blob]) -> PushImageResult | None:
            async with self._exporting, local.export(skipped) as (files, offer):
                return await upload(self.connection, start(offer), files, on_progress)

        validate_name(namespace, repository or image)
        nodes = await self.visible_nodes() if nodes is None else nodes
        local = await LocalImage.inspect(image, nodes)
        async with self._image_locks.setdefault(local.id, asyncio.Lock()):
            summary = None
            if self.connection.is_local and can_stay_in_engine(nodes):
                summary = local.summary
            if summary is not None:
                known: ImageOffer | None = ImageOffer(summary=summary)
            else:
                known = await local.cached_offer() if built else None
            skippable = await skippable_layers(local)
            # An abandoned call is audited with an unknown outcome, so try only what should succeed.
            stored = await self._listed_images(namespace) if known or skippable else ()
            result = None
            if known and summary_of(known).content_id in {one.content_id for one in stored}:
                result = await push_without_layers(self.connection, start(known))
            if result is None and summary is not None:
                async with local.random_tag() as tag:
                    offer = ImageOffer(summary=summary, engine_tag=tag)
                    result = await push_without_layers(self.connection, start(offer))
            layers = {layer for one in stored for layer in one.layers}
            skipped = {layer: blob for layer, blob in skippable.items() if layer in layers}
            if result is None and skipped:
                result = await export_and_upload(skipped)
            if result is None:
                result = await export_and_upload({})
        if result is None:
            raise Unavailable(f"cannot push {image}: a node asked for a layer of another image")
        return result

    async def _listed_images(self, namespace: str) -> Sequence[PushedImage]:
        try:
            return (await self.pushed_images(namespace)).images
        except PermissionDenied:  # a user may push without the right to list
            return ()

    async def preview_push(
        self,
        image: str,
        *,
        namespace: str = NO_STACK,
        repository: str = "",
        nodes: Sequence[Node] | None = None,
    ) -> PushedImage:
        """Return the name, content id and platform that `push_image` would store. Nothing is sent.

        Raises as `push_image`.
        """
        from swarmpy.client.push.image_export import LocalImage, skippable_layers  # noqa: PLC0415
        from swarmpy.core.container.pushed_images import check_nodes, summary_of, validate_name  # noqa: PLC0415

        validate_name(namespace, repository or image)
        nodes = await self.visible_nodes() if nodes is None else nodes
        local = await LocalImage.inspect(image, nodes)
        async with self._image_locks.setdefault(local.id, asyncio.Lock()):
            if local.summary is not None:
                summary = local.summary
            elif cached := await local.cached_offer():
                summary = summary_of(cached)
            else:
                skipped = await skippable_layers(local)
                async with self._exporting, local.export(skipped) as (_, offer):
                    summary = summary_of(offer)
        preview = PushedImage(
            namespace=namespace,
            name=_pushed_name(image, repository, summary.content_id),
            content_id=summary.content_id,
            platform=summary.platform,
        )
        check_nodes(nodes, preview)
        return preview

    async def pushed_images(self, namespace: str = "") -> ListPushedImagesResponse:
        """Return the images that were pushed to a namespace; by default, to any."""
        request = ListPushedImagesRequest(namespace=namespace)
        return await self.connection.read(lambda c: c.ListPushedImages, request)

    async def remove_pushed_image(
        self, image: str, *, namespace: str = NO_STACK, force: bool = False
    ) -> list[PushedImage]:
        """Remove all versions of a name, or the image with an id prefix, and return them.

        Raises:
            NotFound: the namespace has no such image.
            InUse: a service, a revision or a cron job refers to it, and `force` is not set.
        """
        request = RemovePushedImageRequest(namespace=namespace, name=image, force=force)
        return list((await self.connection.write(lambda c: c.RemovePushedImage, request)).images)


def _pushed_name(image: str, repository: str, content_id: str) -> str:
    from swarmpy.core.container.pushed_images import content_name  # noqa: PLC0415

    return content_name(repository, content_id) if repository else image
