"""`swarmpy restore --repository`: rebuilds a swarm on a new host, or on a surviving worker.

The state and the pushed images are restored before the daemon starts. The volumes are marked in the
state, and the leader then has them restored (manager/storage/recovery/restores.py).
A surviving worker's current data, or a newer standby copy, takes the place of a volume's backup.
The other workers that still run stay in the swarm, and reconnect.
"""

from __future__ import annotations

import asyncio
import random
import socket
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import aclosing, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from swarmpy.agent.images.exchange import disk_errors
from swarmpy.agent.images.layers import LayerDirectory
from swarmpy.core.container.pushed_images import subject_of
from swarmpy.core.model.events import format_utc_time, lost_node_hint, node_display_name
from swarmpy.core.model.volumes import ANY_IDENTITY, data_kind, describe
from swarmpy.core.storage.backups.repositories import find_repository, shown_location
from swarmpy.core.storage.backups.snapshots import (
    FORMAT_TAG,
    SHORT_ID_LENGTH,
    Snapshot,
    volume_selector,
)
from swarmpy.core.storage.recovery.histories import History, ambiguous, histories, rivals
from swarmpy.core.storage.recovery.lost_hosts import (
    record_backup,
    recover,
    unrecorded_paths,
    unsaved_reason,
)
from swarmpy.core.storage.recovery.standby_copies import (
    StandbyCopy,
    bind_to_copy,
    describe_use,
    offer,
    reason_against,
)
from swarmpy.core.storage.recovery.state_snapshots import (
    IMAGE_FILE,
    IMAGE_SELECTOR,
    STATE_FILE,
    STATE_SELECTOR,
    choose_state,
    key_id,
)
from swarmpy.core.storage.recovery.surviving_data import (
    UNKNOWN_NODE,
    HostCopy,
    SurvivingVolume,
    has_one_copy,
    is_current,
    keep,
    may_set_aside,
    removed_workers,
)
from swarmpy.core.storage.recovery.volume_restore import (
    NoSnapshot,
    is_output,
    matching_snapshot,
)
from swarmpy.core.storage.restore_points.tags import point_selector, restore_points
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.daemon.bootstrap import PreparedNode
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.keys.key_choice import KeyOptions
from swarmpy.daemon.restore.disaster_recovery import (
    check_new_host,
    has_manager_role,
    open_state,
    prepare_restored,
)
from swarmpy.daemon.restore.survivor import Survivor
from swarmpy.daemon.settings import Settings
from swarmpy.daemon.storage import host_copies, standby_copies
from swarmpy.errors import InvalidInput, PermissionDenied, StorageCorrupt, SwarmPyError
from swarmpy.ids import IdSource
from swarmpy.interfaces.backups import BackupEngine
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.storage.users import redirect_mounts
from swarmpy.pb.backups_pb2 import Repository, RepositoryAccess, VolumeRestore
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.pb.objects_pb2 import Node, Stack, Volume
from swarmpy.pb.restore_points_pb2 import RestorePoint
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
        self._start_ms = 0
        self._earlier_sources: set[str] = set()
        """The ids of the volumes whose last backup is not in the repository of their policy."""
        self._listings: dict[str, list[Snapshot] | SwarmPyError] = {}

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
        self.repository, self._listings[row.name] = row, snapshots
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
            try:
                found_ms = (await self.volume_snapshot(volume)).at_ms
            except SwarmPyError:
                found_ms = 0
            is_in_time = not 0 < self.source.not_after_ms < row.backup.snapshot_at_ms
            if is_in_time and found_ms < row.backup.snapshot_at_ms:
                self._earlier_sources.add(row.id)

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
            if one.tags.get("owner") == repository.owner_id or one.at_ms <= self._start_ms
            if not 0 < self.source.not_after_ms < one.at_ms
        }
        points = restore_points(snapshots.values(), repository.name)
        if not points:
            raise NoSnapshot(f"repository {repository.name} has no complete set of its snapshots")
        return points[-1], [snapshots[member.snapshot.id] for member in points[-1].members]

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
        return await self.engine.snapshots(self.access, FORMAT_TAG)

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
                self._listings[name] = await self.engine.snapshots(access, FORMAT_TAG)
            except SwarmPyError as error:
                self._listings[name] = error
        if isinstance(listed := self._listings[name], SwarmPyError):
            raise listed
        return listed


class RepositoryRestore:
    """Implements `disaster_recovery.LostHosts`."""

    def __init__(self, saved: SavedSwarm) -> None:
        self._saved = saved
        self._copies: dict[str, tuple[StandbyCopy, Snapshot | None]] = {}
        """By volume id: each standby copy that is used, and the backup that it supersedes."""
        self._promoted: list[tuple[Volume, StandbyCopy]] = []
        self._kept: dict[str, tuple[HostCopy, Volume, Snapshot | None]] = {}
        """By volume id: the current data on a node that stays, its newest row, and its backup."""
        self._survivor_id = ""
        self.kept_workers: set[str] = set()
        self._outdated: list[Volume] = []
        self._unverified: set[str] = set()
        """The ids of the volumes whose copy on the surviving node is not known to be current."""
        self.awaited: dict[str, str] = {}
        """By volume id: which other host has its current data, and how that host joins."""
        self.results: list[str] = []
        self.warnings: list[str] = []
        self.volumes: list[Volume] = []
        """Those that wait for their data, as the restored state has them."""

    def prepare(self, settings: Settings, key_options: KeyOptions) -> PreparedNode:
        """Make this host the swarm's only node. After an error, the host is in no swarm."""
        check_new_host(settings, key_options)
        content = asyncio.run(self._saved.read_state())
        copies = standby_copies.find(settings, self._saved.view.volumes, self.warnings.append)
        asyncio.run(self.choose_copies(copies))
        return prepare_restored(settings, content, key_options, self)

    def prepare_on(self, survivor: Survivor) -> PreparedNode:
        """Make a surviving worker the swarm's only manager. Raises as `Survivor.take_over`."""
        content = asyncio.run(self._saved.read_state())
        view = self._saved.view
        survivor.require_member_of(view.cluster)
        asyncio.run(self.choose_surviving_data(survivor))
        lost = (row for row in view.volumes if row.id not in self._kept)
        copies = standby_copies.find(survivor.settings, lost, self.warnings.append)
        asyncio.run(self.choose_copies(copies))
        return survivor.take_over(content, self)

    async def choose_surviving_data(self, survivor: Survivor) -> None:
        """Decide which data on the surviving nodes is current, and which of them stay."""
        view, assigned = self._saved.view, survivor.assigned_volumes()
        self._survivor_id = survivor.node_id
        # A conversion may have changed the name in the engine since the state was saved.
        newest = [
            max(row, assigned.get(row.id, row), key=lambda one: one.version)
            for row in filter(has_one_copy, view.volumes)
        ]
        identities = await survivor.find_copies(newest)
        running = await survivor.running_peers(view.nodes)
        workers = {node.id for node in view.nodes if not has_manager_role(node)}
        # Only the managers are declared lost. A silent worker may be rebooting or cut off.
        peers = (workers | running) - {survivor.node_id}
        for row in newest:
            try:
                if row.id in identities:
                    copy = HostCopy(survivor.node_id, socket.gethostname(), identities[row.id])
                    await self._choose_own(row, copy)
                if owner_id(row) in peers and row.id not in self._kept:
                    await self._choose_peer(row, view.nodes.get(owner_id(row)))
            except SwarmPyError as error:
                self.warnings.append(
                    f"the surviving copy of {describe(row)} is not used, because its backups "
                    f"cannot be listed ({error.message}); to use it: swarmpy volume reattach"
                )
        await self._choose_workers(workers & running)
        self._await_removed_peers()

    async def _choose_own(self, newest: Volume, copy: HostCopy) -> None:
        self._unverified.add(newest.id)
        backup = await self._backup_of(newest)
        if self._is_wanted(copy, newest, backup):
            self._unverified.remove(newest.id)
            self._kept[newest.id] = copy, newest, backup
            self.results.append(f"kept this node's current data of {describe(newest)}")
        elif backup is not None:
            self._outdated.append(newest)

    async def _choose_peer(self, row: Volume, peer: Node) -> None:
        copy = HostCopy(peer.id, node_display_name(peer), row.identity or ANY_IDENTITY)
        backup = await self._backup_of(row)
        if self._is_wanted(copy, row, backup):
            self._kept[row.id] = copy, row, backup

    async def _choose_workers(self, running: set[str]) -> None:
        view, volumes = self._saved.view, []
        holders = {key: copy.node_id for key, (copy, _, _) in self._kept.items()}
        for row in filter(has_one_copy, view.volumes):
            backup = None
            with suppress(SwarmPyError):  # the restore of the volume reports it
                backup = await self._backup_of(row)
            volumes.append(SurvivingVolume(row, holders.get(row.id, ""), backup))
        removed = removed_workers(running, self._survivor_id, volumes)
        self.kept_workers = running - removed.keys()
        for node in sorted(map(view.nodes.get, running), key=node_display_name):
            name = node_display_name(node)
            if node.id in removed:
                self.warnings.append(
                    f"{name} is removed and stops its tasks, because its copy of "
                    f"{describe(removed[node.id])} has to be set aside; {_add_again(node)}"
                )
            else:
                self.results.append(f"kept {name} in the swarm, with its tasks and data")

    def _await_removed_peers(self) -> None:
        """No backup replaces the current data of a removed node, whose host can be added again."""
        members = {self._survivor_id, *self.kept_workers}
        for copy, row, _ in list(self._kept.values()):
            if copy.node_id in members:
                continue
            del self._kept[row.id]
            if not row.anonymous.optional:
                peer = self._saved.view.nodes.get(copy.node_id)
                self.awaited[row.id] = (
                    f"the current data of {describe(row)} is on {copy.hostname}; "
                    f"{_add_again(peer)}; {lost_node_hint(None, peer.id)}"
                )

    def _is_wanted(self, copy: HostCopy, newest: Volume, backup: Snapshot | None) -> bool:
        saved = self._saved
        if saved.source.not_after_ms and backup is not None:
            return False  # --at asks for the data of that time
        row = saved.view.volumes.get(newest.id)
        return is_current(copy, row, saved.state.at_ms, backup, newest)

    async def _backup_of(self, row: Volume) -> Snapshot | None:
        """Raises SwarmPyError if the volume's repository cannot be read."""
        volume = self._saved.recovered(self._saved.view.volumes.get(row.id))
        try:
            return await self._saved.volume_snapshot(volume) if volume.restore.id else None
        except NoSnapshot:
            return None

    async def choose_copies(self, copies: Iterable[StandbyCopy]) -> None:
        """Decide which of the host's standby copies to use, and offer the other newer ones."""
        saved, now_ms = self._saved, _now_ms()
        for copy in copies:
            row = saved.view.volumes.get(copy.volume_id)
            try:
                backup = await self._backup_of(row)
            except SwarmPyError as error:
                doubt = f"its backups cannot be listed ({error.message})"
                self.warnings.append(offer(copy, row, None, doubt, now_ms))
                continue
            if backup is not None and backup.at_ms >= copy.taken_at_ms and not is_output(backup):
                continue
            backup_ms = 0 if backup is None else backup.at_ms
            doubt = reason_against(
                copy,
                row,
                saved.view.cluster,
                backup_ms=backup_ms,
                has_time_limit=bool(saved.source.not_after_ms),
                may_be_foreign=saved.has_rivals and copy.node_id not in saved.view.nodes,
            )
            if row.id in self.awaited:
                doubt = "the volume's own host may return with newer data"
            if doubt:
                self.warnings.append(offer(copy, row, backup_ms, doubt, now_ms))
            else:
                self._copies[row.id] = copy, backup
                self.results.append(describe_use(copy, row, backup_ms, now_ms))

    def edit(self, tx: Transaction, view: View, node_id: str) -> None:
        """Mark the volumes for a restore, and make the new node the holder of the images."""
        self._reconnect(tx)
        for row in view.volumes:
            with tx.volumes.edit(row.id) as volume:
                if row.id in self._kept:
                    self._keep(tx, volume)
                else:
                    self._recover(volume, node_id)
        for image in view.pushed_images:
            with tx.pushed_images.edit(image.id) as edited:
                edited.node_ids[:], edited.pending_node_ids[:] = [node_id], []
        users = (*view.services, *view.cron_jobs)
        for name, reason in unrecorded_paths(view.volumes, users, {node_id, *self.kept_workers}):
            self.warnings.append(f"{name} is in no backup: {reason}")

    def doubtful_volumes(self, view: View) -> Iterable[Volume]:
        return map(view.volumes.get, self._kept) if self.kept_workers else ()

    def _keep(self, tx: Transaction, volume: Volume) -> None:
        copy, newest, backup = self._kept[volume.id]
        if backup is not None:
            record_backup(volume, backup, self._saved.restore_of(volume).repository)
        if data_kind(volume).is_host_path and copy.node_id == self._survivor_id:
            redirect_mounts(tx, Volume(host_path=volume.host_path), copy.node_id)
        volume.engine_name, volume.storage = newest.engine_name, newest.storage
        keep(volume, copy, self.kept_workers, _now_ms())

    def _recover(self, volume: Volume, node_id: str) -> None:
        recover(volume, self._saved.restore_of(volume))
        if volume.id in self._unverified and owner_id(volume) == node_id:
            volume.node_ids[:] = [UNKNOWN_NODE]
        is_lost = {node_id, *self.kept_workers}.isdisjoint(volume.node_ids)
        if volume.id in self.awaited:
            volume.ClearField("restore")
        elif volume.id in self._copies:
            copy, backup = self._copies[volume.id]
            bind_to_copy(volume, copy, backup, node_id, _now_ms())
            self._promoted.append((volume, copy))
        elif volume.restore.id or volume.missing:
            self.volumes.append(volume)
        elif is_lost and (reason := unsaved_reason(volume)):
            self.warnings.append(f"{describe(volume)} is in no backup: {reason}")

    def _reconnect(self, tx: Transaction) -> None:
        """Store how the repository that the state came from is reached now."""
        saved, row = self._saved, self._saved.repository
        with tx.repositories.edit(row.id) as edited:
            edited.access.CopyFrom(saved.access)
            edited.access.key_hint = row.access.key_hint
            # The recovery key must never reach a worker.
            if saved.access.password == RECOVERY_KEY.format(saved.key):
                edited.access.password = row.access.password

    def write_files(self, settings: Settings) -> None:
        asyncio.run(self._restore_images(LayerDirectory(settings.state_dir / "agent" / "images")))

    def outdated_copies(self) -> list[Volume]:
        """Return the volumes whose copy on this node has to make room for the backup."""
        kept = [row for copy, row, _ in self._kept.values() if copy.node_id == self._survivor_id]
        unused = (row for row in self._outdated if row.id not in self._copies)
        return [row for row in unused if may_set_aside(row, kept)]

    def arrange_data(self, settings: Settings, node_id: str) -> None:
        asyncio.run(host_copies.set_aside(settings, self.outdated_copies(), self._saved.report))
        standby_copies.promote(settings, node_id, self._promoted)

    async def _restore_images(self, directory: LayerDirectory) -> None:
        """An image that is absent or damaged only causes a warning."""
        for image in self._saved.images():
            name = f"image {image.name} of {image.namespace}"
            self._saved.report(f"restoring {name}")
            try:
                await self._saved.restore_image(directory, image)
            except (NoSnapshot, StorageCorrupt) as error:
                self.warnings.append(f"{name} was not restored: {error.message}; push it again")


@contextmanager
def temporary_engine() -> Iterator[BackupEngine]:
    """Yield an engine whose cache is outside the state directory, which must still be empty."""
    with tempfile.TemporaryDirectory(prefix="swarmpy-restic-") as cache:
        yield Restic(Path(cache), SystemClock())


def _add_again(node: Node) -> str:
    command = f"swarmpy machine add --replace {node_display_name(node)} root@{node.status.address}"
    return f"add that host again: {command}"


def _having(snapshots: Iterable[Snapshot], tags: Mapping[str, str]) -> list[Snapshot]:
    return [item for item in snapshots if tags.items() <= item.tags.items()]


def _now_ms() -> int:
    return int(SystemClock().now() * 1000)
