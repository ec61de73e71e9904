"""Records the releases of stacks, and finds the spec of a revision for a rollback."""

from collections.abc import Mapping, Sequence
from copy import deepcopy

from swarmpy.core.container.images import common_digests, images_of, stack_tasks
from swarmpy.core.model.actions import SetRevisionOutcome
from swarmpy.core.model.file_versions import following_references, version_number
from swarmpy.core.model.references import file_references
from swarmpy.core.model.service import is_job, phase, runs_to_completion
from swarmpy.core.model.task import is_serving
from swarmpy.core.release.composition import Composition, as_revision
from swarmpy.core.release.history import (
    has_changed,
    has_same_manifest,
    is_good,
    is_release,
    mark_rolled_back,
    new_stack_revision,
    release_at,
    release_number,
    restore_stack_spec,
    stack_fingerprint,
)
from swarmpy.core.release.outcome import (
    StackState,
    Verdicts,
    final_outcome,
    infer_outcome,
    is_open,
    set_outcome,
)
from swarmpy.core.release.probation import is_between_crashes
from swarmpy.core.release.rollback.target import has_rolled_back
from swarmpy.core.release.values import values_in_use
from swarmpy.core.release.verdict import SUCCEEDED, Convergence
from swarmpy.core.stack.deployment_events import stack_deployed
from swarmpy.core.stack.origin import running_revision, without_credentials
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.storage.volumes import conversion
from swarmpy.errors import NotFound
from swarmpy.manager.auth.admission import ACTOR, CALLER
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.history.records import objects_of
from swarmpy.manager.deploy.history.service_revisions import verdict_of
from swarmpy.manager.deploy.history.stored import add_revision, releases_of, revisions_of
from swarmpy.manager.deploy.rollback.exclusions import exclusions
from swarmpy.manager.queries.stack_variables import stored_values
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.pb.objects_pb2 import (
    REVISION_KIND_DEPLOYMENT,
    REVISION_KIND_ROLLBACK,
    REVISION_KIND_VARIABLES,
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    REVISION_OUTCOME_SUPERSEDED,
    REVISION_OUTCOME_UNKNOWN,
    DeploymentOrigin,
    KubernetesAuthor,
    RevisionKind,
    Service,
    Stack,
    StackInputs,
    StackRevision,
    StoredValues,
    Volume,
)
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.standby_pb2 import StandbyPolicy
from swarmpy.pb.types_pb2 import FAILURE_ACTION_CONTINUE
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def history(view: View, stack_id: str) -> list[StackRevision]:
    """Return copies of `releases_of`, with the failures that older managers did not record."""
    services = [
        (service, view.revisions.by("service_id", service.id))
        for service in view.services.by("stack_id", stack_id)
    ]
    copies = []
    for row in releases_of(view, stack_id):
        copy = StackRevision()
        copy.CopyFrom(row)
        copy.ClearField("removed")
        if row.outcome == REVISION_OUTCOME_UNKNOWN:
            verdict = infer_outcome(row, services)
            copy.outcome, copy.outcome_message = verdict.outcome, verdict.message
        copies.append(copy)
    return copies


def state_of(view: View, stack_id: str) -> StackState:
    """Return what the outcome of a stack's newest revision depends on."""
    services = view.services.by("stack_id", stack_id)
    tasks = {service.id: view.tasks.by("service_id", service.id) for service in services}
    by_name = {service.spec.name: service for service in services}
    volumes = view.volumes.by("stack_id", stack_id)
    return StackState(by_name, tasks, view.nodes.by_id(), verdicts_of(view, stack_id), volumes)


def verdicts_of(view: View, stack_id: str) -> Verdicts:
    return {
        (service.spec.name, row.verdict.spec_version): row
        for service in view.services.by("stack_id", stack_id)
        for row in sorted(view.revisions.by("service_id", service.id), key=lambda row: row.number)
    }


def record(
    ctx: ManagerContext,
    tx: Transaction,
    stack: Stack,
    spec: StackSpec,
    planned: StackPlan,
    request: DeployStackRequest,
) -> int:
    """Add a revision for the deployment that `tx` holds, unless it repeats the previous one.

    A repetition of a success gets a revision too if it has to wait for tasks, because it can fail.
    Returns its number. The previous revision gets its final outcome, and old revisions are deleted.
    """
    services = _deployed(tx, stack.id, spec, planned)
    revision = _describe(tx, stack, spec, planned, services)
    _set_stored_values(ctx, tx.view, revision, spec, request)
    targets = (row for row in revisions_of(tx.view, stack.id) if row.number == request.revision)
    target = next(targets, None)
    before = history(tx.view, stack.id)
    origin = _origin_of(request, target, before, planned)
    inputs = _inputs_of(request, target, before)
    revision.MergeFrom(StackRevision(origin=origin, inputs=inputs))
    changed = _restart_conversions(tx)
    revision.awaited_volume_ids.extend(changed)
    if before:
        is_bad = before[-1].outcome in {REVISION_OUTCOME_FAILED, REVISION_OUTCOME_SUPERSEDED}
        _close(tx.view, before[-1], ctx.now_ms)
        is_repeated = not (is_bad or changed) and _repeats(revision, before[-1], planned)
        last = tx.view.stack_revisions.get(before[-1].id)
        if is_repeated and (
            is_open(last) or _has_converged(tx.view, services, planned, ctx.now_ms)
        ):
            _update_origin(tx, last, origin)
            _update_inputs(tx, last, inputs)
            _update_stored_values(tx, last, revision)
            return before[-1].number
        if not is_good(before[-1]) and has_same_manifest(revision, before[-1]):
            revision.awaited_volume_ids.extend(before[-1].awaited_volume_ids)
        if target is not None:
            revision.source_release = release_number(target)
            mark_rolled_back(before, revision.source_release)
        if request.rollback_on_failure:
            _record_changes(tx, revision, before, services, planned)
    revision.id = ctx.ids.new_id()
    revision.kind, revision.reason = _kind_of(request), request.reason
    revision.requested_at_ms = request.waiting_since_ms
    revision.outcome, revision.deployed_by = REVISION_OUTCOME_IN_PROGRESS, ACTOR.get()
    for row in before:
        if row != tx.view.stack_revisions.get(row.id):
            with tx.stack_revisions.edit(row.id) as stored:
                stored.CopyFrom(row)
    add_revision(tx, revision)
    event = stack_deployed(stack, revision, _changed_services(tx, services)).event
    event.id = ctx.ids.new_id()
    tx.events.create(event)
    return revision.number


def _describe(
    tx: Transaction, stack: Stack, spec: StackSpec, planned: StackPlan, services: list[Service]
) -> StackRevision:
    """Return a revision with the specs, versions and digests of a deployment."""
    revision = new_stack_revision(spec, planned.config_ids, planned.secret_ids)
    revision.stack_id = stack.id
    revision.spec_versions.update({row.spec.name: row.spec_version for row in services})
    for cron_job in tx.view.cron_jobs.by("stack_id", stack.id) + list(planned.create_cron_jobs):
        if (written := tx.cron_jobs.find(cron_job.id)) is not None and not written.removing:
            revision.image_digests.update(written.image_digests)
    revision.image_digests.update(common_digests(services))
    revision.stopped_names[:] = objects_of(tx, stack.id).stopped_names(spec)
    return revision


def _kind_of(request: DeployStackRequest) -> RevisionKind.ValueType:
    if request.revision:
        return REVISION_KIND_ROLLBACK
    return REVISION_KIND_VARIABLES if request.applies_variables else REVISION_KIND_DEPLOYMENT


def _changed_services(tx: Transaction, services: list[Service]) -> list[Service]:
    """Return those of `services` that `tx` creates or gives a new spec."""
    changed = []
    for service in services:
        stored = tx.view.services.find(service.id)
        if stored is None or stored.spec_version != service.spec_version:
            changed.append(service)
    return changed


def _origin_of(
    request: DeployStackRequest,
    target: StackRevision | None,
    before: list[StackRevision],
    planned: StackPlan,
) -> DeploymentOrigin | None:
    """Return the origin to record. A rollback has that of its `target`, without the user."""
    if request.services and all(one.action == "unchanged" for one in planned.changes):
        target = running_revision(before)  # the other services may differ in this checkout
    source = request if target is None else target
    if not source.HasField("origin"):
        return None
    origin = deepcopy(source.origin)
    origin.repository = without_credentials(origin.repository)
    origin.user = request.origin.user
    return origin


def _inputs_of(
    request: DeployStackRequest, target: StackRevision | None, before: list[StackRevision]
) -> StackInputs | None:
    """Return the inputs to record. A rollback has those of its `target`."""
    if target is not None:
        return target.inputs if target.HasField("inputs") else None
    if not request.HasField("inputs"):
        return None
    inputs = deepcopy(request.inputs)
    if request.services:  # they describe the other services only if nothing in the files differs
        last = before[-1] if before else StackRevision()
        inputs.author.CopyFrom(last.inputs.author)
        if not _has_source(last, request.spec, inputs):
            return None
        inputs.set_variables[:] = sorted({*inputs.set_variables, *last.inputs.set_variables})
    inputs.author.CopyFrom(source_author(request, before))
    return inputs


def source_author(request: DeployStackRequest, before: Sequence[StackRevision]) -> KubernetesAuthor:
    """Return the user who has supplied a request's Compose text; an empty one for a manager."""
    if request.applies_variables and any(
        _has_source(row, request.spec, request.inputs) for row in before
    ):
        return request.inputs.author
    call = CALLER.get()
    return KubernetesAuthor() if call is None else call.author


def _has_source(row: StackRevision, spec: StackSpec, inputs: StackInputs) -> bool:
    if not row.HasField("inputs") or row.spec.source != spec.source:
        return False
    recorded = deepcopy(row.inputs)
    recorded.set_variables[:] = inputs.set_variables  # they change with the stored variables
    return recorded == inputs


def _update_inputs(tx: Transaction, row: StackRevision, inputs: StackInputs | None) -> None:
    """A repeated deployment may get the same values from other sources."""
    if inputs is None or (row.HasField("inputs") and row.inputs == inputs):
        return
    with tx.stack_revisions.edit(row.id) as stored:
        stored.inputs.CopyFrom(inputs)


def _set_stored_values(
    ctx: ManagerContext,
    view: View,
    revision: StackRevision,
    spec: StackSpec,
    request: DeployStackRequest,
) -> None:
    """A whole file has today's values. Anything else mixes those of two revisions."""
    values = stored_values(view, spec.name, ctx.git_backend)
    revisions = revisions_of(view, revision.stack_id)
    if revisions and (request.revision or request.services):
        newest = revisions[-1]
        older = next((row for row in revisions if row.number == request.revision), newest)
        if not older.HasField("stored_values"):
            return
        today = StackRevision(stored_values=StoredValues(values=values))
        values = values_in_use(spec, older, newest if request.revision else today)
    revision.stored_values.SetInParent()
    revision.stored_values.values.update(values)


def _update_stored_values(tx: Transaction, last: StackRevision, repetition: StackRevision) -> None:
    """A repeated deployment shows that today's values give the same stack."""
    if not repetition.HasField("stored_values"):
        return
    for row in revisions_of(tx.view, last.stack_id):
        if row.number >= last.number and row.stored_values != repetition.stored_values:
            with tx.stack_revisions.edit(row.id) as stored:
                stored.stored_values.CopyFrom(repetition.stored_values)


def _update_origin(tx: Transaction, row: StackRevision, origin: DeploymentOrigin | None) -> None:
    """Let a repeated deployment correct the origin, so that a moved project is confirmed once."""
    if origin is None:
        return
    origin.user = row.origin.user  # it belongs to `deployed_by`
    if origin != row.origin:
        with tx.stack_revisions.edit(row.id) as stored:
            stored.origin.CopyFrom(origin)


def _record_changes(
    tx: Transaction,
    revision: StackRevision,
    before: list[StackRevision],
    services: list[Service],
    planned: StackPlan,
) -> None:
    """List the versions that a deployment starts or tries again, so that they can be undone."""
    if any(row.spec.update.failure_action == FAILURE_ACTION_CONTINUE for row in services):
        return
    view, rollback = tx.view, revision.rollback
    updated = dict(planned.update_services)
    rollback.SetInParent()
    for row in services:
        old = view.services.find(row.id) or Service()
        verdict = verdict_of(view, old)
        is_failing = verdict.outcome == REVISION_OUTCOME_FAILED or verdict.crashes > 0
        is_retry = row.id in updated and is_failing
        if old.spec_version == row.spec_version and not is_retry:
            continue
        entry = rollback.services.add(name=row.spec.name)
        rollback.is_one_way |= runs_to_completion(row)
        serving = filter(is_serving, view.tasks.by("service_id", row.id))
        oldest = min((task.spec_version for task in serving), default=0)
        replaces_unproven = oldest > row.proven_version and not is_retry
        if replaces_unproven and not _may_be_undone(before, old):
            entry.kept_because = "the version before it had not succeeded"
    rollback.excluded.extend(exclusions(tx, before, revision))


def _may_be_undone(revisions: list[StackRevision], service: Service) -> bool:
    """Return whether the deployment of a service's version asked for a rollback and had none."""
    return any(
        has_changed(row, service.spec.name, service.spec_version) and not row.rollback.summary
        for row in revisions
    )


def _restart_conversions(tx: Transaction) -> list[str]:
    """Return the ids of the volumes whose standby setting `tx` changes, and let them convert."""
    changed = [
        row for old, row in tx.volumes.written() if _standby_of(row) != (old and _standby_of(old))
    ]
    for row in changed:
        conversion.restart(row)
    return [row.id for row in changed]


def _standby_of(volume: Volume) -> StandbyPolicy | None:
    return volume.spec.standby if volume.spec.HasField("standby") else None


def _deployed(tx: Transaction, stack_id: str, spec: StackSpec, planned: StackPlan) -> list[Service]:
    """Return the services of the manifest as the transaction leaves them."""
    names = {service.name for service in spec.services}
    rows = (*tx.view.services.by("stack_id", stack_id), *planned.create_services)
    found = (tx.services.find(row.id) for row in rows if row.spec.name in names)
    return [row for row in found if row is not None]


def _close(view: View, revision: StackRevision, now_ms: int) -> None:
    """Complete a revision that is being replaced: its outcome, and digests that nodes reported."""
    state = state_of(view, revision.stack_id)
    found = final_outcome(revision, state, now_ms)
    set_outcome(
        revision, SetRevisionOutcome(revision.id, found.outcome, found.message, found.failure)
    )
    if revision.rollback.is_running:
        revision.rollback.is_running = False
    if revision.outcome == REVISION_OUTCOME_FAILED:
        return  # its services may have returned to other digests
    # A service that was updated separately since may no longer run what this revision ran.
    unchanged = [
        row
        for name, row in state.services.items()
        if revision.spec_versions.get(name, row.spec_version) == row.spec_version
    ]
    images = {image for service in revision.spec.services for image in images_of(service.task)}
    for image, digest in common_digests(unchanged).items():
        if image in images and image not in revision.image_digests:
            revision.image_digests[image] = digest


def _repeats(revision: StackRevision, last: StackRevision, planned: StackPlan) -> bool:
    """Return whether a deployment has the manifest of the last revision, and starts no version."""
    if not has_same_manifest(revision, last):
        return False
    if planned.update_cron_jobs and revision.image_digests != last.image_digests:
        return False
    if not (planned.update_services or planned.create_services):
        return True
    has_same_versions = revision.spec_versions == last.spec_versions
    return has_same_versions and revision.image_digests == last.image_digests


def _has_converged(view: View, services: list[Service], planned: StackPlan, now_ms: int) -> bool:
    """Return whether the services that a deployment waits for already have all their tasks."""
    if any(is_between_crashes(verdict_of(view, row)) for row in services):
        return False
    names = {one.name for one in planned.changes if one.kind == "service"}
    by_name, nodes = {row.spec.name: row for row in services}, view.nodes.by_id()
    awaited = (row for row in services if row.spec.name in names and phase(row).is_active)
    replicas = (Replicas(row, view.tasks.by("service_id", row.id), nodes) for row in awaited)
    return all(Convergence(x, now_ms, now_ms, by_name.get).assess() == SUCCEEDED for x in replicas)


def find(
    view: View, stack: str, number: int, returned: Mapping[str, int] | None = None
) -> tuple[StackSpec, Mapping[str, str]]:
    """Return the spec and the image digests of a stack revision. `returned` is as in `Composition`.

    Raises:
        NotFound: a revision, or a config or secret that it needs, no longer exists.
    """
    revisions = revisions_of(view, view.stacks.resolve(stack).id)
    for stored in revisions:
        if stored.number == number:
            row = as_revision(Composition(stored, returned or {}), revisions)
            spec = restore_stack_spec(row, view.configs.find, view.secrets.find)
            if returned or not is_release(stored):
                _pin_versions(view, spec)
            return spec, row.image_digests
    raise NotFound(
        f"stack {stack!r} has no revision {number}", remedy=f"swarmpy stack history {stack}"
    )


def _pin_versions(view: View, spec: StackSpec) -> None:
    """Keep each reference that has an id from following the version that the spec declares."""
    # A job follows nothing, and would run again if its spec changed.
    tasks = [one.task for one in spec.services if not is_job(Service(spec=one))]
    for task in (*tasks, *(one.job.task for one in spec.cron_jobs)):
        for table, reference in list(following_references(task)):
            if file := view.table(table).find(reference.id):
                reference.version = version_number(file)


def awaited_volumes(view: View, stack_id: str) -> dict[str, int]:
    """Return the version, by id, of each volume whose conversion the newest revision awaits."""
    newest = releases_of(view, stack_id)[-1:]
    ids = {key for row in newest if is_open(row) for key in row.awaited_volume_ids}
    return {row.id: row.version for row in view.volumes.by("stack_id", stack_id) if row.id in ids}


def has_succeeded(view: View, stack_id: str, number: int) -> bool:
    """Return whether a revision was deployed successfully, so that its migrations have run."""
    revisions = revisions_of(view, stack_id)
    release = release_at(revisions, number)
    if release is None:
        return True  # a restore point has kept its record for longer than the history
    if release.number != number and has_rolled_back(release):
        return True
    return any(row.number == release.number and is_good(row) for row in history(view, stack_id))


def referenced_file_ids(view: View, stack_id: str) -> frozenset[str]:
    """Return the ids of the configs and secrets that a stack's revisions reference."""
    rows = view.stack_revisions.by("stack_id", stack_id)
    declared = (file for row in rows for file in (*row.config_ids, *row.secret_ids))
    # A workload can have another version than the one that its revision declares.
    restored = [row.spec for row in rows if row.source_release or row.has_restored_data]
    restored += (row.spec for row in rows if not is_release(row))
    tasks = (task for spec in restored for task in stack_tasks(spec))
    pinned = (reference.id for task in tasks for reference in file_references(task))
    return frozenset(filter(None, (*declared, *pinned)))


def index(view: View, stack_id: str) -> int:
    """Return an index that identifies a stack's current state, or 1 if it does not exist."""
    if view.stacks.find(stack_id) is None:
        return 1
    services = [row for row in view.services.by("stack_id", stack_id) if not row.cron_job_id]
    cron_jobs = view.cron_jobs.by("stack_id", stack_id)
    last = releases_of(view, stack_id)[-1:]
    return stack_fingerprint(services, cron_jobs, last[0].number if last else 0)
