"""`swarmpy restore --repository`: rebuilds a swarm on a new host, or on a surviving worker.

The state and the pushed images are restored before the daemon starts. The volumes are marked in the
state, and the leader then has them restored (manager/storage/recovery/restores.py).
A surviving worker's current data, or a newer standby copy, takes the place of a volume's backup.
The other workers that still run stay in the swarm, and reconnect.
"""

import asyncio
import socket
from collections.abc import Iterable
from contextlib import suppress

from swarmpy.agent.images.layers import LayerDirectory
from swarmpy.core.model.events import lost_node_hint, node_display_name
from swarmpy.core.model.volumes import ANY_IDENTITY, data_kind, describe
from swarmpy.core.storage.backups.snapshots import (
    Snapshot,
)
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
)
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.daemon.bootstrap import PreparedNode
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.keys.key_choice import KeyOptions
from swarmpy.daemon.restore.disaster_recovery import (
    check_new_host,
    has_manager_role,
    prepare_restored,
)
from swarmpy.daemon.restore.saved_swarm import SavedSwarm
from swarmpy.daemon.restore.survivor import Survivor
from swarmpy.daemon.settings import Settings
from swarmpy.daemon.storage import host_copies, standby_copies
from swarmpy.errors import StorageCorrupt, SwarmPyError
from swarmpy.manager.storage.users import redirect_mounts
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.security.operator_keys import RECOVERY_KEY
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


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
        asyncio.run(self._saved.require_readable())
        copies = standby_copies.find(settings, self._saved.view.volumes, self.warnings.append)
        asyncio.run(self.choose_copies(copies))
        return prepare_restored(settings, content, key_options, self)

    def prepare_on(self, survivor: Survivor) -> PreparedNode:
        """Make a surviving worker the swarm's only manager. Raises as `Survivor.take_over`."""
        content = asyncio.run(self._saved.read_state())
        view = self._saved.view
        survivor.require_member_of(view.cluster)
        asyncio.run(self._saved.require_readable())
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
        return is_current(copy, row, saved.state, backup, newest)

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
            backup_ms = 0 if backup is None else saved.corrected_time_ms(backup)
            if backup is not None and backup_ms >= copy.taken_at_ms and not is_output(backup):
                continue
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
        with tx.clusters.edit(view.cluster.id) as cluster:
            log = cluster.raft_log
            log.previous_sequence = max(log.previous_sequence, self._saved.last_sequence())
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
        has_survivors = self.kept_workers or self._survivor_id
        return map(view.volumes.get, self._kept) if has_survivors else ()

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


def _add_again(node: Node) -> str:
    command = f"swarmpy machine add --replace {node_display_name(node)} root@{node.status.address}"
    return f"add that host again: {command}"


def _now_ms() -> int:
    return int(SystemClock().now() * 1000)
