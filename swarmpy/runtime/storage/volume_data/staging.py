"""A staging copy on disk, and its atomic exchange with a volume's directory.

    tree/        the copy; after the commit, the data that it replaced
    manifest.1   what `tree` contains after a complete pass; the number is the format version
    ready.1      the inode number of `tree`, written once the copy is verified and durable
    keep.1       a link to the name, beside this directory, under which the replaced data is kept

The copy is committed if `tree` no longer has that inode number, so the commit is a single rename
and needs no further record. Methods block, and raise OSError.
"""

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import BinaryIO

from swarmpy.core.model.binds import stack_of
from swarmpy.core.storage.backups.files import SINGLE_FILE
from swarmpy.errors import WrongState
from swarmpy.runtime.storage import host_paths
from swarmpy.runtime.storage.volume_data import host_directory, manifest, sync
from swarmpy.runtime.storage.volume_data.archive_reader import read_archive
from swarmpy.runtime.storage.volume_data.entry import Totals
from swarmpy.runtime.storage.volume_data.mount_point import replace_content
from swarmpy.runtime.storage.volume_data.pipe import Pipe
from swarmpy.runtime.storage.volume_data.syscalls import exchange, sync_file_system
from swarmpy.runtime.storage.volume_data.tree_update import TreeUpdate
from swarmpy.runtime.storage.volume_data.tree_writer import TreeWriter, remove_entry


@contextmanager
def opened(directory: Path) -> Iterator[int]:
    """Open a directory or a regular file. No link is followed inside a stack's own directory."""
    with (
        host_paths.opened(directory) if stack_of(str(directory)) else nullcontext(directory) as path
    ):
        descriptor = os.open(path, os.O_RDONLY | (0 if path.is_file() else os.O_DIRECTORY))
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def remove_tree(path: Path) -> None:
    with opened(path.parent) as parent:
        remove_entry(parent, os.fsencode(path.name))


def sync_directory(directory: Path) -> None:
    with opened(directory) as descriptor:
        os.fsync(descriptor)


class StagingCopy:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._tree = directory / "tree"
        self._manifest = directory / f"manifest.{sync.VERSION}"
        self._ready = directory / "ready.1"
        self._keep = directory / "keep.1"
        self._has_received = False
        """This object has completed a pass, so the manifest is right even if it is not durable."""

    @property
    def tree(self) -> Path:
        return self._tree

    def is_ready(self) -> bool:
        return self._ready.exists()

    def is_committed(self) -> bool:
        if not self.is_ready():
            return False
        return not self._tree.exists() or self._tree_id() != int(self._ready.read_text())

    def unpack(self, pipe: Pipe, like: Path | None, totals: Totals) -> None:
        """Replace the copy with an archive. If that has no root entry, the root is as `like`."""
        self.reset()
        if like is not None:
            status = like.stat()
            os.chown(self._tree, status.st_uid, status.st_gid)
        self._tree.chmod(0o755 if like is None else like.stat().st_mode & 0o7777)
        with opened(self._tree) as root, TreeWriter(root) as writer:
            read_archive(pipe.read_some, writer, totals)
        self.finish()

    def reset(self) -> None:
        """Replace the copy with an empty directory."""
        self._begin()
        self._manifest.unlink(missing_ok=True)
        remove_tree(self._tree)
        self._tree.mkdir()

    def finish(self) -> None:
        """Make what was written since `reset` durable, and the copy ready."""
        with opened(self._tree) as root:
            sync_file_system(root)
        self._mark_ready()

    def update(self, pipe: Pipe, totals: Totals, on_progress: Callable[[], None]) -> None:
        """Receive one pass, and make it durable."""

        def on_scan() -> None:
            pipe.check()
            on_progress()

        with self.updating(on_scan) as (update, old):
            sync.Target(update, pipe, old, totals, on_progress).run()
        self.flush()

    def flush(self) -> None:
        """Make the copy durable and ready, after a complete pass."""
        with opened(self._tree) as root:
            sync_file_system(root)
        self._mark_ready()

    @contextmanager
    def updating(self, on_scan: Callable[[], None]) -> Iterator[tuple[TreeUpdate, BinaryIO]]:
        """Yield the update for one pass, and the current manifest for its source.

        After an interrupted pass, the manifest is rebuilt from the tree, with calls of `on_scan`.
        """
        old, new = self._directory / "manifest.old", self._directory / "manifest.new"
        has_manifest = self._has_received or (self.is_ready() and self._manifest.exists())
        self._has_received = False
        self._begin()
        self._tree.mkdir(mode=0o700, exist_ok=True)
        with opened(self._tree) as root:
            if has_manifest:
                self._manifest.replace(old)
            else:
                with old.open("wb") as file:
                    for data in manifest.scan(root):
                        on_scan()
                        file.write(data)
            with (
                old.open("rb") as for_source,
                old.open("rb") as known,
                new.open("wb") as file,
                TreeWriter(root) as writer,
            ):
                update = TreeUpdate(writer, manifest.Cursor(known.read), file)
                yield update, for_source
                update.finish()
            new.replace(self._manifest)
            old.unlink()
        self._has_received = True

    def commit(self, destination: Path) -> None:
        """Make a ready copy the directory `destination`."""
        try:
            if self._tree.is_file() and destination.is_file():
                self._exchange(destination)
            else:
                self._tree.rename(destination)  # succeeds if the destination is missing or empty
        except OSError as error:
            if error.errno not in {errno.ENOTEMPTY, errno.EEXIST}:
                raise
            self._exchange(destination)
        sync_directory(destination.parent)
        sync_directory(self._directory)

    def commit_to_host_path(self, destination: Path, suffix: str) -> None:
        """Like `commit`. Outside a stack's own directory, `clear` keeps the replaced files."""
        if host_directory.is_own_disk(str(destination)):
            replace_content(destination, self._tree)
            self._tree.rename(self._directory / "committed")
            return
        if not (stack_of(str(destination)) or self._keep.is_symlink()):
            self._keep.symlink_to(f"{destination.name[:40]}.before-{suffix}")
            sync_directory(self._directory)
        file = self._tree / SINGLE_FILE
        if file.is_file() and not file.is_symlink() and list(self._tree.iterdir()) == [file]:
            self._begin()
            file = file.rename(self._directory / SINGLE_FILE)
            self._tree.rmdir()
            file.rename(self._tree)
            self._mark_ready()
        with host_paths.opened(destination.parent) as parent:
            self.commit(parent / destination.name)

    def clear(self) -> None:
        """Remove the content. A partly removed copy is not ready."""
        if self._keep.is_symlink() and self.is_committed() and self._tree.exists():
            self._tree.rename(self._directory.with_name(self._keep.readlink().name))
        self._ready.unlink(missing_ok=True)
        sync_directory(self._directory)
        self._remove_tree()

    def _tree_id(self) -> int:
        return self._tree.stat().st_ino

    def _remove_tree(self) -> None:
        remove_tree(self._tree)

    def _exchange(self, destination: Path) -> None:
        try:
            exchange(self._tree, destination)
        except OSError as error:
            if error.errno not in {errno.EINVAL, errno.ENOSYS}:
                raise
            raise WrongState(
                f"the file system of {destination} cannot replace a directory atomically",
                remedy="empty the volume first, or use a new volume",
            ) from error

    def _begin(self) -> None:
        if self.is_committed():
            raise WrongState("the staging copy is already committed", remedy="discard it first")
        self._directory.chmod(0o700)
        if self.is_ready():
            self._ready.unlink()
            sync_directory(self._directory)

    def _mark_ready(self) -> None:
        temporary = self._directory / "ready.new"
        with temporary.open("w") as file:
            file.write(f"{self._tree_id()}\n")
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(self._ready)
        sync_directory(self._directory)
