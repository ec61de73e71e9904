"""Reads a swarm from a repository, for a restore or a drill."""

import random
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import aclosing, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from swarmpy.agent.images.exchange import disk_errors
from swarmpy.agent.images.layers import LayerDirectory
from swarmpy.core.container.pushed_images import subject_of
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.storage.backups.order import corrected_times_ms, is_newer, newest, position
from swarmpy.core.storage.backups.repositories import find_repository, shown_location
from swarmpy.core.storage.backups.snapshots import (
    FORMAT_TAG,
    SHORT_ID_LENGTH,
    Snapshot,
    volume_selector,
)
from swarmpy.core.storage.backups.unreadable import describe_unreadable, newest_unknown
from swarmpy.core.storage.recovery.histories import History, ambiguous, histories, rivals
from swarmpy.core.storage.recovery.lost_hosts import (
    recover,
)
from swarmpy.core.storage.recovery.state_snapshots import (
    IMAGE_FILE,
    IMAGE_SELECTOR,
    STATE_FILE,
    STATE_SELECTOR,
    choose_state,
    key_id,
)
from swarmpy.core.storage.recovery.volume_restore import (
    NoSnapshot,
    matching_snapshot,
)
from swarmpy.core.storage.restore_points.tags import point_position, point_selector, restore_points
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.restore.disaster_recovery import (
    open_state,
)
from swarmpy.errors import InvalidInput, PermissionDenied, StorageCorrupt, SwarmPyError
from swarmpy.interfaces.backups import BackupEngine
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.pb.backups_pb2 import Repository, RepositoryAccess, VolumeRestore
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.pb.objects_pb2 import Stack, Volume
from swarmpy.pb.restore_points_pb2 import RestorePoint
from swarmpy.runtime.storage.restic.engine import Restic
from swarmpy.security.backup_file import EncryptedBackup
from swarmpy.security.operator_keys import RECOVERY_KEY
from swarmpy.store.ids import IdSource
from swarmpy.store.view import View


@dataclass(frozen=True, slots=True)
class RestoreSource:
    access: RepositoryAccess
    """Without a password, the recovery key opens the repository."""
    recovery_key: str
    snapshot_id: str = ""
    not_after_ms: int = 0


class SavedSwarm:
    """Reads a repository, and chooses what a restore or a drill returns. It writes nothing."""

    view: View
    """The chosen state. This and the next two are set by `read_state`."""
    state: Snapshot
    repository: Repository
    """The one that the state came from."""

    def __init__(
        self, source: RestoreSource, engine: BackupEngine, report: Callable[[str], None]
    ) -> None:
        """`report` receives a line for each step."""
        self.source = source
        self.engine = engine
        self.report = report
        self.key = RECOVERY_KEY.parse(source.recovery_key)
        self.access = RepositoryAccess(password=RECOVERY_KEY.format(self.key))
        self.access.MergeFrom(source.access)
        self.has_rivals = False
        """Whether --snapshot has chosen among histories that overlap."""
        self.unreadable: dict[str, list[str]] = {}
        """The short ids of the unreadable snapshots, by the location of each listed repository."""
        self._start_ms = 0
        self._earlier_sources: set[str] = set()
        """The ids of the volumes whose last backup is not in the repository of their policy."""
        self._listings: dict[str, list[Snapshot] | SwarmPyError] = {}
        self._times_ms: dict[str, int] = {}
        """The corrected times of the snapshots in those listings, by id."""

    async def read_state(self) -> BackupContent:
        """Raises Ambiguous if there are several histories, and no snapshot was named."""
        source, snapshots = self.source, await self._open()
        self.state = state = choose_state(
            _having(snapshots, STATE_SELECTOR),
            self.key,
            snapshot_id=source.snapshot_id,
            not_after_ms=source.not_after_ms,
        )
        found = self._histories(snapshots)
        chosen = next(one for one in found if one.owner_id == state.tags.get("owner", ""))
        self._start_ms = chosen.first_ms
        self._require_choice(rivals(found, chosen), chosen)
        content = await self._download_state()
        self.view = open_state(content).view
        row = next((row for row in self.view.repositories if row.owner_id == chosen.owner_id), None)
        if row is None:
            raise StorageCorrupt(
                f"the swarm's state does not list {shown_location(self.access.location)}",
                remedy="use an earlier one with --at",
            )
        self.repository = row
        self._add_listing(row.name, snapshots)
        if earlier := [one for one in found if one != chosen and one.last_ms <= chosen.first_ms]:
            previous = max(earlier, key=lambda one: one.last_ms)
            if await self._has_rivals_elsewhere(chosen):
                self._require_choice([previous], chosen)
            self.report(
                f"after a restore, or since the repository was added again, the swarm ran "
                f"{chosen}; if that was only a trial, the swarm before it ran {previous}"
            )
        for volume in self.view.volumes:
            await self._choose_repository(volume)
        return content

    async def _choose_repository(self, row: Volume) -> None:
        """The policy's repository is used only if it has a snapshot at least as new as the last."""
        volume, names = self.recovered(row), {one.name for one in self.view.repositories}
        if volume.restore.id and row.backup.repository in names - {volume.restore.repository}:
            is_in_time = not 0 < self.source.not_after_ms < row.backup.snapshot_at_ms
            if is_in_time and await self._is_last_backup_newer(volume):
                self._earlier_sources.add(row.id)

    async def _is_last_backup_newer(self, volume: Volume) -> bool:
        """Compare the backup that the state records with the one in the policy's repository."""
        status = volume.backup
        try:
            found = await self.volume_snapshot(volume)
        except SwarmPyError:
            return bool(status.snapshot_at_ms)
        with suppress(SwarmPyError):
            for recorded in await self._listing(status.repository):
                if recorded.id.startswith(status.snapshot_id):
                    return is_newer(recorded, found)
        return found.at_ms < status.snapshot_at_ms

    def corrected_time_ms(self, snapshot: Snapshot) -> int:
        """Return when a listed snapshot was made at the latest, even if its clock was ahead."""
        return self._times_ms[snapshot.id]

    def last_sequence(self) -> int:
        """Return the highest sequence that a listed snapshot has in the state's Raft log."""
        state = position(self.state)
        listed = map(position, self._listed())
        return max(
            one.sequence
            for one in listed
            if (one.swarm_id, one.raft_log.id) == (state.swarm_id, state.raft_log.id)
        )

    def recovered(self, row: Volume) -> Volume:
        """Return a volume of the state as a restore leaves it to the leader."""
        volume = Volume()
        volume.CopyFrom(row)
        recover(volume, self.restore_of(row))
        return volume

    def restore_of(self, row: Volume) -> VolumeRestore:
        by_name, policy = {one.name: one for one in self.view.repositories}, row.spec.backup
        default = next((one for one in by_name.values() if one.is_default), self.repository)
        is_scheduled = policy.schedule and row.id not in self._earlier_sources
        scheduled = by_name.get(policy.repository, default) if is_scheduled else None
        repository = scheduled or by_name.get(row.backup.repository) or self.repository
        return VolumeRestore(
            id=IdSource(random.SystemRandom()).new_id(),
            repository=repository.name,
            owner_id=repository.owner_id,
            history_start_ms=self._start_ms,
            namespace=Namespaces(self.view).of_object(row),
            source=row.spec.name,
            not_after_ms=self.source.not_after_ms,
            is_automatic=True,
        )

    async def volume_snapshot(self, volume: Volume) -> Snapshot:
        """Return the snapshot that the leader will choose for a `recovered` volume.

        Raises:
            NoSnapshot: there is none.
            SwarmPyError: its repository cannot be read.
        """
        listed = await self._listing(volume.restore.repository)
        own = _having(listed, volume_selector(volume.restore.source))
        return matching_snapshot(own, volume, self.view.cluster.id)

    async def newest_point(self, stack: Stack) -> tuple[RestorePoint, list[Snapshot]]:
        """Return a stack's newest restore point in the chosen history, and its members' snapshots.

        Raises:
            NoSnapshot: there is none.
            SwarmPyError: its repository cannot be read.
        """
        by_name = {row.name: row for row in self.view.repositories}
        names = (stack.backup_status.repository, stack.backup.policy.repository)
        repository = next((by_name[name] for name in names if name in by_name), self.repository)
        tags = {**point_selector(stack.name), "swarm": self.view.cluster.id}
        snapshots = {
            one.id: one
            for one in _having(await self._listing(repository.name), tags)
            if one.tags.get("owner") == repository.owner_id
            or self.corrected_time_ms(one) <= self._start_ms
            if not 0 < self.source.not_after_ms < one.at_ms
        }
        points = restore_points(snapshots.values(), repository.name)
        if not points:
            raise NoSnapshot(f"repository {repository.name} has no complete set of its snapshots")
        point = newest(points, point_position, self.source.not_after_ms)
        return point, [snapshots[member.snapshot.id] for member in point.members]

    async def image_snapshots(self, image: PushedImage) -> list[Snapshot]:
        """Return an image's snapshots, newest first. All have the same content."""
        tags = {**IMAGE_SELECTOR, "swarm": self.view.cluster.id, "subject": subject_of(image)}
        return _having(await self._listing(self.repository.name), tags)[::-1]

    def images(self) -> list[PushedImage]:
        return list({subject_of(image): image for image in self.view.pushed_images}.values())

    def access_to(self, name: str) -> RepositoryAccess:
        """Another repository than the given one is reached with the credentials in the state."""
        is_given = name == self.repository.name
        return self.access if is_given else find_repository(self.view.repositories, name).access

    async def restore_image(self, directory: LayerDirectory, image: PushedImage) -> Snapshot:
        """Download and verify an image. Raises NoSnapshot, or StorageCorrupt if it is damaged."""
        subject = subject_of(image)
        problem: SwarmPyError = NoSnapshot("it has no backup")
        for snapshot in await self.image_snapshots(image):
            with disk_errors():
                directory.begin(subject, b"", 0)
                path = directory.temporary(subject)
                try:
                    with path.open("wb") as file:
                        await self.read(self.access, snapshot, IMAGE_FILE, file.write)
                    directory.import_archive(subject, path)
                except (StorageCorrupt, InvalidInput) as error:
                    problem = StorageCorrupt(error.message)
                else:
                    return snapshot
                finally:
                    path.unlink()
        raise problem

    async def read(
        self,
        access: RepositoryAccess,
        snapshot: Snapshot,
        name: str,
        write: Callable[[bytes], object],
    ) -> None:
        async with aclosing(self.engine.dump(access, snapshot.id, name)) as chunks:
            async for data in chunks:
                write(data)

    async def _open(self) -> list[Snapshot]:
        try:
            self.access.restic_id = await self.engine.open(self.access)
        except PermissionDenied as error:
            if self.source.access.password:
                raise
            remedy = (
                "check the storage's credentials, and use the recovery key that swarmpy repository "
                "add printed for this repository; if it said so, add --password-file"
            )
            raise PermissionDenied(error.message, remedy=remedy) from error
        return await self._list(self.access)

    async def _list(self, access: RepositoryAccess) -> list[Snapshot]:
        ids: list[str] = []
        snapshots = await self.engine.snapshots(access, FORMAT_TAG, ids.append)
        if ids:
            location = shown_location(access.location)
            self.unreadable[location] = ids
            self.report(f"{describe_unreadable(ids, location)}, and may be newer than the others")
        return snapshots

    async def require_readable(self) -> None:
        """Raise StorageCorrupt if a restore may miss a newer backup, unless a state was named.

        It follows `read_state`, and lists the repositories of the volumes.
        """
        restores = (self.recovered(row).restore for row in self.view.volumes)
        for name in sorted({restore.repository for restore in restores if restore.id}):
            with suppress(SwarmPyError):  # the restore of its volumes reports it
                await self._listing(name)
        if self.unreadable and not self.source.snapshot_id:
            location, ids = min(self.unreadable.items())
            flag = f"--snapshot {self.state.id[:SHORT_ID_LENGTH]}"
            raise newest_unknown(ids, location, f"to restore the readable backups, add {flag}")

    async def _download_state(self) -> BackupContent:
        state, data = self.state, bytearray()
        name = f"snapshot {state.id[:SHORT_ID_LENGTH]}"
        self.report(f"reading the swarm's state of {format_utc_time(state.at_ms)} ({name})")
        try:
            await self.read(self.access, state, STATE_FILE, data.extend)
        except StorageCorrupt as error:
            raise StorageCorrupt(error.message, remedy="use an earlier state with --at") from error
        try:
            return EncryptedBackup(name, bytes(data)).open(self.source.recovery_key)
        except (InvalidInput, PermissionDenied) as error:
            remedy = error.remedy if "format" in error.fields else "use an earlier one with --at"
            raise StorageCorrupt(error.message, remedy=remedy) from error

    def _histories(self, snapshots: Sequence[Snapshot]) -> list[History]:
        own = _having(snapshots, {"swarm": self.state.tags["swarm"]})
        return histories(own, key_id(self.key), self.source.not_after_ms)

    def _require_choice(self, others: Sequence[History], chosen: History) -> None:
        if others and not self.source.snapshot_id:
            raise ambiguous([*others, chosen])
        self.has_rivals |= bool(others)

    async def _has_rivals_elsewhere(self, chosen: History) -> bool:
        """The original's only later snapshots may be in a repository that has no states."""
        for row in self.view.repositories:
            with suppress(SwarmPyError):  # the restore of its volumes reports it
                found = self._histories(await self._listing(row.name))
                if rivals(found, replace(chosen, owner_id=row.owner_id)):
                    return True
        return False

    async def _listing(self, name: str) -> list[Snapshot]:
        if name not in self._listings:
            access = self.access_to(name)
            try:
                await self.engine.open(access)  # it gives up much sooner than a listing
                self._add_listing(name, await self._list(access))
            except SwarmPyError as error:
                self._listings[name] = error
        if isinstance(listed := self._listings[name], SwarmPyError):
            raise listed
        return listed

    def _add_listing(self, name: str, snapshots: list[Snapshot]) -> None:
        self._listings[name] = snapshots
        self._times_ms = corrected_times_ms(self._listed())

    def _listed(self) -> list[Snapshot]:
        listings = (one for one in self._listings.values() if not isinstance(one, SwarmPyError))
        return [snapshot for listing in listings for snapshot in listing]


@contextmanager
def temporary_engine() -> Iterator[BackupEngine]:
    """Yield an engine whose cache is outside the state directory, which must still be empty."""
    with tempfile.TemporaryDirectory(prefix="swarmpy-restic-") as cache:
        yield Restic(Path(cache), SystemClock())


def _having(snapshots: Iterable[Snapshot], tags: Mapping[str, str]) -> list[Snapshot]:
    return [item for item in snapshots if tags.items() <= item.tags.items()]
