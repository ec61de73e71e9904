"""Stack revision history: stores deployed specs and restores them for a rollback.

A release is a revision that was deployed, and gets an outcome. Any other revision is a record of
what a command or an automatic rollback has left. Only releases take part in rollbacks.

A revision does not copy file contents. It refers to the config and secret versions that hold them.
"""

import hashlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from copy import deepcopy
from typing import Any

from swarmpy.core.findings.catalogue.traffic import requests_cut
from swarmpy.core.findings.finding import sentence
from swarmpy.core.model.service import PROBATION_MS, phase
from swarmpy.errors import NotFound
from swarmpy.pb.objects_pb2 import (
    REVISION_KIND_DEPLOYMENT,
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_RECORDED,
    REVISION_OUTCOME_SUCCEEDED,
    REVISION_OUTCOME_SUPERSEDED,
    REVISION_OUTCOME_UNKNOWN,
    Config,
    CronJob,
    Secret,
    Service,
    StackRevision,
)
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec, ServiceSpec, StackSpec

REVISIONS_KEPT = 10
"""A stack keeps this many deployments, other releases and records. Each retains its files."""


def is_release(revision: StackRevision) -> bool:
    return revision.outcome != REVISION_OUTCOME_RECORDED


def releases_in(revisions: Iterable[StackRevision]) -> list[StackRevision]:
    return list(filter(is_release, revisions))


def release_number(revision: StackRevision) -> int:
    """Return the number of a release, or for a record that of the release before it."""
    return revision.number if is_release(revision) else revision.previous_release


def release_at(revisions: Sequence[StackRevision], number: int) -> StackRevision | None:
    """Return the release of the revision with this number, unless either has expired."""
    numbers = {release_number(row) for row in revisions if row.number == number}
    return next((row for row in revisions if row.number in numbers), None)


def new_stack_revision(
    spec: StackSpec, config_ids: Mapping[str, str], secret_ids: Mapping[str, str]
) -> StackRevision:
    """Return the revision for a spec. The mappings give the id of each file by name."""
    # Contents are never copied: protobuf would not free them when the fields are cleared.
    others: Any = {
        field.name: value
        for field, value in spec.ListFields()
        if field.name not in {"configs", "secrets"}
    }
    revision = StackRevision(spec=others)
    for files, kept, ids, stored_ids in (
        (spec.configs, revision.spec.configs, config_ids, revision.config_ids),
        (spec.secrets, revision.spec.secrets, secret_ids, revision.secret_ids),
    ):
        for file_spec in files:
            stored = kept.add()
            stored.name, stored.template = file_spec.name, file_spec.template
            if file_spec.labels:
                stored.labels.update(file_spec.labels)
            stored_ids.append(ids[file_spec.name])
    return revision


def restore_stack_spec(
    revision: StackRevision,
    config: Callable[[str], Config | None],
    secret: Callable[[str], Secret | None],
) -> StackSpec:
    """Return the spec as it was deployed. `config` and `secret` look up objects by id.

    Raises:
        NotFound: one of its files has since been removed.
    """
    spec = StackSpec()
    spec.CopyFrom(revision.spec)
    _restore_contents(spec.configs, revision.config_ids, config)
    _restore_contents(spec.secrets, revision.secret_ids, secret)
    return spec


def _restore_contents(
    files: Iterable[ConfigSpec | SecretSpec],
    ids: Iterable[str],
    find: Callable[[str], Config | Secret | None],
) -> None:
    for file_spec, file_id in zip(files, ids, strict=True):
        stored = find(file_id)
        if stored is None:
            raise NotFound(
                f"the version of {file_spec.name} that this revision used has been removed",
                remedy="deploy that revision's manifest instead",
            )
        file_spec.data = stored.spec.data
        file_spec.entries.update(stored.spec.entries)


def file_ids(revision: StackRevision, kind: str) -> dict[str, str]:
    """Return the ids of a revision's configs, or of its secrets, by name."""
    files = revision.spec.configs if kind == "config" else revision.spec.secrets
    ids = revision.config_ids if kind == "config" else revision.secret_ids
    return dict(zip([one.name for one in files], ids, strict=True))


def has_same_manifest(a: StackRevision, b: StackRevision) -> bool:
    """Return whether two revisions have the same spec, configs and secrets."""
    return (a.spec, a.config_ids, a.secret_ids) == (b.spec, b.config_ids, b.secret_ids)


def has_changed(revision: StackRevision, name: str, version: int) -> bool:
    """Return whether a deployment that asked for a rollback started this version of a service."""
    if revision.spec_versions.get(name) != version:
        return False
    return any(entry.name == name for entry in revision.rollback.services)


def rollback_target(revisions: Sequence[StackRevision]) -> StackRevision | None:
    """Return the newest good revision that differs from the current one and has not failed since.

    `revisions` are a stack's releases, the oldest first.
    """
    for index in reversed(range(len(revisions) - 1)):
        revision, later = revisions[index], revisions[index + 1 :]
        if not is_good(revision) or revision.rolled_back:
            continue
        # A rollback differs from its source if it has kept later values.
        is_source = revision.number == revisions[-1].source_release
        is_current = is_source or is_same_deployment(revision, revisions[-1])
        if not is_current and not _has_failed_since(revision, later):
            return revision
    return None


def _has_failed_since(revision: StackRevision, later: Sequence[StackRevision]) -> bool:
    """Return whether a revision was replaced on probation, and failed it when deployed again."""
    was_on_probation = later[0].created_at_ms < revision.created_at_ms + PROBATION_MS
    failed = (row for row in later if row.had_succeeded and row.outcome == REVISION_OUTCOME_FAILED)
    return was_on_probation and any(is_same_deployment(row, revision) for row in failed)


def mark_rolled_back(revisions: Sequence[StackRevision], number: int) -> None:
    """Mark what a rollback to `number` rejects. Undoing an earlier rollback rejects nothing."""
    target = next((row for row in revisions if row.number == number), None)
    if target and not (target.rolled_back or is_same_deployment(target, revisions[-1])):
        for row in revisions:
            row.rolled_back |= is_same_deployment(row, revisions[-1])


def describe_outcome(revision: StackRevision) -> str:
    mark = "undone by a user" if revision.rolled_back else ""
    summary = "" if is_good(revision) else revision.rollback.summary
    restores = (f"then {one.reason}" for one in revision.restores)
    cut = (sentence(requests_cut(*entry)) for entry in sorted(revision.cut_requests.items()))
    return "; ".join(filter(None, (mark, revision.outcome_message, summary, *cut, *restores)))


def as_shown(revision: StackRevision, revisions: Sequence[StackRevision]) -> StackRevision:
    """Return a revision with the outcome that people should see. No decision may use it.

    A restore marks the revisions that had succeeded as superseded, so that no rollback returns to
    them. They have succeeded all the same.
    """
    is_superseded = revision.outcome == REVISION_OUTCOME_SUPERSEDED and revision.had_succeeded
    restores = (row for row in revisions if row.number >= revision.number and row.has_restored_data)
    if not is_superseded or revision.outcome_message or not any(restores):
        return revision
    shown = deepcopy(revision)
    shown.outcome = REVISION_OUTCOME_SUCCEEDED
    return shown


def is_same_deployment(a: StackRevision, b: StackRevision) -> bool:
    is_same_file = has_same_manifest(_as_before_0_6(a), _as_before_0_6(b))
    return is_same_file and a.image_digests == b.image_digests


def _as_before_0_6(revision: StackRevision) -> StackRevision:
    """Return a copy without what the loader has added to every file since release 0.6."""
    copy = deepcopy(revision)
    copy.spec.ClearField("built_images")
    for spec in (*copy.spec.services, *(one.job for one in copy.spec.cron_jobs)):
        if not spec.replace_unhealthy.ByteSize():
            spec.ClearField("replace_unhealthy")
        spec.ClearField("container_dependencies")
        for dependency in spec.depends_on:
            dependency.optional = dependency.restart = False
    return copy


def expired(revisions: Sequence[StackRevision]) -> list[StackRevision]:
    """Return the revisions to delete: the old ones, except those that a rollback may need."""
    releases = releases_in(revisions)
    deployments = [row for row in releases if row.kind == REVISION_KIND_DEPLOYMENT]
    others = [row for row in releases if row.kind != REVISION_KIND_DEPLOYMENT]
    records = [row for row in revisions if not is_release(row)]
    recent = [row for group in (deployments, others, records) for row in group[-REVISIONS_KEPT:]]
    needed = [rollback_target(releases), next(filter(is_good, reversed(releases)), None)]
    kept = {row.number for row in (*recent, *needed) if row is not None}
    kept.update(number for row in recent for number in row.rollback.restored.values())
    return [row for row in revisions if row.number not in kept]


def is_good(revision: StackRevision) -> bool:
    """Older releases recorded no outcome; their revisions count unless known to have failed."""
    return revision.outcome in {REVISION_OUTCOME_SUCCEEDED, REVISION_OUTCOME_UNKNOWN}


def stack_fingerprint(
    services: Iterable[Service], cron_jobs: Iterable[CronJob], revision: int
) -> int:
    """Return a fingerprint that changes when the stack's services, cron jobs or revision change.

    The replica count of an autoscaled service does not affect it.
    """
    digest = hashlib.sha256(str(revision).encode())
    for service in sorted(services, key=lambda obj: obj.spec.name):
        spec = ServiceSpec()
        spec.CopyFrom(service.spec)
        if spec.HasField("autoscale"):
            spec.ClearField("replicated")
            if spec.HasField("stateful"):
                spec.stateful.ClearField("replicas")
        digest.update(spec.SerializeToString(deterministic=True) + b"s" * phase(service).is_stopped)
    for cron_job in sorted(cron_jobs, key=lambda obj: obj.spec.name):
        digest.update(
            cron_job.spec.SerializeToString(deterministic=True) + b"s" * phase(cron_job).is_stopped
        )
    return int.from_bytes(digest.digest()[:4]) or 1
