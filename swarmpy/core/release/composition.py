"""Combines revisions, for a stack whose workloads do not all run as one of them says.

    revision   1                2
    migrate    succeeded        has run, and stays
    web        succeeded        has not started yet, or has returned to revision 1

A `Composition` is a revision with the workloads that run as an earlier one describes them. A
restore point has one if it was made during an update, or by release 0.7 after a rollback.
"""

from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy
from typing import Any, NamedTuple

from swarmpy.core.container.images import images_of, is_tagged_name
from swarmpy.core.model.file_versions import REFERENCES, is_live
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.service import is_restored
from swarmpy.core.model.task import is_live as is_live_task
from swarmpy.core.model.task import may_have_started
from swarmpy.core.release.history import file_ids, is_good
from swarmpy.core.release.outcome import StackState
from swarmpy.core.release.rollback.target import rollback_spec, source_of
from swarmpy.core.release.verdict import is_same_version
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.errors import NotFound
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_SUCCEEDED, Revision, Service, StackRevision
from swarmpy.pb.specs_pb2 import ServiceSpec


class Composition(NamedTuple):
    revision: StackRevision
    returned: Mapping[str, int]
    """As `StackRollback.restored`: a workload -> the number of the revision that describes it."""


def reported_release(revision: StackRevision, revisions: Sequence[StackRevision]) -> Composition:
    """Return what ran after a revision and its automatic rollback. `revisions` are oldest first."""
    return _simplified(Composition(revision, _reported(revision)), revisions)


def current_release(revisions: Sequence[StackRevision], state: StackState) -> Composition:
    """Return what a stack's data belongs to now. The revision is empty without a history.

    A service's version that has not succeeded counts once it has started a task, which may have
    converted the data, and until it is rolled back. That of a restore counts at once.
    """
    if not revisions:
        return Composition(StackRevision(), {})
    newest = revisions[-1]
    returned = _reported(newest)
    for name, service in state.services.items():
        source = _source_of_service(service, revisions, state)
        if name not in returned and source != newest.number:
            returned[name] = source
    return _simplified(Composition(newest, returned), revisions)


def as_revision(release: Composition, revisions: Sequence[StackRevision]) -> StackRevision:
    """Return a revision that deploys a release: each workload with its own images and files.

    Raises:
        NotFound: the history no longer has a revision to which a workload has returned.
    """
    if not release.returned:
        return release.revision
    if lost := set(release.returned.values()) - {row.number for row in revisions}:
        raise NotFound(f"the stack's history no longer has revision {min(lost)}")
    composed = deepcopy(release.revision)
    composed.rollback.restored.clear()
    composed.rollback.restored.update(release.returned)
    composed.spec.CopyFrom(rollback_spec(composed, revisions))
    workloads = []
    for name, spec in workloads_of(composed.spec).items():
        source = source_of(composed, name, revisions)
        is_described = name in release.returned and name in workloads_of(source.spec)
        workloads.append((spec, source if is_described else release.revision))
    # The workloads of the newest revision come first, so only the others can need a pin.
    workloads.sort(key=lambda item: -item[1].number)
    for _, source in workloads:
        _add_missing_objects(composed, source)
    choose_digests(composed, [(spec, source.image_digests) for spec, source in workloads])
    for kind in REFERENCES:
        _choose_files(composed, workloads, kind)
    return composed


def _reported(revision: StackRevision) -> dict[str, int]:
    """A deployment that has recovered runs as its revision says, whatever had returned before."""
    return {} if is_good(revision) else dict(revision.rollback.restored)


def _source_of_service(
    service: Service, revisions: Sequence[StackRevision], state: StackState
) -> int:
    """Return the number of the newest revision whose version of a service has started."""
    name, started = service.spec.name, list(_started_versions(service, state))
    newest = revisions[-1]
    is_settled = False
    for row in reversed(revisions):
        if name in _reported(row) and not is_settled:
            return row.rollback.restored[name]
        deployed = state.verdicts.get((name, row.spec_versions.get(name, 0)))
        if deployed is not None and any(is_same_version(deployed, one) for one in started):
            return row.number
        # Only `service rollback` returns a service to a version from before a settled revision.
        if is_good(row) or row.has_restored_data:
            is_settled = True
        if not is_settled:
            continue
        if not started:
            return row.number if name in newest.spec_versions else newest.number
        if row.has_restored_data or not is_restored(service):
            break
    return newest.number  # what runs is a user's own update, which may have converted the data


def _started_versions(service: Service, state: StackState) -> Iterator[Revision]:
    """Yield the versions that run, or else the one that ran last."""
    name, current = service.spec.name, service.spec_version
    tasks = [task for task in state.tasks[service.id] if may_have_started(task)]
    numbers = {x.spec_version for x in tasks if is_live_task(x) or x.spec_version == current}
    verdict = state.verdicts.get((name, current), Revision()).verdict
    # A service without replicas has no task that shows this.
    if verdict.outcome == REVISION_OUTCOME_SUCCEEDED or is_restored(service):
        numbers.add(current)
    if tasks and not numbers:
        numbers.add(max(task.spec_version for task in tasks))
    for number in sorted(numbers):
        yield state.verdicts.get((name, number), Revision())


def _simplified(release: Composition, revisions: Sequence[StackRevision]) -> Composition:
    """Return an earlier revision alone, if everything that differs from it has returned to it."""
    numbers = set(release.returned.values())
    sources = [row for row in revisions if row.number in numbers]
    if len(numbers) != 1 or not sources:
        return release
    staying = workloads_of(release.revision.spec).keys() - release.returned.keys()
    is_whole = all(_version(release.revision, x) == _version(sources[0], x) for x in staying)
    return Composition(sources[0], {}) if is_whole else release


def _version(revision: StackRevision, name: str) -> tuple[object, ...]:
    """Return all that a revision says about a workload; nothing if it lacks that."""
    spec = workloads_of(revision.spec).get(name)
    if spec is None:
        return ()
    schedules = [job for job in revision.spec.cron_jobs if job.name == name]
    digests = [revision.image_digests.get(image) for image in images_of(spec.task)]
    files = [
        file_ids(revision, kind).get(reference.name)
        for kind, references in REFERENCES.items()
        for reference in references(spec.task)
    ]
    return spec, schedules, digests, files


def _add_missing_objects(composed: StackRevision, source: StackRevision) -> None:
    """Add what the later revision has dropped, and a workload or route of `source` may need."""
    for table in ("networks", "volumes"):
        own: Any = getattr(composed.spec, table)
        names = {one.name for one in own}
        own.extend(one for one in getattr(source.spec, table) if one.name not in names)
    for kind in REFERENCES:
        known, ids = file_ids(composed, kind), file_ids(source, kind)
        for file in getattr(source.spec, f"{kind}s"):
            if file.name not in known:
                getattr(composed.spec, f"{kind}s").append(file)
                getattr(composed, f"{kind}_ids").append(ids[file.name])


def choose_digests(
    composed: StackRevision, workloads: Sequence[tuple[ServiceSpec, Mapping[str, str]]]
) -> None:
    """A revision has one digest for a tag. A workload that ran another gets it in its image."""
    chosen: dict[str, str] = {}
    for spec, digests in workloads:
        for container in all_containers(spec.task):
            digest = digests.get(container.image, "")
            if not digest:
                continue
            first = chosen.setdefault(container.image, digest)
            if first != digest and is_tagged_name(container.image):
                container.image += f"@{digest}"
    composed.image_digests.clear()
    composed.image_digests.update(chosen)


def _choose_files(
    composed: StackRevision, workloads: Sequence[tuple[ServiceSpec, StackRevision]], kind: str
) -> None:
    """A revision has one version of a file. A workload that had another refers to that by id."""
    chosen: dict[str, str] = {}
    for spec, source in workloads:
        ids = file_ids(source, kind)
        for reference in REFERENCES[kind](spec.task):
            if reference.version or reference.name not in ids:
                continue
            file_id = ids[reference.name]
            if chosen.setdefault(reference.name, file_id) != file_id and not is_live(reference):
                reference.id = file_id
    current = file_ids(composed, kind)
    getattr(composed, f"{kind}_ids")[:] = [chosen.get(name, current[name]) for name in current]
