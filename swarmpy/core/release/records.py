"""Describes a stack's stored objects as a revision, and says how two revisions differ.

The newest release and its rollback say which objects belong to the stack. Their specs, images and
contents come from the objects themselves, so no command has to know about revisions.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass
from typing import Any, Final

from swarmpy.core.container.images import digests_for
from swarmpy.core.model.file_versions import REFERENCES, File, family_of, newest_of, same_content
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.references import file_references
from swarmpy.core.model.service import desired_replicas, phase, with_current_scale
from swarmpy.core.release.composition import (
    Composition,
    as_revision,
    choose_digests,
    reported_release,
)
from swarmpy.core.release.history import file_ids
from swarmpy.core.stack.origin import running_revision
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_RECORDED, CronJob, Service, StackRevision
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec

NAMES_MAX: Final = 5
"""How many objects a reason names for each kind of change."""


@dataclass(frozen=True, slots=True)
class StackObjects:
    """What a stack has now. Its workloads are by name, without those that are being removed."""

    services: Mapping[str, Service]
    cron_jobs: Mapping[str, CronJob]
    files: Mapping[str, Sequence[File]]
    """"config" or "secret" -> all their versions."""
    restored_ids: Collection[str]
    """The workloads that a restore has stopped, and will start again."""

    def stopped_names(self, spec: StackSpec) -> list[str]:
        """Return the workloads of a spec that a user has stopped."""
        rows: dict[str, Service | CronJob] = {**self.services, **self.cron_jobs}
        return sorted(
            name
            for name in rows.keys() & workloads_of(spec).keys()
            if phase(rows[name]).is_stopped and rows[name].id not in self.restored_ids
        )


def describe(releases: Sequence[StackRevision], objects: StackObjects) -> StackRevision:
    """Return a record of what should run. It has no number, author or stored values yet."""
    release, returned = reported_release(releases[-1], releases)
    numbers = {row.number for row in releases}
    known = {name: number for name, number in returned.items() if number in numbers}
    base = as_revision(Composition(release, known), releases)
    record = StackRevision(
        stack_id=base.stack_id,
        outcome=REVISION_OUTCOME_RECORDED,
        spec=base.spec,
        inputs=base.inputs if base.HasField("inputs") else None,
    )
    if running := running_revision(releases):
        record.origin.CopyFrom(running.origin)
        record.origin.ClearField("user")
    _describe_workloads(record, objects)
    for kind in REFERENCES:
        _describe_files(record, kind, file_ids(base, kind), objects.files[kind])
    record.stopped_names[:] = objects.stopped_names(record.spec)
    return record


def _describe_workloads(record: StackRevision, objects: StackObjects) -> None:
    spec = record.spec
    declared = deepcopy(spec)
    del spec.services[:], spec.cron_jobs[:]
    digests: dict[str, Mapping[str, str]] = {}
    for old in declared.services:
        if (service := objects.services.get(old.name)) is not None:
            spec.services.append(_without_own_changes(service.spec, old))
            record.spec_versions[old.name] = service.spec_version
            digests[old.name] = digests_for(service)
    for old_job in declared.cron_jobs:
        if (cron_job := objects.cron_jobs.get(old_job.name)) is not None:
            spec.cron_jobs.append(cron_job.spec)
            # A deployment keeps a suspension, so none is part of a revision.
            spec.cron_jobs[-1].suspend, spec.cron_jobs[-1].resume = old_job.suspend, old_job.resume
            digests[old_job.name] = cron_job.image_digests
    workloads = workloads_of(spec)
    removed = workloads_of(declared).keys() - workloads.keys()
    for workload in workloads.values():
        # A revision that depends on a missing service could not be deployed.
        for dependency in [one for one in workload.depends_on if one.service in removed]:
            workload.depends_on.remove(dependency)
    choose_digests(record, [(one, digests[name]) for name, one in workloads.items()])


def _without_own_changes(stored: ServiceSpec, declared: ServiceSpec) -> ServiceSpec:
    """Return a service's spec without what restarts, autoscaling and upgrades have changed."""
    if stored.HasField("autoscale"):
        spec = with_current_scale(Service(spec=declared), stored)
    else:
        spec = deepcopy(stored)
    spec.task.force_update = declared.task.force_update
    if not declared.HasField("replace_unhealthy"):
        spec.ClearField("replace_unhealthy")
    elif not stored.HasField("replace_unhealthy"):
        spec.replace_unhealthy.CopyFrom(declared.replace_unhealthy)
    return spec


def _describe_files(
    record: StackRevision, kind: str, declared_ids: Mapping[str, str], rows: Sequence[File]
) -> None:
    """Give a record the newest contents. Only a workload with another content keeps its id."""
    by_id = {row.id: row for row in rows}
    families: defaultdict[str, list[Any]] = defaultdict(list)
    for row in rows:
        families[family_of(row)].append(row)
    chosen: dict[str, File] = {}
    for name, declared_id in declared_ids.items():
        if newest := newest_of(families[name]):
            declared = by_id.get(declared_id, newest)
            chosen[name] = declared if same_content(declared.spec, newest.spec) else newest
    files = getattr(record.spec, f"{kind}s")
    del files[:]
    for name, row in chosen.items():
        files.add(name=name, template=row.spec.template, labels=row.spec.labels)
        getattr(record, f"{kind}_ids").append(row.id)
    for workload in workloads_of(record.spec).values():
        for reference in REFERENCES[kind](workload.task):
            used, current = by_id.get(reference.id), chosen.get(reference.name)
            if used is None or current is None or same_content(used.spec, current.spec):
                reference.ClearField("id")


def reason_for(before: StackRevision, after: StackRevision, restored: Collection[str]) -> str:
    """Return what has changed, such as "scaled shop_web to 3", or "" if nothing has.

    `restored` are the services whose current version comes from a rollback.
    """
    groups: defaultdict[str, list[str]] = defaultdict(list)
    for verb, name in _changes(before, after):
        groups["rolled back" if verb == "updated" and name in restored else verb].append(name)
    parts = []
    for verb, names in groups.items():
        more = f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else ""
        parts.append(f"{verb} {', '.join(names[:NAMES_MAX])}{more}")
    return "; ".join(parts)


def _changes(before: StackRevision, after: StackRevision) -> Iterator[tuple[str, str]]:
    """Yield a verb and an object for each difference."""
    old, new = workloads_of(before.spec), workloads_of(after.spec)
    old_jobs, new_jobs = (_schedules(one.spec) for one in (before, after))
    yield from (("removed", name) for name in sorted(old.keys() - new.keys()))
    yield from (("brought back", name) for name in sorted(new.keys() - old.keys()))
    for name in sorted(old.keys() & new.keys()):
        scaled = with_current_scale(Service(spec=new[name]), old[name])
        if scaled != old[name]:
            count = desired_replicas(Service(spec=scaled))
            yield "scaled", name if count is None else f"{name} to {count}"
        is_same = _is_same_workload(scaled, before.image_digests, new[name], after.image_digests)
        if not is_same or old_jobs.get(name) != new_jobs.get(name):
            yield "updated", name
    for kind in REFERENCES:
        old_ids, new_ids = file_ids(before, kind), file_ids(after, kind)
        for name in sorted(old_ids.keys() | new_ids.keys()):
            if old_ids.get(name) != new_ids.get(name):
                yield f"{'changed' if name in new_ids else 'removed'} {kind}", name
    stopped = set(before.stopped_names).intersection(new)
    yield from (("stopped", name) for name in after.stopped_names if name not in stopped)
    yield from (("started", name) for name in sorted(stopped) if name not in after.stopped_names)
    if before.spec.routes != after.spec.routes:
        yield "changed", "the routes"


def _schedules(spec: StackSpec) -> dict[str, object]:
    """Return each cron job without its template."""
    copies = {one.name: deepcopy(one) for one in spec.cron_jobs}
    for one in copies.values():
        one.ClearField("job")
    return dict(copies)


def _is_same_workload(
    a: ServiceSpec, a_digests: Mapping[str, str], b: ServiceSpec, b_digests: Mapping[str, str]
) -> bool:
    """A digest counts only if both have one, because nodes report some after the deployment."""
    a, b = deepcopy(a), deepcopy(b)
    for first, second in zip(all_containers(a.task), all_containers(b.task), strict=False):
        digests = {
            one.image.partition("@")[2] or known.get(one.image, "")
            for one, known in ((first, a_digests), (second, b_digests))
        }
        if len(digests - {""}) > 1:
            return False
        first.image, second.image = (one.image.partition("@")[0] for one in (first, second))
    for reference in (*file_references(a.task), *file_references(b.task)):
        if reference.version:
            reference.ClearField("id")  # the version says the same
    return a == b
