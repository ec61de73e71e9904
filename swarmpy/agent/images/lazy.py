"""Creates a node's `NodeImages` on first use, so that swarms with a registry do not load it."""

import random
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING

from swarmpy.interfaces import Clock
from swarmpy.interfaces.images import ImageStore
from swarmpy.interfaces.transfer import Transfers, TransferStream
from swarmpy.pb.objects_pb2 import NodeDescription, Task

if TYPE_CHECKING:
    from swarmpy.agent.images.service import NodeImages

KINDS = ("image.push", "image.copy", "image.fetch", "image.sweep")


class PushedImages:
    """Registers the `image.*` transfers, and provides pushed images to tasks."""

    def __init__(
        self,
        node_id: str,
        directory: Path,
        engine: ImageStore,
        transfers: Transfers,
        clock: Clock,
        rng: random.Random,
    ) -> None:
        self._arguments = node_id, directory, engine, transfers, clock, rng
        for kind in KINDS:
            transfers.serve(kind, partial(self._serve, kind))

    async def _serve(self, kind: str, stream: TransferStream, subject: str) -> None:
        await self._images.handlers[kind](stream, subject)

    @cached_property
    def _images(self) -> NodeImages:
        from swarmpy.agent.images.service import NodeImages  # noqa: PLC0415

        return NodeImages(*self._arguments)

    async def provide(self, task: Task, node: NodeDescription | None) -> None:
        """See `NodeImages.provide`."""
        if task.pushed_images:
            await self._images.provide(task, None if node is None else node.platform)

    def progress(self, task_id: str) -> str:
        """See `NodeImages.progress`."""
        return self._images.progress(task_id) if "_images" in vars(self) else ""
