"""Looks up image tags, so that a deployment rolls out a tag that was pushed again."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.client.services import ServiceCalls
from swarmpy.core.container.images import common_digests, resolvable_images
from swarmpy.errors import NotFound, WrongState
from swarmpy.pb.control_pb2 import ResolveImagesRequest, ResolveImagesResponse
from swarmpy.pb.specs_pb2 import StackSpec


class ImageCalls(ServiceCalls):
    """Pass the `digests` of a result as `image_digests` to `deploy`, `plan_stack` or
    `update_service`. An image in its `errors` then keeps its current digest.
    """

    async def resolve_images(
        self, images: Iterable[str], *, service: str = ""
    ) -> ResolveImagesResponse:
        """Return the digests that the tags have at their registries now, within 10 s.

        An image that names a digest, or exists only on the manager's engine, is in neither
        `digests` nor `errors`. An account without full rights names the `service` that it updates.
        """
        request = ResolveImagesRequest(images=images, service=service)
        if not request.images:
            return ResolveImagesResponse()
        try:
            return await self._connection.read(lambda c: c.ResolveImages, request)
        except WrongState:  # the RPC is unimplemented
            error = "the manager runs an older version of swarmpy that cannot look up tags"
            return ResolveImagesResponse(errors=dict.fromkeys(request.images, error))

    async def resolve_stack_images(
        self, spec: StackSpec, *, only_changed: bool = False
    ) -> ResolveImagesResponse:
        """Call `resolve_images` for the services of a stack.

        With `only_changed`, an image that the deployed stack already runs keeps its digest.
        """
        images = {image for service in spec.services for image in resolvable_images(service)}
        if not only_changed:
            return await self.resolve_images(sorted(images))
        try:
            deployed = list((await self.services(stack=spec.name)).services)
        except NotFound:
            deployed = []
        known = {image for service in deployed for image in resolvable_images(service.spec)}
        response = await self.resolve_images(sorted(images - known))
        kept = common_digests(deployed)
        response.digests.update({image: kept[image] for image in images & known & kept.keys()})
        return response
