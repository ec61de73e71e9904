"""What the user is told about snapshots that restic cannot read.

Their tags are unreadable too, so each may be the newest backup of anything in the repository.
"""

from collections.abc import Callable, Collection
from typing import Final

from swarmpy.errors import StorageCorrupt

SHOWN_IDS: Final = 5


def describe_unreadable(ids: Collection[str], repository: str) -> str:
    """`ids` are the short ids of one or more snapshots."""
    shown = ", ".join(sorted(ids)[:SHOWN_IDS])
    more = f" and {len(ids) - SHOWN_IDS} more" if len(ids) > SHOWN_IDS else ""
    noun = "snapshot" if len(ids) == 1 else "snapshots"
    return f"{noun} {shown}{more} in repository {repository} cannot be read"


def repair_remedy(ids: Collection[str]) -> str:
    """No restic command removes such a snapshot. Moving its file deletes nothing."""
    files = " and ".join(f"snapshots/{one}*" for one in sorted(ids)[:SHOWN_IDS])
    return f"in the storage, replace {files} with an intact copy or move it out of the repository"


def report_unreadable(
    ids: Collection[str], location: str, on_unreadable: Callable[[str], None] | None
) -> None:
    """Implement that argument of `BackupEngine.snapshots`."""
    for snapshot_id in ids:
        if on_unreadable is None:
            raise StorageCorrupt(describe_unreadable(ids, location), remedy=repair_remedy(ids))
        on_unreadable(snapshot_id)


def newest_unknown(ids: Collection[str], repository: str, choice: str) -> StorageCorrupt:
    """Return the error for a restore that names no backup. `choice` says how to name one."""
    return StorageCorrupt(
        f"{describe_unreadable(ids, repository)}, so the newest backup is not known",
        remedy=f"{choice}; or {repair_remedy(ids)}",
    )
