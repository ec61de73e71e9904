"""Creates versions of configs and secrets, and updates the workloads that follow the newest one."""

from collections.abc import Callable, Sequence
from functools import partial

from swarmpy.core.findings.catalogue.rollout import FILE_KEYS_MISSING
from swarmpy.core.model.file_versions import (
    family_of,
    follow_newest,
    is_live,
    newest_of,
    next_number,
    same_content,
    version_number,
)
from swarmpy.core.model.references import (
    NameIndex,
    file_references,
    missing_keys,
    resolve_references,
)
from swarmpy.core.model.service import is_job, is_one_off, phase, rules_of
from swarmpy.errors import AlreadyExists, InUse, NotFound
from swarmpy.manager.api.workloads.service_changes import set_spec
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.history.probation import continue_probation
from swarmpy.manager.deploy.history.service_revisions import record_revision
from swarmpy.manager.queries.stack_state import relevant_files
from swarmpy.manager.storage.preview import warn_of_restart
from swarmpy.pb.objects_pb2 import Config, Secret
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec, ServiceSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.table import Table
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def resolve_versions[R: (Config, Secret)](table: Table[R], reference: str) -> list[R]:
    """Return all versions for a name, or the single version for an id.

    Raises:
        NotFound, Ambiguous: as `Table.resolve`.
    """
    if reference not in table and (family := table.by("family", reference)):
        return family
    return [table.resolve(reference)]


def newest[R: (Config, Secret)](table: Table[R], reference: str) -> R:
    """Return the newest of the versions that `reference` resolves to."""
    found = newest_of(resolve_versions(table, reference))
    assert found is not None, "resolving returns at least one version"
    return found


def reject_taken_names[R: (Config, Secret)](table: Table[R], names: Sequence[str]) -> None:
    """Raise AlreadyExists if a config or secret, or one of its versions, has one of the names."""
    version_names: list[str] = [name for name in names if "." in name and table.by("name", name)]
    for name in (*table.among("family", names), *version_names):
        raise AlreadyExists(
            f"a {table.kind} named {name!r} already exists",
            remedy=f"to change its content: swarmpy {table.kind} update {name}",
        )


def next_version[R: (Config, Secret)](
    table: Table[R], spec: ConfigSpec | SecretSpec
) -> tuple[R, int]:
    """Return the newest version of the object that `spec` names, and the next version number.

    The number is 0 if `spec` changes nothing.

    Raises:
        NotFound: no object has this name.
        InUse: a stack's manifest declares the object.
    """
    found = newest_of(table.by("family", spec.name))
    if found is None:
        raise NotFound.named(table.kind, spec.name)
    if found.stack_id and not found.standalone:
        raise InUse(
            f"{table.kind} {spec.name!r} belongs to a stack, whose manifest defines its content",
            remedy="change the manifest, and deploy the stack again",
        )
    if same_content(found.spec, spec):
        return found, 0
    return found, next_number(spec.name, found, lambda name: bool(table.by("name", name)))


def update_followers(
    ctx: ManagerContext, tx: Transaction, created: Sequence[Config | Secret]
) -> None:
    """Point the workloads that follow these configs or secrets at the new versions.

    Services get a rolling update, and cron jobs use the new versions from their next run. A running
    job or one-off task keeps the versions that it started with, and so does a Kubernetes pod.

    Raises:
        InvalidInput: a native workload references a key that the new version does not have.
    """
    by_file = partial(tx.view.services.by, "file")
    for row in created:
        if version_number(row) == 1:  # a first version has no followers yet
            continue
        kind = "config" if isinstance(row, Config) else "secret"
        table: Table[Config] | Table[Secret] = getattr(tx.view, f"{kind}s")
        versions: Sequence[Config | Secret] = table.by("family", family_of(row))
        before = {one.id for one in versions if not same_content(one.spec, row.spec)}
        reason = f"{kind} {family_of(row)} is at version {version_number(row)}"
        users = [
            *(user for key in sorted({*before, family_of(row)}) for user in by_file(key)),
            *(new for old, new in tx.services.written() if old is not None),
        ]
        for service_id in dict.fromkeys(user.id for user in users):
            service = tx.services.find(service_id)  # a deployment may have changed it already
            if service is None or service.removing or is_job(service) or is_one_off(service):
                continue
            was_retiring = phase(tx.view.services.find(service_id) or service).is_retiring
            if phase(service).is_retiring and not was_retiring:
                continue  # this deployment removes it, and it must serve as it is if that fails
            spec = _with_new_version(tx.view, service.spec, kind, before, row)
            if spec is not None:
                rotate = partial(follow_newest, kind=kind, older_ids=before, file=row)
                _update_follower(ctx, tx, service.id, spec, rotate, reason)
        for stored_job in tx.view.cron_jobs:
            cron_job = tx.cron_jobs.find(stored_job.id)
            if cron_job is None:
                continue
            spec = _with_new_version(tx.view, cron_job.spec.job, kind, before, row)
            if spec is not None:
                with tx.cron_jobs.edit(cron_job.id) as changed:
                    changed.spec.job.CopyFrom(spec)


def _update_follower(
    ctx: ManagerContext,
    tx: Transaction,
    service_id: str,
    spec: ServiceSpec,
    rotate: Callable[[ServiceSpec], bool],
    reason: str,
) -> None:
    """If the service's release is rolled back later, it keeps the new version of the file."""
    with tx.services.edit(service_id) as service:
        warn_of_restart(tx.view, service)
        set_spec(service, spec, tx.view)
        is_on_probation = continue_probation(tx, service, ctx.now_ms)
        record_revision(tx, service, reason, ctx.ids)
    for row in tx.view.revisions.by("service_id", service_id) if is_on_probation else ():
        if row.verdict.spec_version == service.proven_version and tx.revisions.find(row.id):
            with tx.revisions.edit(row.id) as proven:
                rotate(proven.spec)


def _with_new_version(
    view: View, spec: ServiceSpec, kind: str, before: set[str], row: Config | Secret
) -> ServiceSpec | None:
    """Return the spec updated to the new version, or None if it does not change."""
    family = family_of(row)
    if not any(reference.name == family for reference in file_references(spec.task)):
        return None
    if rules_of(spec).is_kubernetes:
        if not row.spec.template and (keys := missing_keys(spec.task, row)):
            warn(FILE_KEYS_MISSING(spec.name, kind=kind, file=family, keys=", ".join(keys)))
        return None
    after = ServiceSpec()
    after.CopyFrom(spec)
    is_updated = follow_newest(after, kind, before, row)
    live = [
        reference
        for reference in file_references(spec.task)
        if is_live(reference) and reference.name == family
    ]
    if is_updated or live:
        resolve_references(after, _names(view, after, row))
    return after if is_updated else None


def _names(view: View, spec: ServiceSpec, row: Config | Secret) -> NameIndex:
    configs = relevant_files(view.configs, (), (spec,))
    secrets = relevant_files(view.secrets, (), (spec,))
    known = NameIndex.of(view.networks, configs, secrets)
    new_ids = {family_of(row): row.id}
    if isinstance(row, Config):
        return known.with_files(new_ids, {}, (row,))
    return known.with_files({}, new_ids, (row,))
