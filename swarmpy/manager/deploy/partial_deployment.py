"""Deploys some services of a file. The transaction writes only those, so it undoes nothing else.

The revision still describes the whole stack: the selected services, and the others as they are.
"""

from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import replace
from itertools import product

from swarmpy.core.container.images import digests_for, images_of
from swarmpy.core.findings.catalogue.fallback import MIGRATION_SKIPPED
from swarmpy.core.findings.catalogue.rollout import EARLIER_FAILURE_REMAINS, SHARED_FILE_CHANGES
from swarmpy.core.findings.finding import is_risk
from swarmpy.core.model.file_versions import family_of
from swarmpy.core.model.references import file_references
from swarmpy.core.model.service import dependency_wait, phase, with_current_scale
from swarmpy.core.model.volumes import mount_sources
from swarmpy.core.release.history import restore_stack_spec
from swarmpy.core.release.rollback.restrictions import with_restrictions
from swarmpy.core.release.rollback.target import rollback_spec
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.stack.selection import merged, selected
from swarmpy.core.storage.binds.plan import without_node_ids
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.core.storage.model import written_keys
from swarmpy.core.storage.writers import shared_source
from swarmpy.errors import StateConflict
from swarmpy.manager.api.workloads.stop import targets, workloads_in
from swarmpy.manager.deploy.history.service_revisions import verdict_of
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.storage.preview import Preview
from swarmpy.pb.control_pb2 import DeployStackRequest, SetStoppedRequest, StackChange
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    Service,
    StackRevision,
    Volume,
)
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_COMPLETED, StackSpec
from swarmpy.pb.types_pb2 import PULL_POLICY_NEVER
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def narrowed(request: DeployStackRequest) -> DeployStackRequest:
    """Return the request without what belongs only to the other services."""
    part, result = selected(request.spec, request.services), deepcopy(request)
    result.spec.CopyFrom(part)
    sources = {path for one in workloads_of(part).values() for path in mount_sources(one.task)}
    files = {item.name for item in part.configs} | {item.name for item in part.secrets}
    del result.bind_sources[:], result.keep_content[:]
    result.bind_sources.extend(one for one in request.bind_sources if one.path in sources)
    result.keep_content.extend(one for one in request.keep_content if one.name in files)
    return result


def _last_revision(view: View, stack: str) -> StackRevision:
    rows = [row for one in view.stacks.by("name", stack) for row in releases_of(view, one.id)]
    return rows[-1] if rows else StackRevision()


def whole_stack(view: View, part: StackSpec) -> StackSpec:
    """Return the stack after a part of it is deployed.

    That is its last revision, unless a service has since been removed, updated or rolled back.
    """
    last = _last_revision(view, part.name)
    base = restore_stack_spec(last, view.configs.find, view.secrets.find)
    is_restricted = any(row.restricted_parts for row in view.routes.by("stack_id", last.stack_id))
    if last.rollback.restored or (is_restricted and last.outcome != REVISION_OUTCOME_IN_PROGRESS):
        _apply_rollback(view, last, base)
    existing = {x.spec.name: x for x in workloads_in(view, last.stack_id) if not x.removing}
    for table in (base.services, base.cron_jobs):
        for index in (i for i in reversed(range(len(table))) if table[i].name not in existing):
            del table[index]
    for spec in base.services:
        row = existing[spec.name]
        if isinstance(row, Service) and row.spec_version != last.spec_versions.get(spec.name):
            spec.CopyFrom(with_current_scale(Service(spec=spec), row.spec))
            spec.task.force_update = 0
            for reference in file_references(spec.task):
                reference.id = ""
    return merged(without_node_ids(base), part)


def _apply_rollback(view: View, last: StackRevision, spec: StackSpec) -> None:
    """Give the spec of a revision the cron jobs and the routes that a rollback has left."""
    running = rollback_spec(last, releases_of(view, last.stack_id))
    del spec.cron_jobs[:], spec.routes[:]
    spec.cron_jobs.extend(running.cron_jobs)
    for route in running.routes:
        for row in view.routes.by("name", route.name):
            spec.routes.extend(with_restrictions(row))


def reject_pending_removals(view: View, stack_id: str, part: StackSpec) -> None:
    """Raise StateConflict if this deployment's success would remove what an earlier one dropped."""
    own = workloads_of(part)
    names = [row.spec.name for row in view.services.by("retiring_in", stack_id)]
    routes = (row for row in view.routes.by("stack_id", stack_id) if row.retiring)
    names += (one.service for row in routes for one in row.spec.backends)
    if others := sorted(set(names) - own.keys()):
        raise StateConflict(
            f"an earlier deployment still waits to remove {', '.join(others)}, or ports or routes "
            "of it, so single services cannot be deployed",
            remedy=f"deploy the whole file, or: swarmpy stack rollback {part.name}",
        )


def check(
    view: View, file: StackSpec, whole: StackSpec, names: Sequence[str], preview: Preview
) -> None:
    """Check the data of the named services against the rest of the stack. Raises StateConflict."""
    part = selected(whole, names)
    reject_shared_writes(view, file, part, whole)
    for finding in data_warnings(preview, file, part):
        warn(finding)


def reject_shared_writes(view: View, file: StackSpec, part: StackSpec, whole: StackSpec) -> None:
    """Raise StateConflict if a part writes another workload's data, unless the file says so."""
    volumes, stored = {one.name: Volume(spec=one) for one in part.volumes}, volume_finder(view)
    declared, own, after = (
        {
            name: written_keys(one.task, lambda key: volumes.get(key) or stored(key))
            for name, one in workloads_of(spec).items()
        }
        for spec in (file, part, whole)
    )
    for name, other in product(own, sorted(after.keys() - own.keys())):
        keys = declared.get(other, set())
        # A project directory has another path on its node than in the file.
        has_path = shared_source(keys, declared[name]).startswith("/")
        dropped = (x for x in after[other] - keys if not (has_path and x.startswith("/")))
        if key := shared_source(dropped, own[name]):
            cause = "no longer gives it that mount" if other in declared else "no longer has it"
            raise StateConflict(
                f"{name} would write {key} while {other} still does, although the file {cause}",
                remedy="deploy the whole file, without --service",
            )


def data_warnings(preview: Preview, file: StackSpec, part: StackSpec) -> Iterator[Finding]:
    """Yield the risks for the part once the workloads that the file lacks are gone."""
    own, found = set(workloads_of(part)), preview.data_warnings(workloads_of(file))
    return (one for one in found if is_risk(one) and not own.isdisjoint(one.objects))


def _dependencies(view: View, stack_id: str, part: StackSpec) -> dict[str, Service]:
    """Return the other services of the stack that a part depends on, also indirectly."""
    own = workloads_of(part)
    needed = {one.service for spec in own.values() for one in spec.depends_on} - own.keys()
    names = [row.spec.name for row in workloads_in(view, stack_id) if row.spec.name in needed]
    rows = targets(view, SetStoppedRequest(stack=part.name, services=names)) if names else []
    return {x.spec.name: x for x in rows if isinstance(x, Service) and x.spec.name not in own}


def warn_of_skipped_migrations(
    view: View, stack_id: str, file: StackSpec, names: Sequence[str], digests: Mapping[str, str]
) -> None:
    """Name the changed migrations that these services await, also indirectly."""
    part, declared = selected(file, names), workloads_of(file)
    own, deployed = workloads_of(part), whole_stack(view, part)
    rows = {row.spec.name: row for row in view.services.by("stack_id", stack_id)}
    images = {image for spec in own.values() for image in images_of(spec.task)}
    # Only the selected images were built or looked up. One that had the same content changes too.
    outdated = {
        digest
        for row in rows.values()
        for revision in view.revisions.by("service_id", row.id)
        for image, digest in revision.image_digests.items()
        if image in images and image in digests
    } - set(digests.values())
    needed, skipped = list(own), list[str]()
    for name in needed:
        for one in declared[name].depends_on:
            if (other := one.service) in own or other in skipped or other not in declared:
                continue
            needed += [] if other in needed else [other]
            if one.condition == DEPENDENCY_CONDITION_COMPLETED and (
                _program(file, other) != _program(deployed, other)
                or outdated.intersection(digests_for(rows[other]).values())
            ):
                skipped.append(other)
    if skipped:
        short = (name.removeprefix(f"{file.name}_") for name in (*skipped, *own))
        options = " ".join(f"--service {name}" for name in short)
        warn(MIGRATION_SKIPPED(*skipped, options=options, stack=file.name))


def _program(stack: StackSpec, name: str) -> list[object]:
    """Return what a service runs, without the settings that a deployment fills in."""
    spec, configs = workloads_of(stack).get(name), {one.name: one.data for one in stack.configs}
    return [
        (
            one.image.partition("@")[0] if one.pull_policy == PULL_POLICY_NEVER else one.image,
            one.command,
            one.args,
            one.environment,
            [configs.get(x.name) for x in one.configs],
        )
        for one in (spec.task.containers if spec else ())
    ]


def with_stopped_dependencies(
    view: View, stack_id: str, part: StackSpec, plan: StackPlan
) -> StackPlan:
    """Return the plan with these as unchanged services, so that the deployment starts them."""
    names = (
        name for name, row in _dependencies(view, stack_id, part).items() if phase(row).is_stopped
    )
    changes = (StackChange(kind="service", name=name, action="unchanged") for name in names)
    return replace(plan, changes=(*plan.changes, *changes))


def warn_of_earlier_failures(view: View, stack_id: str, part: StackSpec, plan: StackPlan) -> None:
    """Name the failed services that a part leaves alone. They fail its revision too."""
    versions = _last_revision(view, part.name).spec_versions
    others = set(versions) - {one.name for one in plan.changes if one.kind == "service"}
    rows = (row for row in view.services.by("stack_id", stack_id) if row.spec.name in others)
    failed = (row for row in rows if verdict_of(view, row).outcome == REVISION_OUTCOME_FAILED)
    if names := sorted(
        row.spec.name for row in failed if not (row.removing or dependency_wait(row))
    ):
        warn(EARLIER_FAILURE_REMAINS(*names))


def with_effects(tx: Transaction, part: StackSpec, whole: StackSpec, plan: StackPlan) -> StackPlan:
    """Return the plan with the rest of the stack's files, and the services that those update."""
    own, last = workloads_of(part), _last_revision(tx.view, part.name)
    for family in (*map(family_of, plan.create_configs), *map(family_of, plan.create_secrets)):
        files = {x: file_references(y.task) for x, y in workloads_of(whole).items() if x not in own}
        if users := [name for name in files if any(one.name == family for one in files[name])]:
            warn(SHARED_FILE_CHANGES(*users, file=family))
    written = (new for old, new in tx.services.written() if old and old.spec != new.spec)
    others = [x for x in written if x.stack_id == last.stack_id and x.spec.name not in own]
    names = {x.spec.name for x in others} - {x.name for x in plan.changes if x.kind == "service"}
    changes = (StackChange(kind="service", name=name, action="updated") for name in sorted(names))
    config_ids = {x.name: key for x, key in zip(last.spec.configs, last.config_ids, strict=True)}
    secret_ids = {x.name: key for x, key in zip(last.spec.secrets, last.secret_ids, strict=True)}
    return replace(
        plan,
        update_services=(*plan.update_services, *((row.id, row.spec) for row in others)),
        changes=(*plan.changes, *changes),
        config_ids={**config_ids, **plan.config_ids},
        secret_ids={**secret_ids, **plan.secret_ids},
    )
