"""`swarmpy restore --drill`: restores a repository's data into scratch space, and deletes it again.

restic checks the hash of everything that it reads. Its cache is new for each drill, so all of that
comes from the repository. Items are restored one at a time, so the largest decides the room needed.
"""

import asyncio
import os
import signal
import tempfile
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final, Literal

from swarmpy.agent.images.layers import LayerDirectory
from swarmpy.core.cluster.free_disk import RESERVE_BYTES
from swarmpy.core.model.volumes import describe
from swarmpy.core.release.history import restore_stack_spec
from swarmpy.core.storage.backups.order import is_newer
from swarmpy.core.storage.backups.repositories import local_path
from swarmpy.core.storage.backups.snapshots import OUTPUT_FILE, ROOT_TAG, Snapshot
from swarmpy.core.storage.backups.unreadable import repair_remedy
from swarmpy.core.storage.recovery.lost_hosts import unrecorded_paths, unsaved_reason
from swarmpy.core.storage.recovery.volume_restore import NoSnapshot, is_output
from swarmpy.core.storage.restore_points.tags import revision_ids
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.restore.saved_swarm import RestoreSource, SavedSwarm
from swarmpy.errors import InvalidInput, PermissionDenied, StorageFull, SwarmPyError, WrongState
from swarmpy.pb.backups_pb2 import RepositoryAccess
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.objects_pb2 import Stack, Volume
from swarmpy.pb.restore_points_pb2 import RestorePoint
from swarmpy.runtime.disk_space import disk_space
from swarmpy.runtime.storage.restic.engine import Restic
from swarmpy.runtime.storage.volume_data.staging import remove_tree

STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)

type Verify = Callable[[Path], Awaitable[str]]
"""Restores one item into an empty directory, and returns a note or ""."""


@dataclass(slots=True)
class Finding:
    """What a restore would return of one item. The fields are those of the JSON output."""

    name: str
    result: Literal["verified", "not_saved", "missing", "failed"] = "verified"
    note: str = ""
    snapshot_id: str = ""
    at_ms: int = 0
    size_bytes: int = 0

    @property
    def is_failure(self) -> bool:
        return self.result in {"missing", "failed"}


def run_drill(
    source: RestoreSource, scratch: Path | None, report: Callable[[str], None]
) -> list[Finding]:
    """Run a drill with restic. A signal ends it with KeyboardInterrupt, after the clean-up."""
    parent = (scratch or Path(os.environ.get("TMPDIR") or "/var/tmp")).resolve()  # noqa: S108
    if (path := local_path(source.access.location)) and parent.is_relative_to(Path(path).resolve()):
        raise InvalidInput(f"{parent} is in the repository", remedy="use another --scratch")

    async def main() -> list[Finding]:
        task = asyncio.current_task()
        assert task is not None
        for number in STOP_SIGNALS:
            if signal.getsignal(number) != signal.SIG_IGN:
                asyncio.get_running_loop().add_signal_handler(number, task.cancel)
        with _directory_in(parent) as directory:
            saved = SavedSwarm(source, Restic(directory / "cache", SystemClock()), report)
            return await Drill(saved, directory).run()

    try:
        return asyncio.run(main())
    except asyncio.CancelledError:
        raise KeyboardInterrupt from None


class Drill:
    def __init__(self, saved: SavedSwarm, scratch: Path) -> None:
        self._saved = saved
        self._scratch = scratch
        self._findings: list[Finding] = []
        self._work: list[tuple[Finding, Verify]] = []
        self._needed_bytes = 0

    async def run(self) -> list[Finding]:
        """Raises StorageFull, and what a real restore raises if it cannot read the state."""
        saved = self._saved
        await saved.read_state()
        view = saved.view
        await self._measure(self._add("state"), saved.access, saved.state)
        for image in saved.images():
            await self._plan_image(image)
        for row in sorted(view.volumes, key=describe):
            await self._plan_volume(row)
        for stack in sorted(view.stacks, key=lambda row: row.name):
            if stack.HasField("backup"):
                await self._plan_point(stack)
        for name, reason in unrecorded_paths(view.volumes, (*view.services, *view.cron_jobs)):
            self._findings.append(Finding(name, "not_saved", reason))
        for location, ids in saved.unreadable.items():
            note = f"it cannot be read; {repair_remedy(ids)}"
            names = (f"snapshot {one} in {location}" for one in ids)
            self._findings += (Finding(name, "failed", note) for name in names)
        self._require_room()
        for finding, verify in self._work:
            saved.report(f"verifying {finding.name}")
            with _directory_in(self._scratch) as directory, self._recording(finding):
                finding.note = await verify(directory)
        return sorted(self._findings, key=lambda finding: finding.result == "not_saved")

    async def _plan_image(self, image: PushedImage) -> None:
        async def verify(directory: Path) -> str:
            await self._saved.restore_image(LayerDirectory(directory), image)
            return ""

        with self._recording(finding := self._add(f"image {image.name} of {image.namespace}")):
            if not (snapshots := await self._saved.image_snapshots(image)):
                raise NoSnapshot("it has no backup")
            await self._measure(finding, self._saved.access, snapshots[0])
            self._queue(finding, verify, 2 * finding.size_bytes)  # the archive, and its layers

    async def _plan_volume(self, row: Volume) -> None:
        volume = self._saved.recovered(row)
        has_data = bool(row.node_ids or row.candidate_node_ids or row.restore.id)
        is_promised = volume.spec.HasField("backup") and has_data
        if not volume.restore.id:
            if reason := unsaved_reason(volume):
                result: Literal["missing", "not_saved"] = "missing" if is_promised else "not_saved"
                self._findings.append(Finding(describe(volume), result, reason))
            return
        with self._recording(finding := self._add(describe(volume))):
            try:
                snapshot = await self._saved.volume_snapshot(volume)
            except NoSnapshot:
                if is_promised:
                    raise
                finding.result = "not_saved"
                finding.note = (
                    "it has no backup key; its tasks wait" if has_data else "it is unused"
                )
                return
            access = self._saved.access_to(volume.restore.repository)
            await self._measure(finding, access, snapshot)
            needed_bytes = 0 if is_output(snapshot) else finding.size_bytes
            self._queue(finding, partial(self._verify_volume, access, snapshot), needed_bytes)

    async def _plan_point(self, stack: Stack) -> None:
        """A stack that has had no restore point yet gets no finding; its volumes have their own."""
        saved = self._saved
        recorded_ms = stack.backup_status.snapshot_at_ms
        has_repository = bool(saved.view.repositories.by("name", stack.backup_status.repository))
        if saved.source.not_after_ms or not has_repository:
            recorded_ms = 0  # that point may have expired, or its repository was removed
        with self._recording(finding := self._add(f"restore point of {stack.name}")):
            try:
                point, snapshots = await saved.newest_point(stack)
            except NoSnapshot:
                if recorded_ms:
                    raise
                self._findings.remove(finding)
                return
            if point.at_ms < recorded_ms and not is_newer(snapshots[0], saved.state):
                raise NoSnapshot(f"{stack.backup_status.snapshot_id} has lost a snapshot")
            access = saved.access_to(point.repository)
            measured = {one.snapshot_id: one.size_bytes for one in self._findings}
            sizes = [
                measured[one.id]
                if one.id in measured
                else await saved.engine.size_bytes(access, one.id)
                for one in snapshots
            ]
            finding.snapshot_id = point.id
            finding.at_ms = point.at_ms
            finding.size_bytes = sum(sizes)
            self._queue(finding, partial(self._verify_point, point, snapshots), max(sizes))

    async def _verify_point(
        self, point: RestorePoint, snapshots: list[Snapshot], directory: Path
    ) -> str:
        """Verify the revision, and the members that have not been verified as volumes."""
        view = self._saved.view
        access = self._saved.access_to(point.repository)
        verified = {one.snapshot_id for one in self._findings if one.result == "verified"}
        remaining = [one for one in snapshots if one.id not in verified]
        for snapshot in remaining:
            with _directory_in(directory) as empty:
                await self._verify_volume(access, snapshot, empty)
        notes = []
        if remaining:
            notes.append("a restore of the swarm uses later snapshots, from different instants")
        revisions = list(map(view.stack_revisions.find, sorted(revision_ids(point))))
        if not all(revisions):
            notes.append(f"the state lacks its revision {point.revision}, so it has only the data")
        for revision in filter(None, revisions):
            restore_stack_spec(revision, view.configs.find, view.secrets.find)
        return "; ".join(notes)

    async def _verify_volume(
        self, access: RepositoryAccess, snapshot: Snapshot, directory: Path
    ) -> str:
        if is_output(snapshot):
            await self._saved.read(access, snapshot, OUTPUT_FILE, len)
            return "it has the output of the backup command, which you must load after a restore"
        # The directory keeps its owner, which only root could change.
        tags = {key: value for key, value in snapshot.tags.items() if key != ROOT_TAG}
        try:
            await self._saved.engine.restore(access, replace(snapshot, tags=tags), directory)
        except PermissionDenied, WrongState:
            if os.geteuid() == 0:
                raise
            await self._saved.read(access, snapshot, "", len)  # all files, as a tar stream
            return "it was only read, because this user cannot create all of its files"
        return ""

    def _add(self, name: str) -> Finding:
        self._findings.append(Finding(name))
        return self._findings[-1]

    def _queue(self, finding: Finding, verify: Verify, needed_bytes: int) -> None:
        self._work.append((finding, verify))
        self._needed_bytes = max(self._needed_bytes, needed_bytes)

    async def _measure(self, finding: Finding, access: RepositoryAccess, found: Snapshot) -> None:
        finding.snapshot_id, finding.at_ms = found.id, found.at_ms
        finding.size_bytes = await self._saved.engine.size_bytes(access, found.id)

    def _require_room(self) -> None:
        free_bytes = disk_space(str(self._scratch)).free_bytes
        if free_bytes < (needed_bytes := self._needed_bytes + RESERVE_BYTES):
            raise self._no_room(f"{needed_bytes >> 20} MiB are needed, {free_bytes >> 20} are free")

    def _no_room(self, detail: str) -> StorageFull:
        return StorageFull(
            f"no room for the drill in {self._scratch.parent}: {detail}",
            remedy="free space there, or use another --scratch",
        )

    @contextmanager
    def _recording(self, finding: Finding) -> Iterator[None]:
        """Record an item's failure, so that the other items are still verified."""
        try:
            yield
        except StorageFull as error:
            raise self._no_room(f"{finding.name} did not fit") from error
        except SwarmPyError as error:
            finding.result = "missing" if isinstance(error, NoSnapshot) else "failed"
            finding.note = error.message


@contextmanager
def _directory_in(parent: Path) -> Iterator[Path]:
    """Yield a directory that only this user can enter, and remove it whatever its files' modes."""
    try:
        directory = Path(tempfile.mkdtemp(prefix="swarmpy-drill-", dir=parent))
    except OSError as error:
        raise InvalidInput(
            f"cannot write to {parent}: {error.strerror}", remedy="use another --scratch"
        ) from error
    try:
        yield directory
    finally:
        for root, names, _ in os.walk(directory):
            for path in (Path(root, name) for name in names):
                if not path.is_symlink():
                    path.chmod(0o700)
        remove_tree(directory)
