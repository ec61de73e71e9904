"""Backup and standby settings belong to the data: a rollback keeps them, and a deployment says what
it takes away.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from swarmpy.core.findings.catalogue.protection import LESS_PROTECTION, ROLLBACK_KEEPS_PROTECTION
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.standby import interval_s
from swarmpy.core.model.volumes import POLICY_FIELDS, VolumeLookup, copy_policy
from swarmpy.core.orchestrator.cron import parse
from swarmpy.core.storage.backups.retention import PERIODS, expired_ids
from swarmpy.core.storage.backups.snapshots import Snapshot, volume_snapshot
from swarmpy.pb.backups_pb2 import BackupPolicy
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_RETENTION_DELETE, StackSpec, VolumeSpec
from swarmpy.pb.standby_pb2 import FAILOVER_MODE_AUTO, StandbyPolicy

SCHEDULE_SAMPLES: Final = 200
"""That many hourly times cover a week, and so a schedule that leaves out weekends."""
type _Loss = tuple[str, object, str]
"""A setting, its new value, and the effect in words."""


def with_current_protection(
    revision: StackSpec, find: VolumeLookup
) -> tuple[StackSpec, list[Finding]]:
    """Return the spec that a rollback to a revision deploys, and a note for what it keeps."""
    spec, notes = StackSpec(), []
    spec.CopyFrom(revision)
    services = {service.name for service in spec.services}
    for volume in spec.volumes:
        stored = find(volume.name)
        if stored is None or stored.implicit:
            continue
        current, earlier_service = stored.spec, volume.backup.command.service
        for name in ("when_deleted", "when_scaled"):
            if (retention := getattr(current, name)) != VOLUME_RETENTION_DELETE:
                setattr(volume, name, retention)
        kept = [name for name in POLICY_FIELDS if _policy(volume, name) != _policy(current, name)]
        for field in POLICY_FIELDS:
            copy_policy(field, current, volume)
        if any(map(current.HasField, POLICY_FIELDS)):  # they need a single copy
            volume.scope, volume.per_node = current.scope, current.per_node
        if volume.backup.command.service not in {"", *services}:  # the rollback undoes a rename
            volume.backup.command.service = earlier_service
        if kept:
            lacking = [name for name in kept if not current.HasField(name)]
            notes.append(kept_by_rollback(volume.name, kept, lacking))
    return spec, notes


def kept_by_rollback(name: str, fields: Sequence[str], lacking: Sequence[str] = ()) -> Finding:
    text = f"; it now has no {' and no '.join(lacking)}" if lacking else ""
    return ROLLBACK_KEEPS_PROTECTION(name, settings=" and ".join(fields), lacking_text=text)


def _policy(spec: VolumeSpec, field: str) -> object:
    return next((value for one, value in spec.ListFields() if one.name == field), None)


class Expiry(NamedTuple):
    """What a new `keep` deletes, beyond what the previous one would."""

    deleted: Sequence[Snapshot]
    total: int


def keeps_less(old: VolumeSpec, new: VolumeSpec) -> bool:
    """Return whether the new settings may delete a snapshot that the old ones keep."""
    before, after = old.backup.keep, new.backup.keep
    return new.backup.HasField("keep") and (
        not old.backup.HasField("keep")
        or any(getattr(after, rule) < getattr(before, rule) for rule in ("last", *PERIODS))
    )


def expiry(
    volumes: Iterable[Volume], listing: Sequence[Snapshot], old: VolumeSpec, new: VolumeSpec
) -> Expiry:
    """`volumes` are the volume and those of its slots. `listing` is oldest first."""
    deleted = []
    total = 0
    for row in volumes:
        snapshots = [one for one in listing if volume_snapshot(one, "").volume_id == row.id]
        ids = set(expired_ids(snapshots, new.backup, row.rewinds))
        ids.difference_update(expired_ids(snapshots, old.backup, row.rewinds))
        deleted += [one for one in snapshots if one.id in ids]
        total += len(snapshots)
    return Expiry(sorted(deleted, key=lambda one: one.at_ms), total)


def reduced_protection(
    stored: Volume, new: VolumeSpec, expiring: Expiry | None, now_ms: int
) -> Finding | None:
    """Return the risk, if new settings delete data or no longer save it.

    `expiring` is None if the repository was not listed.
    """
    old, losses = stored.spec, list[_Loss]()
    if old.HasField("backup"):
        losses += _backup_losses(old.backup, new, now_ms)
    has_snapshots = expiring.deleted if expiring else stored.backup.snapshot_id
    if keeps_less(old, new) and (old.HasField("backup") or has_snapshots):
        rules = ",".join(f"{rule.name}={count}" for rule, count in new.backup.keep.ListFields())
        losses.append(("keep", rules, _deletion(expiring)))
    if old.HasField("standby"):
        losses += _standby_losses(old.standby, new)
    facts, text = {key: value for key, value, _ in losses}, "; ".join(one[2] for one in losses)
    return LESS_PROTECTION(new.name, **facts, losses_text=text) if losses else None


def _backup_losses(old: BackupPolicy, spec: VolumeSpec, now_ms: int) -> Iterator[_Loss]:
    new = spec.backup
    if not spec.HasField("backup"):
        yield "backup", "none", "it is no longer backed up, and its snapshots stay"
        return
    if new.HasField("command") and not old.HasField("command"):
        text = "its backups no longer have its files, but only the output of the command"
        yield "backup", "command", text
    if new.repository != old.repository:
        source = f"repository {old.repository}" if old.repository else "the default repository"
        text = f"its earlier snapshots stay in {source}, where a restore needs --repository"
        yield "repository", new.repository, text
    is_same = (new.schedule, new.time_zone) == (old.schedule, old.time_zone)
    if not is_same and _longest_gap_ms(new, now_ms) > _longest_gap_ms(old, now_ms):
        text = f"it is backed up less often, {new.schedule} instead of {old.schedule}"
        yield "schedule", new.schedule, text


def _longest_gap_ms(policy: BackupPolicy, now_ms: int) -> int:
    schedule, times = parse(policy.schedule, "", now_ms), [now_ms]
    while len(times) < SCHEDULE_SAMPLES and (next_ms := schedule.after(times[-1])):
        times.append(next_ms)
    return max((later - earlier for earlier, later in pairwise(times[1:])), default=now_ms)


def _deletion(expiring: Expiry | None) -> str:
    remedy = "to keep them, raise backup.keep again before then"
    if expiring is None:
        return f"after its next backup, the new keep deletes the snapshots beyond it; {remedy}"
    if not (deleted := expiring.deleted):
        return "it keeps fewer snapshots, but the new keep deletes none yet"
    times = dict.fromkeys(format_utc_time(one.at_ms) for one in (deleted[0], deleted[-1]))
    return (
        f"after its next backup, the new keep deletes at least {len(deleted)} of its "
        f"{expiring.total} snapshots, from {' to '.join(times)}; {remedy}"
    )


def _standby_losses(old: StandbyPolicy, spec: VolumeSpec) -> Iterator[_Loss]:
    new = spec.standby
    if not spec.HasField("standby"):
        yield "standby", "none", "its standby copy is deleted, and it can no longer fail over"
        return
    if old.failover == FAILOVER_MODE_AUTO != new.failover:
        yield "failover", "manual", "it no longer fails over automatically"
    if interval_s(new) > interval_s(old):
        text = f"a failover loses up to {interval_s(new):g} s of writes, not {interval_s(old):g} s"
        yield "interval_s", interval_s(new), text
