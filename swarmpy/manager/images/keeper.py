"""Keeps two copies of every pushed image, tracks which nodes hold one, and removes old images."""

import asyncio
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from weakref import WeakValueDictionary

import structlog

from swarmpy.concurrency.steady_clock import SteadyClock
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.container.platforms import has_engine
from swarmpy.core.container.pushed_images import (
    GRACE_S,
    copy_candidates,
    missing_copies,
    subject_of,
)
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.node import is_drained, is_ready
from swarmpy.errors import SwarmPyError, TimedOut, Unavailable
from swarmpy.interfaces.transfer import MAX_FRAME_BYTES, TransferStream
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import wait_for_either
from swarmpy.manager.images.queries import as_source, expired_ids, stack_id_of
from swarmpy.pb.images_pb2 import ImageCopyReport, ImageSweep, ImageSweepReport, PushedImage
from swarmpy.pb.objects_pb2 import Node
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

INTERVAL_S = 300.0
RETRY_S = 15.0
"""The interval after a round in which a node failed."""
SETTLE_S = 0.5
"""Changes within this time are handled in one round."""
SWEEP_TIMEOUT_S = 10.0
SWEEPS_MAX = 32
COPY_ATTEMPTS = 3
"""The number of failed targets after which an image waits for the next round."""


async def next_frame(stream: TransferStream) -> bytes:
    """Return a node's answer. Raises its error, or Unavailable if there is no answer."""
    frame = await stream.receive()
    if frame is None:
        raise Unavailable("the image transfer ended before it was complete")
    return frame


class ImageKeeper:
    """Does nothing until the first image is pushed. Calls may run concurrently."""

    def __init__(self, ctx: ManagerContext, transfers: TransferBroker) -> None:
        self._ctx = ctx
        self._transfers = transfers
        self._locks = WeakValueDictionary[str, asyncio.Lock]()
        self._uploads = Counter[str]()
        self._steady_clock = SteadyClock(ctx.clock)

    async def run(self) -> None:
        """Reconcile after relevant changes and periodically, until cancelled."""
        store, clock = self._ctx.store, self._ctx.clock
        await store.until(lambda view: bool(view.cluster.pushed_images_format), ("clusters",))
        while True:
            await clock.sleep(SETTLE_S)
            seen = _inputs(store.view)
            try:
                is_complete = await self._reconcile()
            except SwarmPyError as error:
                log.warning("image_reconcile_failed", error=str(error))
                is_complete = False
            await wait_for_either(
                clock.sleep(INTERVAL_S if is_complete else RETRY_S), self._until_changed(seen)
            )

    async def _until_changed(self, seen: object) -> None:
        while _inputs(self._ctx.store.view) == seen:
            with self._ctx.store.watching(("pushed_images", "nodes", "stacks")) as watch:
                await watch.ready()
            await self._ctx.clock.sleep(SETTLE_S)

    async def _reconcile(self) -> bool:
        """Run one round, and return whether every node did its part."""
        ctx = self._ctx
        now_ms = int(self._steady_clock.expiry_time_s(GRACE_S) * 1000)
        await ctx.write(lambda tx: _remove_stale(tx, now_ms))
        await self._recover_lost()
        reports = await self.sweep(list(ctx.store.view.nodes))
        is_complete = not any(isinstance(report, SwarmPyError) for report in reports.values())
        for image_id in [image.id for image in ctx.store.view.pushed_images]:
            _, errors = await self.replicate(image_id)
            is_complete = is_complete and not errors
        return is_complete

    async def _recover_lost(self) -> None:
        """Have the nodes look in their engines for the images that no ready node holds.

        A host that was restored or has joined again has an empty state directory, but its engine
        may still have the images that it ran. The next sweep records the holder.
        """
        view = self._ctx.store.view
        nodes = [node.id for node in view.nodes if is_ready(node) and has_engine(node)]
        for image in [row for row in view.pushed_images if set(row.node_ids).isdisjoint(nodes)]:
            for node_id in nodes:
                with suppress(SwarmPyError):  # it does not have the image
                    await self._request_copy(
                        node_id, PushedImage(name=image.name), subject_of(image)
                    )
                    break

    async def _request_copy(self, node_id: str, source: PushedImage, subject: str) -> bytes:
        async with self._transfers.open(node_id, "image.copy", subject) as stream:
            await stream.send(source.SerializeToString())
            return await next_frame(stream)

    @contextmanager
    def uploading(self, subject: str) -> Iterator[None]:
        """Protect an image that has no row yet from sweeps."""
        self._uploads[subject] += 1
        try:
            yield
        finally:
            self._uploads -= Counter([subject])

    # --- copies

    async def replicate(self, image_id: str) -> tuple[int, list[str]]:
        """Make an image's missing copies. Return the bytes sent, and errors if any is left."""
        copied_bytes, errors = 0, dict[str, str]()
        async with self._locks.setdefault(image_id, asyncio.Lock()):
            while True:
                view = self._ctx.store.view
                image, nodes = view.pushed_images.find(image_id), [*filter(has_engine, view.nodes)]
                if image is None or not missing_copies(image, nodes):
                    return copied_bytes, []
                targets = [
                    node
                    for node in copy_candidates(image, nodes, view.pushed_images)
                    if not is_drained(node) and node.id not in (*image.node_ids, *errors)
                ]
                if not targets or len(errors) >= COPY_ATTEMPTS:
                    return copied_bytes, list(errors.values())
                try:
                    copied_bytes += await self._copy(image_id, targets[0].id)
                except SwarmPyError as error:
                    name = node_display_name(targets[0])
                    log.warning("image_not_copied", image=image.name, node=name, error=str(error))
                    errors[targets[0].id] = f"node {name}: {error.message}"

    async def _copy(self, image_id: str, node_id: str) -> int:
        def mark(tx: Transaction, pending: Sequence[str], holders: Sequence[str]) -> None:
            if tx.pushed_images.find(image_id) is not None:
                with tx.pushed_images.edit(image_id) as row:
                    row.pending_node_ids[:] = pending
                    row.node_ids[:] = list(dict.fromkeys([*row.node_ids, *holders]))

        await self._ctx.write(lambda tx: mark(tx, [node_id], []))
        view = self._ctx.store.view
        image = as_source(view, view.pushed_images.get(image_id))
        try:
            frame = await self._request_copy(node_id, image, subject_of(image))
        except SwarmPyError:
            await self._ctx.write(lambda tx: mark(tx, [], []))
            raise
        await self._ctx.write(lambda tx: mark(tx, [], [node_id]))
        return ImageCopyReport.FromString(frame).received_bytes

    # --- clean-up

    async def prune(
        self, nodes: Sequence[Node], *, dry_run: bool
    ) -> dict[str, ImageSweepReport | SwarmPyError]:
        """Remove unused images that were replaced, and sweep `nodes`.

        An image is removed from the swarm as a whole, so only if `nodes` include all its holders.
        """
        ctx, node_ids = self._ctx, {node.id for node in nodes}
        if not ctx.store.view.cluster.pushed_images_format:
            return {}

        def decide(tx: Transaction) -> dict[str, str]:
            expired = map(tx.view.pushed_images.get, expired_ids(tx.view, ctx.now_ms, pruning=True))
            removed = [image for image in expired if node_ids.issuperset(image.node_ids)]
            for image in removed:
                tx.pushed_images.delete(image.id)
            return {image.id: image.name for image in removed}

        names = {subject_of(image): image.name for image in ctx.store.view.pushed_images}
        async with self._locks.setdefault("sweep", asyncio.Lock()):
            removed = decide(Transaction(ctx.store.view)) if dry_run else await ctx.write(decide)
            reports = await self._sweep(nodes, removed, dry_run=dry_run)
        for report in reports.values():
            if isinstance(report, ImageSweepReport):
                report.removed[:] = [
                    f"{names[subject]} ({subject})" if subject in names else subject
                    for subject in report.removed
                ]
        return reports

    async def sweep(self, nodes: Sequence[Node]) -> dict[str, ImageSweepReport | SwarmPyError]:
        """Have the ready nodes remove images that have no row, and record what they hold."""
        async with self._locks.setdefault("sweep", asyncio.Lock()):
            return await self._sweep(nodes, (), dry_run=False)

    async def _sweep(
        self, nodes: Sequence[Node], without_ids: Collection[str], *, dry_run: bool
    ) -> dict[str, ImageSweepReport | SwarmPyError]:
        versions = {image.id: image.version for image in self._ctx.store.view.pushed_images}
        reports: dict[str, ImageSweepReport | SwarmPyError] = {}
        slots = asyncio.Semaphore(SWEEPS_MAX)

        async def sweep_node(node_id: str) -> None:
            try:
                async with slots, asyncio.timeout(SWEEP_TIMEOUT_S):
                    reports[node_id] = await self._sweep_node(node_id, without_ids, dry_run=dry_run)
            except TimeoutError:
                reports[node_id] = TimedOut("the node did not list its pushed images in time")
            except SwarmPyError as error:
                reports[node_id] = error

        async with TaskGroup() as group:
            for node in nodes:
                if is_ready(node) and has_engine(node):
                    group.create_task(sweep_node(node.id))
        held = {
            node_id: frozenset(report.held)
            for node_id, report in reports.items()
            if isinstance(report, ImageSweepReport)
        }
        if not dry_run:
            await self._ctx.write(lambda tx: _record_holders(tx, versions, held))
        return reports

    async def _sweep_node(
        self, node_id: str, without_ids: Collection[str], *, dry_run: bool
    ) -> ImageSweepReport:
        async with self._transfers.open(node_id, "image.sweep", "") as stream:
            images = (await self._ctx.read()).pushed_images
            keep = [subject_of(image) for image in images if image.id not in without_ids]
            request = ImageSweep(keep=[*keep, *self._uploads], dry_run=dry_run, complete=True)
            data = request.SerializeToString()
            for start in range(0, len(data), MAX_FRAME_BYTES):
                await stream.send(data[start : start + MAX_FRAME_BYTES])
            await stream.end()
            frames = []
            while (frame := await stream.receive()) is not None:
                frames.append(frame)
        report = ImageSweepReport.FromString(b"".join(frames))
        if not report.complete:
            raise Unavailable("the node's list of pushed images is incomplete")
        return report


def _inputs(view: View) -> object:
    """Return the state whose change starts a round."""
    images = {
        image.id: (stack_id_of(view, image.namespace), image.stack_id in view.stacks)
        for image in view.pushed_images
    }
    return images, {node.id: (is_ready(node), is_drained(node)) for node in view.nodes}


def _remove_stale(tx: Transaction, now_ms: int) -> None:
    """Remove expired images and those of removed namespaces; link the others to their stacks."""
    view = tx.view
    expired = set(expired_ids(view, now_ms, pruning=False))
    for image in view.pushed_images:
        if image.id in expired or (image.stack_id and image.stack_id not in view.stacks):
            tx.pushed_images.delete(image.id)
        elif not image.stack_id and (stack_id := stack_id_of(view, image.namespace)):
            with tx.pushed_images.edit(image.id) as row:
                row.stack_id = stack_id


def _record_holders(
    tx: Transaction, versions: Mapping[str, int], held: Mapping[str, Collection[str]]
) -> None:
    """Update `node_ids`. A row that changed during the sweep may know better, and is skipped."""
    for image in tx.view.pushed_images:
        if versions.get(image.id) != image.version or tx.is_full:
            continue
        subject = subject_of(image)
        node_ids = [
            node_id
            for node_id in dict.fromkeys([*image.node_ids, *sorted(held)])
            if node_id in tx.view.nodes and (node_id not in held or subject in held[node_id])
        ]
        if node_ids != image.node_ids:
            with tx.pushed_images.edit(image.id) as row:
                row.node_ids[:] = node_ids
