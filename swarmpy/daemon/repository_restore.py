"""`swarmpy restore --repository`: rebuilds a swarm whose hosts are all lost.

The state and the pushed images are restored before the daemon starts. The volumes are marked in the
state, and the leader then has them restored (manager/storage/recovery/restores.py).
"""

from __future__ import annotations

import asyncio
import random
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import aclosing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from swarmpy.agent.images.exchange import disk_errors
from swarmpy.agent.images.layers import LayerDirectory
from swarmpy.core.container.pushed_images import subject_of
from swarmpy.core.model.binds import bind_locations
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.references import task_spec
from swarmpy.core.model.volumes import has_separate_copies, is_bound
from swarmpy.core.storage.backups.repositories import shown_location
from swarmpy.core.storage.backups.snapshots import SHORT_ID_LENGTH, Snapshot
from swarmpy.core.storage.recovery.lost_hosts import recover
from swarmpy.core.storage.recovery.state_snapshots import (
    IMAGE_FILE,
    IMAGE_SELECTOR,
    STATE_FILE,
    STATE_SELECTOR,
    choose_state,
)
from swarmpy.daemon.bootstrap import PreparedNode
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.disaster_recovery import check_new_host, prepare_restored
from swarmpy.daemon.keys.key_choice import KeyOptions
from swarmpy.daemon.settings import Settings
from swarmpy.errors import InvalidInput, PermissionDenied, StorageCorrupt
from swarmpy.ids import IdSource
from swarmpy.interfaces.backups import BackupEngine
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.pb.backups_pb2 import Repository, RepositoryAccess, VolumeRestore
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.runtime.storage.restic.engine import Restic
from swarmpy.security.backup_file import EncryptedBackup
from swarmpy.security.operator_keys import RECOVERY_KEY
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


@dataclass(frozen=True, slots=True)
class RestoreSource:
    access: RepositoryAccess
    """Without a password, the recovery key opens the repository."""
    recovery_key: str
    snapshot_id: str = ""
    not_after_ms: int = 0


class RepositoryRestore:
    """Implements `disaster_recovery.LostHosts`."""

    def __init__(
        self, source: RestoreSource, engine: BackupEngine, report: Callable[[str], None]
    ) -> None:
        """`report` receives a line for each step."""
        self._source = source
        self._engine = engine
        self._report = report
        self._key = RECOVERY_KEY.parse(source.recovery_key)
        self._access = RepositoryAccess(password=RECOVERY_KEY.format(self._key))
        self._access.MergeFrom(source.access)
        self._state = Snapshot("", 0, {})
        self._images: list[PushedImage] = []
        self.warnings: list[str] = []
        self.volumes: list[Volume] = []
        """Those that wait for their data, as the restored state has them."""

    @property
    def swarm_id(self) -> str:
        return self._state.tags["swarm"]

    def prepare(self, settings: Settings, key_options: KeyOptions) -> PreparedNode:
        """Make this host the swarm's only node. After an error, the host is unchanged."""
        check_new_host(settings, key_options)
        content = asyncio.run(self.read_state())
        return prepare_restored(settings, content, key_options, self)

    async def read_state(self) -> BackupContent:
        source = self._source
        try:
            self._access.restic_id = await self._engine.open(self._access)
        except PermissionDenied as error:
            if source.access.password:
                raise
            remedy = (
                "check the storage's credentials, and use the recovery key that swarmpy repository "
                "add printed for this repository; if it said so, add --password-file"
            )
            raise PermissionDenied(error.message, remedy=remedy) from error
        states = await self._engine.snapshots(self._access, STATE_SELECTOR)
        self._state = state = choose_state(
            states, self._key, snapshot_id=source.snapshot_id, not_after_ms=source.not_after_ms
        )
        name = f"snapshot {state.id[:SHORT_ID_LENGTH]}"
        self._report(f"reading the swarm's state of {format_utc_time(state.at_ms)} ({name})")
        chunks = [data async for data in self._engine.dump(self._access, state.id, STATE_FILE)]
        try:
            return EncryptedBackup(name, b"".join(chunks)).open(source.recovery_key)
        except (InvalidInput, PermissionDenied) as error:
            remedy = error.remedy if "newer" in error.message else "use an earlier one with --at"
            raise StorageCorrupt(error.message, remedy=remedy) from error

    def edit(self, tx: Transaction, view: View, node_id: str) -> None:
        """Mark the volumes for a restore, and make the new node the holder of the images."""
        ids, namespaces = IdSource(random.SystemRandom()), Namespaces(view)
        used = self._reconnect(tx, view)
        by_name = {row.name: row for row in view.repositories}
        default = next((row for row in view.repositories if row.is_default), used)
        for row in view.volumes:
            policy = row.spec.backup
            scheduled = by_name.get(policy.repository, default) if policy.schedule else None
            repository = scheduled or by_name.get(row.backup.repository) or used
            restore = VolumeRestore(
                id=ids.new_id(),
                repository=repository.name,
                owner_id=repository.owner_id,
                namespace=namespaces.of_object(row),
                source=row.spec.name,
                not_after_ms=self._source.not_after_ms,
                is_automatic=True,
            )
            with tx.volumes.edit(row.id) as volume:
                recover(volume, restore)
                if volume.restore.id or volume.missing:
                    self.volumes.append(volume)
        self._images = list(view.pushed_images)
        for image in self._images:
            with tx.pushed_images.edit(image.id) as edited:
                edited.node_ids[:], edited.pending_node_ids[:] = [node_id], []
        self.warnings += _data_without_backup(view)

    def _reconnect(self, tx: Transaction, view: View) -> Repository:
        """Return the repository that the state came from, and store how it is reached now."""
        owner = self._state.tags.get("owner")
        row = next((row for row in view.repositories if row.owner_id == owner), None)
        if row is None:
            raise StorageCorrupt(
                f"the swarm's state does not list {shown_location(self._access.location)}",
                remedy="use an earlier one with --at",
            )
        with tx.repositories.edit(row.id) as edited:
            edited.access.CopyFrom(self._access)
            edited.access.key_hint = row.access.key_hint
            # The recovery key must never reach a worker.
            edited.access.password = self._source.access.password or row.access.password
            if RECOVERY_KEY.format(self._key) == edited.access.password:
                edited.access.password = row.access.password
        return row

    def write_files(self, settings: Settings) -> None:
        if self._images:
            asyncio.run(
                self.restore_images(LayerDirectory(settings.state_dir / "agent" / "images"))
            )

    async def restore_images(self, directory: LayerDirectory) -> None:
        """Download the images. One that is absent or damaged only causes a warning."""
        saved = await self._engine.snapshots(
            self._access, {**IMAGE_SELECTOR, "swarm": self.swarm_id}
        )
        for subject, image in {subject_of(image): image for image in self._images}.items():
            self._report(f"restoring image {image.name} of {image.namespace}")
            candidates = [item for item in saved if item.tags.get("subject") == subject]
            if problem := await self._restore_image(directory, image, candidates):
                self.warnings.append(
                    f"image {image.name} of {image.namespace} was not restored: {problem}; "
                    "push it again"
                )

    async def _restore_image(
        self, directory: LayerDirectory, image: PushedImage, snapshots: Sequence[Snapshot]
    ) -> str:
        subject, problem = subject_of(image), "it has no backup"
        for snapshot in reversed(snapshots):
            with disk_errors():
                directory.begin(subject, b"", 0)
                path = directory.temporary(subject)
                try:
                    await self._download(snapshot, path)
                    directory.import_archive(subject, path)
                except (StorageCorrupt, InvalidInput) as error:
                    problem = error.message
                else:
                    return ""
                finally:
                    path.unlink()
        return problem

    async def _download(self, snapshot: Snapshot, path: Path) -> None:
        with path.open("wb") as file:
            async with aclosing(self._engine.dump(self._access, snapshot.id, IMAGE_FILE)) as chunks:
                async for data in chunks:
                    file.write(data)


@contextmanager
def temporary_engine() -> Iterator[BackupEngine]:
    """Yield an engine whose cache is outside the state directory, which must still be empty."""
    with tempfile.TemporaryDirectory(prefix="swarmpy-restic-") as cache:
        yield Restic(Path(cache), SystemClock())


def _data_without_backup(view: View) -> Iterator[str]:
    separate = (row for row in view.volumes if has_separate_copies(row) and row.node_ids)
    if names := sorted(row.spec.name for row in separate if not row.removing):
        yield f"these volumes have one copy per node and start empty: {', '.join(names)}"
    for user in (*view.services, *view.cron_jobs):
        rows = filter(is_bound, view.volumes.by("workload", user.spec.name))
        recorded = {row.host_path.path for row in rows if row.HasField("host_path")}
        if paths := sorted(recorded.union(one.source for one in bind_locations(task_spec(user)))):
            yield (
                f"{user.spec.name} waits for {', '.join(paths)}, which is in no backup; put it on "
                "a node and deploy the stack again"
            )
