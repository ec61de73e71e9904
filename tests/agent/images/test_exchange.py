"""Receiving the layers of an image."""

import asyncio
import threading

from swarmpy.agent.images.exchange import receive_layers
from swarmpy.agent.images.layers import LayerDirectory
from swarmpy.pb.images_pb2 import ImageOffer
from tests.support.images import SampleImage


class Sink:
    async def send(self, data):
        pass


async def test_a_cancellation_while_a_layer_is_opened_leaves_no_file(tmp_path):
    opened, cancelled = threading.Event(), threading.Event()

    class SlowDirectory(LayerDirectory):
        def writer(self, *arguments):
            writer = super().writer(*arguments)
            opened.set()
            cancelled.wait()
            return writer

    image = SampleImage(b"content")
    offer = ImageOffer(config=image.config, layer_sizes=map(len, image.layers))
    receiving = asyncio.create_task(
        receive_layers(Sink(), SlowDirectory(tmp_path), f"a/{image.content_id}", offer)
    )
    assert await asyncio.to_thread(opened.wait, 30)
    receiving.cancel()
    cancelled.set()
    await asyncio.wait([receiving])
    assert receiving.cancelled()
    assert not list(tmp_path.rglob("*.tmp"))
