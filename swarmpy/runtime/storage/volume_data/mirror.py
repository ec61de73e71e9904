"""Updates a copy of a volume on the volume's own node, with reflinks where that is possible."""

import asyncio
import errno
import math
import os
import stat
from contextlib import closing
from pathlib import Path
from threading import Event
from typing import Final

from swarmpy.core.cluster.free_disk import RESERVE_BYTES, copy_reserve_bytes
from swarmpy.errors import StorageFull, Unavailable
from swarmpy.interfaces import Clock
from swarmpy.interfaces.volume_data import Pause
from swarmpy.runtime.disk_space import disk_space
from swarmpy.runtime.storage.volume_data.entry import Totals
from swarmpy.runtime.storage.volume_data.manifest import CHUNK, Changes, Cursor
from swarmpy.runtime.storage.volume_data.pipe import Aborted, run_blocking
from swarmpy.runtime.storage.volume_data.staging import StagingCopy, opened
from swarmpy.runtime.storage.volume_data.syscalls import (
    clone_range,
    may_have_reflinks,
    read_at,
    write_back,
)
from swarmpy.runtime.storage.volume_data.tree_reader import Found, walk
from swarmpy.runtime.storage.volume_data.tree_update import FileUpdate
from swarmpy.runtime.storage.volume_data.usage import allocated

MAX_LIVE_PASSES: Final = 6
SHORT_PASS_S: Final = 0.3
"""After a pass that took less, another one would not shorten the pause."""
CONVERGENCE: Final = 0.75
"""Passes are repeated while each takes at most this fraction of the one before."""
SPACE_CHECK_S: Final = 0.05
MIN_CLONE_BYTES: Final = 1 << 20
"""A clone waits for the disk, so a smaller file is copied faster."""
CLONE_RANGE_BYTES: Final = 32 << 20
"""A clone blocks the file's writers and cannot be cancelled, so it is made in parts."""


class Mirror:
    """One update. Methods raise OSError, and what `TreeUpdate` raises."""

    def __init__(
        self, name: str, source: Path, copy: StagingCopy, clock: Clock, totals: Totals
    ) -> None:
        """`totals.path` names the file that an error is about."""
        self._name = name
        self._source = source
        self._copy = copy
        self._clock = clock
        self._totals = totals
        self._space_checked_at = clock.monotonic()
        self._is_cancelled = Event()
        self._can_clone = False
        self._is_paused = False

    async def update(self, paused: Pause) -> None:
        before = await asyncio.to_thread(self._source.stat)
        await run_blocking(self._copy_ahead, self._is_cancelled.set)
        async with paused():
            self._is_paused = True
            await run_blocking(self._pass, self._is_cancelled.set)
        if not os.path.samestat(before, await asyncio.to_thread(self._source.stat)):
            raise Unavailable(f"the data of volume {self._name!r} was replaced during its copy")
        self._totals.path = b""
        await run_blocking(self._copy.flush)

    def _copy_ahead(self) -> None:
        self._require_room()
        with opened(self._source) as root:
            self._can_clone = may_have_reflinks(root)
        previous_s = math.inf
        for _ in range(MAX_LIVE_PASSES):
            started_at = self._clock.monotonic()
            self._pass()
            elapsed_s = self._clock.monotonic() - started_at
            if elapsed_s < SHORT_PASS_S or elapsed_s > previous_s * CONVERGENCE:
                return
            previous_s = elapsed_s

    def _pass(self) -> None:
        with (
            opened(self._source) as root,
            self._copy.updating(self._check) as (update, old),
            closing(walk(root, self._totals)) as tree,
        ):
            changes = Changes(root, Cursor(old.read), self._clock)
            for found in tree:
                self._check()
                if found.kind != stat.S_IFREG:
                    update.add(found.entry())
                elif changes.is_unchanged(found):
                    update.keep_file(found.path)
                else:
                    with update.changed_file(found.entry(), changes.stamp(found)) as file:
                        self._update_file(found, file, changes)

    def _update_file(self, found: Found, file: FileUpdate, changes: Changes) -> None:
        # The passes before the pause have just compared the copy's blocks with the source.
        trusts_manifest = self._is_paused
        if self._can_clone and found.status.st_size >= MIN_CLONE_BYTES:
            if self._clone(found, file):
                return
            trusts_manifest = False
        for chunk, data, is_known in changes.blocks(found):
            self._check()
            offset, length, _ = CHUNK.unpack(chunk)
            if is_known and (trusts_manifest or read_at(file.descriptor, length, offset) == data):
                file.keep(chunk)
            else:
                file.write(chunk, data)

    def _clone(self, found: Found, file: FileUpdate) -> bool:
        """Return whether the whole file was cloned. If not, a part of it may have been.

        The clone goes over the earlier one, because XFS skips the extents that are still shared.
        """
        source = found.open()
        size = found.status.st_size
        write_back(source, wait=True)  # the clone would do so while it blocks the writers
        os.ftruncate(file.descriptor, size)  # a partial block can only be cloned to the end
        try:
            for offset in range(0, size, CLONE_RANGE_BYTES):
                self._check()
                is_last = offset + CLONE_RANGE_BYTES >= size
                clone_range(source, file.descriptor, offset, 0 if is_last else CLONE_RANGE_BYTES)
        except OSError as error:
            if error.errno in {errno.EOPNOTSUPP, errno.EXDEV}:
                self._can_clone = False
            elif error.errno != errno.EINVAL:  # the file has shrunk, or has Btrfs's nodatacow
                raise
            return False
        file.end = os.fstat(file.descriptor).st_size
        return True

    def _require_room(self) -> None:
        """Refuse a copy that would nearly fill the disk, or use its reserve.

        A clone counts in full, because it takes that room as the source is overwritten.
        """
        tree = self._copy.tree
        present = allocated(tree, self._is_cancelled.is_set).size_bytes if tree.exists() else 0
        needed = max(0, allocated(self._source, self._is_cancelled.is_set).size_bytes - present)
        space = disk_space(str(tree.parent))
        reserve = copy_reserve_bytes(space.free_bytes, space.total_bytes)
        if space.free_bytes - needed < reserve:
            raise StorageFull(
                f"no room for a local copy of volume {self._name!r}: it needs {needed >> 20} MiB, "
                f"and {reserve >> 20} of the free {space.free_bytes >> 20} MiB must stay free"
            )

    def _check(self) -> None:
        """End the pass if its caller was cancelled, or if the disk is nearly full."""
        if self._is_cancelled.is_set():
            raise Aborted
        if (now := self._clock.monotonic()) >= self._space_checked_at + SPACE_CHECK_S:
            self._space_checked_at = now
            if disk_space(str(self._copy.tree)).free_bytes < RESERVE_BYTES:
                raise OSError(errno.ENOSPC, f"less than {RESERVE_BYTES >> 20} MiB are free")
