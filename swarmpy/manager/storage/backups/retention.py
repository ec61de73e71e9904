"""Removes the expired snapshots of one repository. Only the leader does this."""

# ruff: noqa: PLC0415

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final

import structlog

from swarmpy.core.container.pushed_images import subject_of
from swarmpy.core.model.clock_steps import is_in_future
from swarmpy.core.storage.backups.repositories import is_scheduled_to
from swarmpy.core.storage.backups.retention import expired_ids
from swarmpy.core.storage.backups.snapshots import FORMAT_TAG, Snapshot, owner_tags, volume_snapshot
from swarmpy.core.storage.recovery.state_snapshots import expired_state_ids
from swarmpy.errors import InUse, SwarmPyError
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.storage.backups.listing import list_snapshots
from swarmpy.manager.storage.backups.locks import RepositoryLock
from swarmpy.pb.backups_pb2 import Repository, RepositoryOutcome
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

log = structlog.get_logger()

PRUNE_INTERVAL_MS: Final = 24 * 3_600_000
"""A prune reads the whole index and keeps all backups waiting."""
LOCK_WAIT_S: Final = 24 * 3600.0
MIN_REST_S: Final = 2.0
REST_FACTOR: Final = 10
"""After a run, the next one waits this many times as long as the listing took."""


class Retention:
    """Runs after each backup attempt. A full repository needs it after a failed one too."""

    def __init__(self, ctx: ManagerContext, repository_id: str, lock: RepositoryLock) -> None:
        self._ctx = ctx
        self._id = repository_id
        self._lock = lock
        self._listing_s = 0.0
        self._seen_ends_ms = Counter[int]()

    async def run(self) -> None:
        ctx = self._ctx
        while True:
            await ctx.store.until(self._is_due, ("volumes", "repositories"))
            if row := ctx.store.view.repositories.find(self._id):
                self._seen_ends_ms = Counter(_backup_ends_ms(ctx.store.view, row))
            outcome, has_pruned = RepositoryOutcome(at_ms=ctx.now_ms), False
            try:
                has_pruned = await self._remove_expired()
            except SwarmPyError as error:
                log.warning("retention_failed", repository=self._id, error=error.message)
                outcome.error, outcome.remedy = error.message, error.remedy
            with suppress(SwarmPyError):
                await self._record(outcome, has_pruned=has_pruned)
            await ctx.clock.sleep(max(MIN_REST_S, REST_FACTOR * self._listing_s))

    def _is_due(self, view: View) -> bool:
        row = view.repositories.find(self._id)
        if row is None:
            return False
        if is_in_future(row.retention.at_ms, self._ctx.now_ms):
            return True
        ends_ms = _backup_ends_ms(view, row)
        if self._seen_ends_ms and Counter(filter(None, ends_ms)) - self._seen_ends_ms:
            return True  # a backup ended before the last run began, but was recorded after that
        # Without such backups, a run only clears the error of an earlier one.
        return max(ends_ms) > row.retention.at_ms if ends_ms else bool(row.retention.error)

    async def _remove_expired(self) -> bool:
        """Return whether the repository was also pruned."""
        ctx, engine = self._ctx, self._ctx.backup_engine()
        view = await ctx.read()
        row, started_at = view.repositories.get(self._id), ctx.clock.monotonic()
        if not _backup_ends_ms(view, row):
            return False
        listing = await list_snapshots(ctx, row, {**FORMAT_TAG, "swarm": view.cluster.id})
        self._listing_s = ctx.clock.monotonic() - started_at
        if listing.unreadable_ids:
            return False  # its restore point would look incomplete, and lose the other members
        listed = listing.snapshots
        await self._release_pins(row, listed)
        own_tags = owner_tags(view.cluster.id, row).items()
        # A snapshot from a clock that was ahead stays, and does not displace later ones.
        snapshots = [
            one
            for one in listed
            if own_tags <= one.tags.items() and not is_in_future(one.at_ms, ctx.now_ms)
        ]
        if not _expired(ctx.store.view, row, snapshots):
            return False
        try:
            async with self._lock.exclusive(LOCK_WAIT_S):
                view = await ctx.read()
                row = view.repositories.get(self._id)
                if row.append_only:
                    return False
                expired = _expired(view, row, snapshots)
                # A restore reads without a lock, and would fail if its data were repacked.
                is_read = any(volume.restore.repository == row.name for volume in view.volumes)
                prune = not is_read and abs(ctx.now_ms - row.pruned_at_ms) >= PRUNE_INTERVAL_MS
                with _suggesting_append_only():
                    await engine.forget(row.access, expired, prune=prune)
        except TimeoutError:
            raise InUse(
                "no snapshot was removed for a day, because backups were running all the time",
                remedy="make the schedules of its volumes less frequent",
            ) from None
        log.info("snapshots_removed", repository=row.name, count=len(expired), pruned=prune)
        return prune

    async def _release_pins(self, row: Repository, listed: Sequence[Snapshot]) -> None:
        """Let the next deployment delete the old revisions whose restore points are gone."""
        from swarmpy.core.storage.restore_points.retention import unneeded_pins

        ctx = self._ctx
        unneeded = list(unneeded_pins(ctx.store.view.stacks, row.name, listed, ctx.now_ms))

        def decide(tx: Transaction) -> None:
            for stack, pin in unneeded:
                current = tx.view.stacks.find(stack.id)
                if current is not None and pin in current.revision_pins:
                    with tx.stacks.edit(stack.id) as edited:
                        edited.revision_pins.remove(pin)

        if unneeded:
            await ctx.write(decide)

    async def _record(self, outcome: RepositoryOutcome, *, has_pruned: bool) -> None:
        def decide(tx: Transaction) -> None:
            with tx.repositories.edit(self._id) as row:
                row.retention.CopyFrom(outcome)
                if has_pruned:
                    row.pruned_at_ms = outcome.at_ms

        await self._ctx.write(decide)


@contextmanager
def _suggesting_append_only() -> Iterator[None]:
    """Each storage refuses a deletion with another error, so every error gets this remedy."""
    try:
        yield
    except SwarmPyError as error:
        hint = "if the storage forbids deletions, repeat swarmpy repository add with --append-only"
        error.remedy = "; ".join(filter(None, (error.remedy, hint)))
        raise


def _backup_ends_ms(view: View, repository: Repository) -> list[int]:
    """Return when the last attempt ended of each backup whose snapshots expire."""
    if repository.append_only:
        return []
    ends_ms = [volume.backup.finished_at_ms for volume in _volumes_with_retention(view, repository)]
    return [*ends_ms, *filter(None, [repository.state_backup.finished_at_ms])]


def _volumes_with_retention(view: View, repository: Repository) -> Iterator[Volume]:
    for volume in view.volumes.by("has_backup", "yes"):
        if is_scheduled_to(volume, repository) and volume.spec.backup.HasField("keep"):
            yield volume


def _expired(view: View, repository: Repository, snapshots: Sequence[Snapshot]) -> list[str]:
    """Return the ids to remove. Those of a volume that no longer exists or has no policy stay."""
    from swarmpy.core.storage.restore_points.retention import kept_member_ids

    by_volume = defaultdict[str, list[Snapshot]](list)
    for snapshot in snapshots:
        by_volume[volume_snapshot(snapshot, "").volume_id].append(snapshot)
    needed = {
        snapshot_id
        for volume in view.volumes
        for snapshot_id in (
            volume.backup.snapshot_id,
            volume.backup.before_shrinkage.snapshot_id,
            volume.restore.snapshot_id,
        )
    }
    needed.update(one.snapshot.id for stack in view.stacks for one in stack.restore.volumes)
    prefixes = tuple(needed - {""})
    kept = {snapshot.id for snapshot in snapshots if snapshot.id.startswith(prefixes)}
    expired: list[str] = []
    for volume in _volumes_with_retention(view, repository):
        own = by_volume[volume.id]
        is_postponed = volume.backup.finished_at_ms < volume.backup.keep_lowered_at_ms
        own_expired = [] if is_postponed else expired_ids(own, volume.spec.backup, volume.rewinds)
        kept |= {snapshot.id for snapshot in own}.difference(own_expired)
        expired += own_expired
    policies = {stack.name: stack.backup.policy for stack in view.stacks}
    kept |= kept_member_ids(snapshots, policies, kept)
    states = expired_state_ids(snapshots, map(subject_of, view.pushed_images))
    return states + [snapshot_id for snapshot_id in expired if snapshot_id not in kept]
