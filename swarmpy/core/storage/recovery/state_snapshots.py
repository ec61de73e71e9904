"""Snapshots of the swarm's state and of its pushed images: their tags, and which one to restore.

The tags are a stored format. They extend those of core/storage/backups/snapshots.py.

    kind=state      the file STATE_FILE is what `swarmpy backup` writes, under the recovery key
    key=ID          identifies that key
    images=ID+ID    the pushed images that the state lists

    kind=image      the file IMAGE_FILE is an archive for `docker load`
    image=ID
    subject=TEXT    NAMESPACE/CONTENT_ID
"""

import hashlib
from collections.abc import Iterable, Sequence
from typing import Final

from swarmpy.core.model.events import format_utc_time
from swarmpy.core.orchestrator.cron import parse
from swarmpy.core.storage.backups.order import newest, position
from swarmpy.core.storage.backups.retention import kept_ids
from swarmpy.core.storage.backups.snapshots import FORMAT_TAG, SHORT_ID_LENGTH, Snapshot, owner_tags
from swarmpy.core.validation.errors import ErrorList
from swarmpy.errors import Ambiguous, NotFound, PermissionDenied
from swarmpy.pb.backups_pb2 import AddRepositoryRequest, BackupRetention, Repository

STATE_FILE: Final = "swarm.bak"
IMAGE_FILE: Final = "image.tar"
STATE_SELECTOR: Final = {**FORMAT_TAG, "kind": "state"}
IMAGE_SELECTOR: Final = {**FORMAT_TAG, "kind": "image"}
DEFAULT_SCHEDULE: Final = "@hourly"
NO_SCHEDULE: Final = "off"
KEEP: Final = BackupRetention(last=10, hourly=24, daily=14, weekly=8)


def validate_state_schedule(schedule: str) -> None:
    """Raise InvalidInput unless this is a schedule, NO_SCHEDULE or empty."""
    errors = ErrorList()
    if schedule not in {"", NO_SCHEDULE}:
        errors.check_parses("state_schedule", lambda: parse(schedule, ""))
    errors.raise_any()


def needs_recovery_key(known: Repository | None, request: AddRepositoryRequest) -> bool:
    if request.new_recovery_key:
        return True
    if known is not None and (known.recovery_key or not request.state_schedule):
        return False
    return request.state_schedule != NO_SCHEDULE


def set_state_backups(row: Repository, schedule: str, new_key: bytes) -> None:
    """Change a repository as `repository add` asks. Empty arguments keep what it has."""
    schedule = schedule or (DEFAULT_SCHEDULE if new_key and not row.recovery_key else "")
    row.recovery_key = new_key or row.recovery_key
    if schedule == NO_SCHEDULE:
        row.ClearField("state_policy")
        row.ClearField("state_backup")
        row.state_digest = b""
    elif schedule:
        row.state_policy.schedule = schedule


def key_id(recovery_key: bytes) -> str:
    return hashlib.sha256(b"swarmpy recovery key\0" + recovery_key).hexdigest()[:16]


def image_id(subject: str) -> str:
    return hashlib.sha256(subject.encode()).hexdigest()[:16]


def state_tags(swarm_id: str, repository: Repository, subjects: Iterable[str]) -> dict[str, str]:
    return {
        **STATE_SELECTOR,
        **owner_tags(swarm_id, repository),
        "key": key_id(repository.recovery_key),
        "images": "+".join(sorted(set(map(image_id, subjects)))),
    }


def image_tags(swarm_id: str, repository: Repository, subject: str) -> dict[str, str]:
    identity = {"image": image_id(subject), "subject": subject}
    return {**IMAGE_SELECTOR, **owner_tags(swarm_id, repository), **identity}


def expired_state_ids(snapshots: Sequence[Snapshot], subjects: Iterable[str]) -> list[str]:
    """Return the expired states, and the images that no other state nor `subjects` lists."""
    states = [item for item in snapshots if item.tags.get("kind") == "state"]
    kept = kept_ids(states, KEEP)
    lists = (item.tags.get("images", "") for item in states if item.id in kept)
    needed = {*(key for text in lists for key in text.split("+")), *map(image_id, subjects)}
    images = (item for item in snapshots if item.tags.get("kind") == "image")
    return [
        *(item.id for item in states if item.id not in kept),
        *(item.id for item in images if item.tags.get("image") not in needed),
    ]


def choose_state(
    states: Sequence[Snapshot], recovery_key: bytes, *, snapshot_id: str = "", not_after_ms: int = 0
) -> Snapshot:
    """Return the newest of a repository's states that the key opens. They are given oldest first.

    Raises:
        NotFound: none matches.
        PermissionDenied: all have other keys.
        Ambiguous: the id matches several.
    """
    if not states:
        raise NotFound(
            "the repository has no backup of a swarm's state",
            remedy="check the location; to restore only volumes, create a swarm, add the "
            "repository and use swarmpy volume restore",
        )
    own = [item for item in states if item.tags.get("key") == key_id(recovery_key)]
    if not own:
        raise PermissionDenied(
            "no backup of a swarm's state in the repository has this recovery key",
            remedy="use the key that swarmpy repository add printed for this repository",
        )
    found = [
        item
        for item in own
        if item.id.startswith(snapshot_id) and not 0 < not_after_ms < item.at_ms
    ]
    if not found:
        raise NotFound(
            "no backup of the swarm's state matches",
            remedy=f"the oldest is {_describe(own[0])}, and the newest {_describe(own[-1])}",
        )
    if snapshot_id and len(found) > 1:
        raise Ambiguous(f"several snapshots match {snapshot_id!r}", remedy="give more of the id")
    if not_after_ms:
        return newest(found, position, not_after_ms)
    return found[-1]  # the snapshots of volumes may have corrected the times in this order


def _describe(state: Snapshot) -> str:
    return f"{state.id[:SHORT_ID_LENGTH]} of {format_utc_time(state.at_ms)}"
