"""Lets a version's probation continue through a restart, a rotation, or a change of its settings.

A rotation is a new version of a config or secret that comes from a command, and not from the file.

If a version that a command has made fails its probation, the release before it is rolled back too,
unless that had run for long enough to show the flaw.
"""

from collections.abc import Sequence
from copy import deepcopy

from swarmpy.core.container.images import digests_for
from swarmpy.core.model.actions import JoinRelease, ProveRevision, SetVerdict
from swarmpy.core.model.file_versions import File, following_references, newest_of, version_number
from swarmpy.core.model.service import (
    is_job,
    is_restored,
    rules_of,
    runs_to_completion,
)
from swarmpy.core.model.task import ran_ms
from swarmpy.core.release.history import has_changed
from swarmpy.core.release.verdict import (
    has_failed_probation,
    is_open,
    is_same_version,
    revoked,
    start_of,
)
from swarmpy.core.status.crashes import has_crashed
from swarmpy.core.storage.model import writes_exclusive_data
from swarmpy.manager.deploy.history.service_revisions import current_revision
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_SUCCEEDED,
    Revision,
    Service,
    StackRevision,
    Verdict,
)
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def continue_probation(tx: Transaction, service: Service, now_ms: int) -> bool:
    """Keep the rollback target if `tx` changes a service, but not its version on probation.

    Returns whether it does. `service` must be an object that this transaction writes.
    """
    stored = tx.view.services.get(service.id)
    revision = current_revision(tx.view, stored)
    if revision is None or not is_open(revision.verdict, now_ms):
        return False
    changed = Revision(spec=service.spec, image_digests=digests_for(service))
    created = [row for table in (tx.configs, tx.secrets) for _, row in table.written()]
    if not is_same_release(tx.view, service, revision, changed, created):
        return False
    if not _can_be_rolled_back(tx.view, stored):
        return False
    service.proven_revision = stored.proven_revision
    service.proven_version = stored.proven_version
    _renumber(tx, service, stored.spec_version, service.spec_version)
    return True


def is_same_release(
    view: View, service: Service, a: Revision, b: Revision, created: Sequence[File] = ()
) -> bool:
    """Return whether only restarts and rotations lie between two revisions of a service.

    `created` are the configs and secrets that `view` does not have yet.
    """
    if not service.stack_id:
        return is_same_version(a, b)
    return is_same_version(*(_without_rotations(view, service, x, created) for x in (a, b)))


def _without_rotations(
    view: View, service: Service, revision: Revision, created: Sequence[File]
) -> Revision:
    """Return a copy that refers only to versions that the stack's file has defined."""
    copy = deepcopy(revision)
    for table, reference in following_references(copy.spec.task):
        versions = view.table(table).by("family", reference.name)
        if all(row.standalone or row.stack_id != service.stack_id for row in versions):
            reference.ClearField("id")
            continue
        used = next((row for row in (*versions, *created) if row.id == reference.id), None)
        if used is not None and used.is_rotated:
            earlier = (x for x in versions if version_number(x) < version_number(used))
            reference.id = (newest_of(x for x in earlier if not x.is_rotated) or used).id
    return copy


def _can_be_rolled_back(view: View, service: Service) -> bool:
    rules = rules_of(service.spec)
    if rules.is_docker or not rules.reverts_failures:
        return False
    if is_restored(service) or is_job(service) or runs_to_completion(service):
        return False
    if service.proven_version:
        return service.proven_version < service.spec_version
    revisions = releases_of(view, service.stack_id)
    return any(has_changed(row, service.spec.name, service.spec_version) for row in revisions)


def _renumber(tx: Transaction, service: Service, old: int, new: int) -> None:
    """Let the stack's revisions that have a version of a service refer to another number."""
    if old == new:
        return
    if service.released_version == old:
        service.released_version = new
    for row in _revisions_with(tx.view, service, old):
        with tx.stack_revisions.edit(row.id) as revision:
            revision.spec_versions[service.spec.name] = new


def _revisions_with(view: View, service: Service, version: int) -> list[StackRevision]:
    """A service that was created again counts its versions from 1."""
    rows = releases_of(view, service.stack_id)
    own = (row for row in rows if row.created_at_ms >= service.created_at_ms)
    return [row for row in own if row.spec_versions.get(service.spec.name) == version]


def restarted_revision(view: View, service: Service) -> Revision | None:
    """Return the unproven revision without a flaw that a service's current version restarts."""
    current = current_revision(view, service)
    if current is None:
        return None
    for row in sorted(view.revisions.by("service_id", service.id), key=lambda row: -row.number):
        verdict = row.verdict
        if verdict.spec_version <= service.proven_version:
            break
        if not is_same_release(view, service, row, current):
            break
        is_earlier = verdict.spec_version < service.spec_version
        if is_earlier and verdict.outcome == REVISION_OUTCOME_SUCCEEDED:
            return row
    return None


def good_revision_instead(view: View, service: Service) -> Revision | None:
    """Return the last revision that succeeded, if the service's previous spec has failed since."""
    current = current_revision(view, service)
    if current is None:
        return None

    def has_failed(row: Revision) -> bool:
        if row.verdict.outcome == REVISION_OUTCOME_FAILED:
            return True
        # A rotation continues the probation, so only the last revision of a release has its end.
        is_unproven = row.number > service.proven_revision
        is_failing = current.verdict.outcome == REVISION_OUTCOME_FAILED
        return is_unproven and is_failing and is_same_release(view, service, row, current)

    history = sorted(view.revisions.by("service_id", service.id), key=lambda row: -row.number)
    earlier = [row for row in history if row.number < current.number]
    previous = next((row for row in earlier if row.spec.task == service.previous_spec.task), None)
    if previous is None or not has_failed(previous):
        return None
    before = (row for row in earlier if row.number < previous.number and not has_failed(row))
    return next((row for row in before if row.verdict.outcome == REVISION_OUTCOME_SUCCEEDED), None)


def attribute_failure(
    view: View, service: Service, failed: Verdict
) -> ProveRevision | JoinRelease | SetVerdict | None:
    """Return what a version's failed probation means for the versions before it."""
    current = current_revision(view, service)
    if current is None:
        return None
    if earlier := restarted_revision(view, service):
        is_rotated = not is_same_version(earlier, current)
        is_cleared = is_rotated and not _may_have_flaw(view, earlier, current, failed)
        return ProveRevision(service.id, earlier) if is_cleared else None
    history = sorted(view.revisions.by("service_id", service.id), key=lambda row: -row.number)
    oldest = history[-1].verdict
    is_first_version_proven = service.proven_version == 1 and oldest.spec_version == 1
    if is_first_version_proven and has_failed_probation(oldest):
        return JoinRelease(service.id, 1, Revision())  # it has no version worth restoring
    released = _replaced_release(view, service, history)
    if released is None or start_of(current) >= released.verdict.probation_until_ms:
        return None
    if not _may_have_flaw(view, released, current, failed):
        return None
    return _fail_release(view, service, released, history, failed.message)


def join_unfinished_release(view: View, service: Service) -> JoinRelease | None:
    """Let a failed version count for the release that a command replaced before its verdict."""
    history = sorted(view.revisions.by("service_id", service.id), key=lambda row: -row.number)
    released = _replaced_release(view, service, history)
    if released is None or released.verdict.succeeded_at_ms:
        return None
    version = released.verdict.spec_version
    newest = releases_of(view, service.stack_id)[-1]
    if service.proven_version >= version or not has_changed(newest, service.spec.name, version):
        return None
    return JoinRelease(service.id, version, _proven_revision(service, history))


def _proven_revision(service: Service, history: Sequence[Revision]) -> Revision:
    return next((row for row in history if row.number == service.proven_revision), Revision())


def _fail_release(
    view: View, service: Service, released: Revision, history: Sequence[Revision], message: str
) -> JoinRelease | SetVerdict | None:
    """Include a replaced release in the rollback, or else only record that it has failed."""
    version = released.verdict.spec_version
    target = _target_before(view, service, version, history)
    if target is not None:
        return JoinRelease(service.id, version, target)
    if released.verdict.outcome == REVISION_OUTCOME_FAILED:
        return None  # `store_verdict` keeps that verdict, so the action would repeat
    # Only a person can go back that far, and `stack rollback` must then skip the release.
    return SetVerdict(service.id, revoked(released.verdict, message))


def _may_have_flaw(view: View, earlier: Revision, current: Revision, failed: Verdict) -> bool:
    """Return whether an earlier version may have the flaw that has failed the current one.

    If it gave the same 5xx responses, its own verdict has been revoked.
    """
    if has_failed_probation(earlier.verdict) or earlier.verdict.crashes:
        return True
    limit_ms = 2 * failed.crashed_after_ms
    tasks = view.tasks.by("service_id", earlier.service_id)
    own = [task for task in tasks if task.spec_version == earlier.verdict.spec_version]
    # Its tasks may have waited for a migration or an image.
    first_task_ms = min(filter(None, (task.status.started_at_ms for task in own)), default=0)
    if start_of(current) - max(start_of(earlier), first_task_ms) <= limit_ms:
        return True  # it was replaced before the flaw could show
    # The earlier verdict omits excused crashes, so look at the tasks themselves.
    return any(map(has_crashed, own)) and all(ran_ms(task) <= limit_ms for task in own)


def _replaced_release(view: View, service: Service, history: Sequence[Revision]) -> Revision | None:
    """Return the last version that a deployment started, if commands have replaced it since."""
    for row in history:
        version = row.verdict.spec_version
        if version == service.restored_version:
            return None
        if revisions := _revisions_with(view, service, version):
            can_roll_back = any(has_changed(one, service.spec.name, version) for one in revisions)
            return row if can_roll_back and version < service.spec_version else None
    return None


def _target_before(
    view: View, service: Service, version: int, history: Sequence[Revision]
) -> Revision | None:
    """Return the working revision before a version, which is empty for a new service."""
    if service.proven_version < version:
        return _proven_revision(service, history)
    has_data = any(map(writes_exclusive_data, view.tasks.by("service_id", service.id)))
    if has_data:
        return None  # that version's changes to the data are unknown
    if version == 1:
        return Revision()
    before = (row for row in history if row.verdict.spec_version < version)
    return next((row for row in before if row.verdict.outcome == REVISION_OUTCOME_SUCCEEDED), None)


def set_rollback_target(tx: Transaction, action: ProveRevision | JoinRelease) -> None:
    with tx.services.edit(action.service_id) as service:
        if isinstance(action, ProveRevision):
            target = action.revision
            old, new = service.spec_version, target.verdict.spec_version
        else:
            target = action.rollback_target
            old, new = action.released_version, service.spec_version
        _renumber(tx, service, old, new)
        service.proven_revision = target.number
        service.proven_version = target.verdict.spec_version
