"""Errors for log and snapshot files that cannot be loaded, each with a remedy.

All are `StorageCorrupt` and name the file. Recovery modifies nothing before it raises one, except
that it truncates a torn tail.
"""

from pathlib import Path
from typing import Final

from swarmpy.errors import StorageCorrupt

_REJOIN: Final = "remove this manager from the swarm and join it again"


def damaged(path: Path, offset: int) -> StorageCorrupt:
    return StorageCorrupt(f"the Raft log is damaged: {path} at byte {offset}", remedy=_REJOIN)


def altered(path: Path, offset: int) -> StorageCorrupt:
    """The checksum is valid but authentication fails, which a disk fault cannot cause."""
    return StorageCorrupt(
        f"{path} was altered at byte {offset}: it is not what this manager wrote there",
        remedy=f"find out who writes to its directory, then {_REJOIN}",
    )


def newer_version(path: Path, version: int) -> StorageCorrupt:
    return StorageCorrupt(
        f"{path} has format version {version}, which this version of SwarmPy cannot read",
        remedy="run the version of SwarmPy that wrote it, or a newer one",
        fields={"format": str(version)},
    )


def foreign(path: Path, cluster_id: str, expected: str) -> StorageCorrupt:
    return StorageCorrupt(
        f"{path} belongs to swarm {cluster_id}, but this manager belongs to {expected}",
        remedy="start it with the state directory it had in this swarm, or join it again",
    )


def renamed(path: Path, name: str) -> StorageCorrupt:
    return StorageCorrupt(
        f"{path} was written as {name}: files were swapped, copied or renamed",
        remedy=f"restore the original file names, or {_REJOIN}",
    )


def no_key(path: Path, key_id: int) -> StorageCorrupt:
    return StorageCorrupt(
        f"{path} was encrypted with data key {key_id}, which this manager does not have",
        remedy=f"restore the key file that belongs to this directory, or {_REJOIN}",
    )


def wrong_key(path: Path, key_id: int) -> StorageCorrupt:
    return StorageCorrupt(
        f"{path} was encrypted with a data key {key_id} that differs from this manager's",
        remedy=f"restore the key file that belongs to this directory, or {_REJOIN}",
    )


def missing_before(path: Path) -> StorageCorrupt:
    return StorageCorrupt(f"a file of the Raft log is missing before {path}", remedy=_REJOIN)


def missing_newest(directory: Path, number: int) -> StorageCorrupt:
    return StorageCorrupt(
        f"the newest files of the Raft log are missing: {directory} had file {number} "
        "when the snapshot was taken",
        remedy=_REJOIN,
    )


def resized(path: Path, size: int, expected: int) -> StorageCorrupt:
    return StorageCorrupt(
        f"{path} has {size} bytes but had {expected} when it was closed", remedy=_REJOIN
    )


def truncated(path: Path, expected: int) -> StorageCorrupt:
    return StorageCorrupt(
        f"the Raft log has lost its end: {path} had at least {expected} valid bytes", remedy=_REJOIN
    )


def ends_early(directory: Path, last_index: int, expected: int) -> StorageCorrupt:
    return StorageCorrupt(
        f"the Raft log in {directory} ends at entry {last_index}, but had entry {expected}",
        remedy=_REJOIN,
    )


def older_after_newer(path: Path) -> StorageCorrupt:
    return StorageCorrupt(
        f"{path} has format version 1 but follows a newer format: this manager did not write it",
        remedy=f"find out who writes to its directory, then {_REJOIN}",
    )


def out_of_order(path: Path, index: int, last_index: int) -> StorageCorrupt:
    return StorageCorrupt(
        f"the Raft log has entry {index} after {last_index} in {path}", remedy=_REJOIN
    )


def gap_before_log(first_index: int, directory: Path, detail: str) -> StorageCorrupt:
    return StorageCorrupt(
        f"the Raft log begins at entry {first_index}, and no complete snapshot in {directory} "
        f"covers the earlier entries{detail}",
        remedy=_REJOIN,
    )
