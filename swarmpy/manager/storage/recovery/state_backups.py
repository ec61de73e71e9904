"""Backs up the swarm's state and its pushed images to one repository.

A backup is due by the repository's schedule, and soon after a change that a restore would miss.
"""

import hashlib
from collections.abc import AsyncGenerator
from contextlib import suppress
from functools import partial
from typing import Final

import structlog

from swarmpy.core.container.pushed_images import subject_of
from swarmpy.core.model.volumes import is_bound
from swarmpy.core.storage.backups.schedule import (
    correct_times,
    due_at_ms,
    has_future_time,
    record_attempt,
)
from swarmpy.core.storage.backups.snapshots import owner_tags, sequence_tags
from swarmpy.core.storage.recovery.state_snapshots import (
    IMAGE_FILE,
    IMAGE_SELECTOR,
    STATE_FILE,
    image_tags,
    state_tags,
)
from swarmpy.errors import SwarmPyError, Unavailable
from swarmpy.manager.brokers.transfer import TransferBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.images.queries import as_source
from swarmpy.manager.storage.backups.listing import list_snapshots
from swarmpy.manager.storage.backups.locks import RepositoryLock
from swarmpy.manager.storage.recovery.image_stream import ImageUnavailable, image_archive
from swarmpy.pb.backups_pb2 import BackupProgress, Repository, VolumeSnapshot
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.security.backup_file import BackupKey, encode
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

CHECK_S: Final = 30.0
"""The interval between searches for changes, and so the least time between two backups."""
RECONNECT_S: Final = 10.0
"""How long a new leader lets the agents connect, which have the images."""
SPEC_TABLES: Final = (
    "services", "cron_jobs", "volumes", "networks", "routes", "load_balancers", "network_policies",
    "accounts", "roles", "role_bindings", "nodes",
)  # fmt: skip


class StateBackups:
    def __init__(
        self, ctx: ManagerContext, transfers: TransferBroker, row_id: str, lock: RepositoryLock
    ) -> None:
        self._ctx = ctx
        self._transfers = transfers
        self._id = row_id
        self._lock = lock

    async def run(self, *, is_new_leader: bool) -> None:
        ctx = self._ctx
        await ctx.clock.sleep(RECONNECT_S if is_new_leader else 0)
        while (row := ctx.store.view.repositories.find(self._id)) is not None:
            digest = state_digest(ctx.store.view, row)
            due_ms = due_at_ms(row.state_policy, row.state_backup)
            is_due = due_ms is not None and due_ms <= ctx.now_ms
            is_ahead = has_future_time(row.state_backup, ctx.now_ms)
            if digest != row.state_digest or is_due or is_ahead:
                with suppress(SwarmPyError):  # the outcome was not stored, so it is still due
                    await self._attempt(row, digest)
            await ctx.clock.sleep(CHECK_S)

    async def _attempt(self, row: Repository, digest: bytes) -> None:
        ctx, started_ms = self._ctx, self._ctx.now_ms
        outcomes: list[BackupProgress | SwarmPyError] = []
        try:
            async with self._lock.shared():
                image_errors = await self._save_images(row)
                outcomes += [await self._save_state(row), *image_errors[:1]]
        except SwarmPyError as error:
            log.warning("state_backup_failed", repository=row.name, error=error.message)
            outcomes.append(error)

        def decide(tx: Transaction) -> None:
            with tx.repositories.edit(self._id) as edited:
                status, edited.state_digest = edited.state_backup, digest
                failures = status.failures
                correct_times(status, ctx.now_ms)
                status.scheduled_since_ms = status.scheduled_since_ms or started_ms
                for outcome in outcomes:
                    status.failures = failures
                    record_attempt(status, outcome, started_ms, ctx.now_ms)

        await ctx.write(decide)

    async def _save_state(self, row: Repository) -> BackupProgress:
        ctx = self._ctx
        view, now_ms = await ctx.read(), ctx.now_ms
        state = b"".join(ctx.store.as_bytes())
        content = BackupContent(
            index=ctx.store.index, term=ctx.consensus.leadership.term, state=state
        )
        data = encode(content, view.cluster.id, now_ms, BackupKey(row.recovery_key), ctx.rng)
        tags = state_tags(view.cluster.id, row, map(subject_of, view.pushed_images))
        tags |= sequence_tags(content.index, view.cluster.raft_log)

        async def chunks() -> AsyncGenerator[bytes]:
            yield data

        engine = ctx.backup_engine()
        saved = await engine.backup_stream(row.access, STATE_FILE, chunks, tags, now_ms)
        snapshot = VolumeSnapshot(id=saved.snapshot_id, at_ms=now_ms, repository=row.name)
        return BackupProgress(
            snapshot=snapshot, data_bytes=saved.data_bytes, added_bytes=saved.added_bytes
        )

    async def _save_images(self, row: Repository) -> list[SwarmPyError]:
        """Save the images that the repository lacks. Return why the nodes could not send some."""
        view = self._ctx.store.view
        images = {subject_of(image): image for image in view.pushed_images}
        selector = {**IMAGE_SELECTOR, **owner_tags(view.cluster.id, row)}
        # Retention never lists an append-only repository, so this finds its unreadable snapshots.
        if images or row.append_only:
            for snapshot in (await list_snapshots(self._ctx, row, selector)).snapshots:
                images.pop(snapshot.tags.get("subject", ""), None)
        errors = [await self._save_image(row, image) for image in images.values()]
        return [error for error in errors if error is not None]

    async def _save_image(self, row: Repository, image: PushedImage) -> SwarmPyError | None:
        ctx, reason = self._ctx, "no node has it"
        tags = image_tags(ctx.store.view.cluster.id, row, subject_of(image))
        for node_id in as_source(ctx.store.view, image).node_ids:
            content = partial(image_archive, self._transfers, node_id, image)
            try:
                await ctx.backup_engine().backup_stream(
                    row.access, IMAGE_FILE, content, tags, ctx.now_ms
                )
            except ImageUnavailable as error:
                reason = error.message
            else:
                return None
        return Unavailable(
            f"the state was saved, but not the image {image.name} of {image.namespace}: {reason}",
            remedy="start a node that swarmpy image ls lists, or push or remove the image",
        )


def state_digest(view: View, repository: Repository) -> bytes:
    """Return a digest of what users have declared, and of where the data is. Tasks do not count."""
    digest = hashlib.sha256(repository.recovery_key + view.cluster.ca_certificate_pem)
    for table in SPEC_TABLES:
        for row in sorted(view.table(table), key=lambda row: row.id):
            if not getattr(row, "cron_job_id", ""):
                digest.update(row.id.encode() + row.spec.SerializeToString(deterministic=True))
    for row in sorted(view.repositories, key=lambda row: row.id):
        digest.update(row.access.SerializeToString(deterministic=True))
    for volume in sorted(filter(is_bound, view.volumes), key=lambda row: row.id):
        digest.update(f"{volume.id} {volume.node_ids[0]} {volume.identity}".encode())
    marks = [
        *((row.id, row.version) for row in (*view.secrets, *view.configs)),
        *((row.id, row.version) for row in view.registry_credentials),
        *((row.id, row.generation) for row in view.kubernetes_objects),
        *((row.id, int(bool(row.node_ids))) for row in view.volumes),
        *((row.id, int(bool(row.description.hostname))) for row in view.nodes),
        *((row.id, 0) for row in (*view.stacks, *view.pushed_images)),
        *((pin.revision_id, 0) for row in view.stacks for pin in row.revision_pins),
    ]
    digest.update(repr(sorted(marks)).encode())
    return digest.digest()
