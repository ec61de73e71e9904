"""Derives from a stack's history which revisions a rollback undoes, and what it returns to.

    revision   1           2                    3
               succeeded   updates web          updates worker; then web fails its probation
               base        undone               undone, and has the report

A rollback adds no revision. Its report names the revision to which each service and cron job has
returned, so `rollback_spec` also tells what ran after an earlier failure.
"""

from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy
from functools import cached_property
from itertools import pairwise
from typing import Final

from swarmpy.core.orchestrator.task_factory import changes_tasks
from swarmpy.core.release.history import has_changed, is_good
from swarmpy.core.release.outcome import Verdicts
from swarmpy.core.release.verdict import is_same_version
from swarmpy.core.routes.host_redirect import services_of
from swarmpy.core.stack.route_succession import match_set, remainder
from swarmpy.pb.http_pb2 import RouteSpec
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_SUCCEEDED,
    REVISION_OUTCOME_UNKNOWN,
    ChangedService,
    Revision,
    StackRevision,
)
from swarmpy.pb.specs_pb2 import StackSpec

NO_SERVICE: Final = ""
"""The owner of the routes that lead to no service of their stack, such as Traefik's redirects."""


def has_rolled_back(revision: StackRevision) -> bool:
    """Return whether an automatic rollback of this revision has ended."""
    return bool(revision.rollback.summary)


def rollback_base(revisions: Sequence[StackRevision], verdicts: Verdicts) -> StackRevision:
    """Return the revision before those that fail with the newest. `revisions` are oldest first.

    That is the newest good one, unless a later one has been rolled back already, or has failed
    only through a service that it did not change. It is never one from before a restore.
    """
    base = revisions[max(len(revisions) - 2, 0)]
    for before, revision in reversed(list(pairwise(revisions[:-1]))):
        has_returned = has_rolled_back(revision) and not _returned_to_a_flaw(revision, revisions)
        if is_good(revision) or has_returned or revision.has_restored_data:
            break
        if not _has_only_foreign_failure(revision, before, verdicts):
            base = before
    return base


def _returned_to_a_flaw(revision: StackRevision, revisions: Sequence[StackRevision]) -> bool:
    """Return whether a rollback has restored a release that failed its probation only later."""
    numbers = set(revision.rollback.restored.values()) - {revision.number}
    sources = (row for row in revisions if row.number in numbers and row.had_succeeded)
    failed = (row for row in sources if row.outcome == REVISION_OUTCOME_FAILED)
    return any(row.updated_at_ms > revision.updated_at_ms for row in failed)


def _has_only_foreign_failure(
    revision: StackRevision, before: StackRevision, verdicts: Verdicts
) -> bool:
    changed = set(revision.spec_versions.items()) - set(before.spec_versions.items())
    outcomes = {verdicts.get(key, Revision()).verdict.outcome for key in changed}
    return revision.outcome == REVISION_OUTCOME_FAILED and outcomes <= {REVISION_OUTCOME_SUCCEEDED}


def source_of(
    revision: StackRevision, name: str, revisions: Sequence[StackRevision]
) -> StackRevision:
    """Return the revision that describes a workload after `revision` and its rollback, if any."""
    if name not in revision.rollback.restored:
        return revision
    number = revision.rollback.restored[name]
    return next((row for row in revisions if row.number == number), revision)


def rollback_spec(revision: StackRevision, revisions: Sequence[StackRevision]) -> StackSpec:
    """Return a revision's spec with the services, cron jobs and routes that have returned.

    A new service stays. Do not change the result.
    """
    names = sorted(revision.rollback.restored)
    if not names:
        return revision.spec
    sources = {name: source_of(revision, name, revisions) for name in names}
    services = {one.name: one for one in revision.spec.services}
    cron_jobs = {one.name: one for one in revision.spec.cron_jobs if one.name not in sources}
    for source in _distinct(sources):
        services |= {x.name: x for x in source.spec.services if sources.get(x.name) is source}
        cron_jobs |= {x.name: x for x in source.spec.cron_jobs if sources.get(x.name) is source}
    spec = deepcopy(revision.spec)
    del spec.services[:], spec.cron_jobs[:], spec.routes[:]
    spec.services.extend(services.values())
    spec.cron_jobs.extend(cron_jobs.values())
    spec.routes.extend(_routes(revision, sources))
    return spec


def _distinct(sources: Mapping[str, StackRevision]) -> list[StackRevision]:
    return list({source.number: source for source in sources.values()}.values())


def _with_owners(revision: StackRevision) -> Iterator[tuple[RouteSpec, set[str]]]:
    services = {one.name for one in revision.spec.services}
    for route in revision.spec.routes:
        yield route, services_of(route) & services or {NO_SERVICE}


def _routes(revision: StackRevision, sources: Mapping[str, StackRevision]) -> list[RouteSpec]:
    """A route returns with all its services. Generated names change, so matches are compared."""
    returning: list[RouteSpec] = []
    abandoned: list[RouteSpec] = []
    known = {NO_SERVICE}
    for source in _distinct(sources):
        known.update(x.name for x in source.spec.services if sources.get(x.name) is source)
        for route, owners in _with_owners(source):
            if not owners <= sources.keys():
                abandoned.append(route)
            elif sources[min(owners)] is source:
                returning.append(route)
    returned, unserved = match_set(returning), match_set(abandoned)
    routes: dict[str, RouteSpec] = {}
    for route, owners in _with_owners(revision):
        if not owners <= sources.keys():
            routes[route.name] = route
            continue
        # It keeps what no other route serves, if its service is new or has replaced another one.
        has_new_service = not owners <= known
        replaces_abandoned = not unserved.isdisjoint(match_set([route]))
        if (has_new_service or replaces_abandoned) and (rest := remainder(route, returned)):
            routes[route.name] = rest
    return _merged(routes, returning, taken=match_set(routes.values()) - unserved)


def _merged(
    staying: Mapping[str, RouteSpec], returning: Sequence[RouteSpec], *, taken: set[bytes]
) -> list[RouteSpec]:
    """Add the returning routes, with free names and without the matches that are `taken`."""
    routes = dict(staying)
    for route in returning:
        is_whole = taken.isdisjoint(match_set([route]))
        if rest := (deepcopy(route) if is_whole else remainder(route, taken)):
            while rest.name in routes:
                rest.name += "-old"
            routes[rest.name] = rest
    return list(routes.values())


class RollbackTarget:
    """The history of a stack whose newest revision has failed. `revisions` are oldest first."""

    def __init__(self, revisions: Sequence[StackRevision], verdicts: Verdicts) -> None:
        self.revisions = revisions
        self.newest = revisions[-1]
        self.base = rollback_base(revisions, verdicts)
        self.undone = [row for row in revisions[:-1] if row.number > self.base.number]
        self.undone.append(self.newest)
        self.released_ms = self.undone[0].created_at_ms
        self._verdicts = verdicts

    @cached_property
    def previous(self) -> StackSpec:
        """What ran before the undone revisions."""
        return rollback_spec(self.base, self.revisions)

    def source_of(self, name: str) -> StackRevision:
        """Return the revision that describes a workload of `previous`."""
        return source_of(self.base, name, self.revisions)

    def earlier_changes(self) -> list[ChangedService]:
        """Return the versions that the other undone revisions started, unless they are reported."""
        versions = self.newest.spec_versions
        found = {
            entry.name: entry
            for row in self.undone[:-1]
            for entry in row.rollback.services
            if row.spec_versions.get(entry.name) == versions.get(entry.name)
        }
        reported = {entry.name for entry in self.newest.rollback.services}
        return [ChangedService(name=name) for name in found if name not in reported]

    def removed_services(self) -> list[str]:
        return [x.name for x in self.previous.services if x.name not in self.newest.spec_versions]

    def unchanged_services(self) -> list[str]:
        changed = {entry.name for entry in self.newest.rollback.services}
        deployed = {one.name: one for one in self.newest.spec.services if one.name not in changed}
        return [
            old.name
            for old in self.previous.services
            if old.name in deployed and not changes_tasks(old, deployed[old.name])
        ]

    def _deployments_of(
        self, version: Revision, revisions: Sequence[StackRevision]
    ) -> Iterator[tuple[StackRevision, Revision]]:
        """Yield those revisions that started what a service's version runs, the newest first."""
        name = version.spec.name
        for row in reversed(revisions):
            number = row.spec_versions.get(name, 0)
            deployed = self._verdicts.get((name, number))
            if deployed and has_changed(row, name, number) and is_same_version(deployed, version):
                yield row, deployed

    def revision_with(self, version: Revision) -> StackRevision:
        """Return the revision whose routes belong to a restored version of a service."""
        found = (row for row, _ in self._deployments_of(version, self.undone[:-1]))
        return next(found, None) or self.source_of(version.spec.name)

    def revoked_version(self, version: Revision) -> Revision | None:
        """Return a version as it was deployed, if its release has failed and is being undone."""
        for row, deployed in self._deployments_of(version, self.undone[:-1]):
            if row.outcome != REVISION_OUTCOME_FAILED:
                continue
            earlier = self.version_before(version)
            has_worked_before = earlier is not None and is_same_version(earlier, version)
            if not has_worked_before:
                return deployed
        return None

    def version_before(self, version: Revision) -> Revision | None:
        """Return the same service's last working version before the undone revisions."""
        earlier = (
            row
            for row in self._verdicts.values()
            if row.service_id == version.service_id
            and row.created_at_ms < self.released_ms
            and row.verdict.outcome in {REVISION_OUTCOME_SUCCEEDED, REVISION_OUTCOME_UNKNOWN}
        )
        return max(earlier, key=lambda row: row.number, default=None)

    def version_on_probation(self, restored: Revision) -> Revision | None:
        """Return the original of a restored version, if that was still on probation."""
        for _, deployed in self._deployments_of(restored, self.revisions[:-1]):
            verdict = deployed.verdict
            is_open = restored.created_at_ms < verdict.probation_until_ms
            return deployed if is_open and verdict.outcome == REVISION_OUTCOME_SUCCEEDED else None
        return None
