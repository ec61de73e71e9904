"""A staging copy in a pool, which replaces the live subvolume as a whole.

subvolume/data/   the copy; after the commit, the data that it replaced
manifest.1        as in volume_data/staging.py
ready.1           the id of the subvolume, written once the copy is verified and durable
"""

from pathlib import Path

from swarmpy.runtime.storage.btrfs import subvolumes
from swarmpy.runtime.storage.btrfs.pool import DATA
from swarmpy.runtime.storage.volume_data.directories import STAGING_SUBVOLUME
from swarmpy.runtime.storage.volume_data.staging import StagingCopy
from swarmpy.runtime.storage.volume_data.syscalls import exchange


def create_staging(directory: Path) -> None:
    directory.mkdir(mode=0o700, exist_ok=True)
    if not (directory / STAGING_SUBVOLUME).exists():
        subvolumes.create(directory / STAGING_SUBVOLUME)


class SubvolumeStagingCopy(StagingCopy):
    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self._subvolume = directory / STAGING_SUBVOLUME
        self._tree = self._subvolume / DATA

    def commit(self, destination: Path) -> None:
        """`destination` is the data directory of a live subvolume in the same pool."""
        exchange(self._subvolume, destination.parent)
        subvolumes.commit(self._directory)

    def _tree_id(self) -> int:
        return subvolumes.inspect(self._subvolume).id

    def _remove_tree(self) -> None:
        subvolumes.destroy(self._subvolume)
