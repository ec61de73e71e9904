# ruff: noqa: N802  gRPC names its methods
"""The RPCs for pushed images of the fake control API."""

from __future__ import annotations

from functools import cached_property

from swarmpy.core.container.pushed_images import parse_config
from swarmpy.pb import images_pb2 as api
from tests.client.fake_swarm import FakeSwarm


class FakeImages(FakeSwarm):
    """Has every layer already."""

    push_error = None

    @cached_property
    def pushed(self):
        return []

    async def PushImage(self, requests, context):
        self.called("PushImage")
        start = (await anext(aiter(requests))).start
        if self.push_error is not None:
            raise self.push_error
        config = parse_config(start.offer.config)
        image = api.PushedImage(
            id=f"i{len(self.pushed)}",
            namespace=start.namespace,
            name=start.name,
            content_id=config.content_id,
            platform=config.platform,
            built=start.built,
            node_ids=["n1"],
        )
        self.pushed.append(image)
        yield api.PushImageResponse(missing=api.MissingLayers())
        yield api.PushImageResponse(result=api.PushImageResult(image=image))

    async def ListPushedImages(self, request, context):
        self.called("ListPushedImages")
        return api.ListPushedImagesResponse(images=self.pushed)

    async def RemovePushedImage(self, request, context):
        self.called("RemovePushedImage")
        removed = [image for image in self.pushed if image.name == request.name]
        self.pushed[:] = [image for image in self.pushed if image not in removed]
        return api.RemovePushedImageResponse(images=removed)
