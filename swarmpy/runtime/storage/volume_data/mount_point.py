"""Replaces the content of a mount point, which cannot be exchanged like another directory.

The new files are first copied to its disk. Only the renames that follow are not atomic. While the
directory for the old files exists, no task starts (core/storage/written_sources.py).
The functions block, and raise OSError.
"""

import os
import stat
import subprocess
from pathlib import Path

from swarmpy.runtime.storage.host_paths import REPLACED, UNFINISHED, remove, sync_directory
from swarmpy.runtime.storage.volume_data.syscalls import sync_file_system
from swarmpy.runtime.storage.volume_data.tree_reader import read_xattrs
from swarmpy.runtime.storage.volume_data.tree_writer import set_xattrs

LOST_AND_FOUND = "lost+found"
"""It belongs to the file system."""


def replace_content(destination: Path, tree: Path) -> None:
    """Give a mount point that no container uses the files and the metadata of `tree`."""
    new, old = destination / f"{UNFINISHED}content", destination / REPLACED
    remove(new)
    _copy(tree, new)
    remove(old)  # of an interrupted restore, whose data this one replaces too
    old.mkdir(mode=0o700)
    sync_directory(destination)
    for entry in list(destination.iterdir()):
        if entry not in {new, old} and entry.name != LOST_AND_FOUND:
            entry.rename(old / entry.name)
    for entry in list(new.iterdir()):
        if not os.path.lexists(destination / entry.name):
            entry.rename(destination / entry.name)
    status = tree.stat()
    os.chown(destination, status.st_uid, status.st_gid)
    set_xattrs(os.fsencode(destination), read_xattrs(os.fsencode(tree)))
    destination.chmod(stat.S_IMODE(status.st_mode))
    sync_directory(destination)
    old.rename(new / REPLACED)
    sync_directory(destination)
    remove(new)


def _copy(tree: Path, target: Path) -> None:
    copied = subprocess.run(["cp", "-a", tree, target], capture_output=True, check=False)
    if copied.returncode:
        remove(target)
        raise OSError(os.fsdecode(copied.stderr).partition("\n")[0])
    descriptor = os.open(target, os.O_DIRECTORY)
    try:
        sync_file_system(descriptor)
    finally:
        os.close(descriptor)
