"""Selects the parts of earlier revisions that an automatic rollback writes through the planner.

Each part is one write, so that a refused one does not prevent the others. Writing a part again
changes nothing, so only the leader's memory records what has been tried.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from copy import deepcopy
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from swarmpy.core.container.images import images_of
from swarmpy.core.model.file_versions import (
    REFERENCES,
    family_of,
)
from swarmpy.core.model.service import is_job, phase, runs_to_completion
from swarmpy.core.release.history import file_ids
from swarmpy.core.release.rollback.target import NO_SERVICE, RollbackTarget, rollback_spec
from swarmpy.core.routes.hosts.host_claims import covering_patterns, patterns_of
from swarmpy.core.stack.route_succession import match_set, remainder
from swarmpy.core.storage.model import exclusive_keys, written_keys
from swarmpy.core.storage.writers import shared_source
from swarmpy.errors import InUse, NotFound
from swarmpy.manager.deploy.rollback.exclusions import is_cron_job_of, is_idle
from swarmpy.manager.deploy.rollback.removed_services import retirement_of
from swarmpy.manager.deploy.rollback.restored_files import changed_files
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.http_pb2 import RouteSpec
from swarmpy.pb.objects_pb2 import ChangedService, Config, Retirement, Service, StackRevision
from swarmpy.pb.specs_pb2 import CronJobSpec, ServiceSpec, StackSpec
from swarmpy.store.view import View


class Part(Enum):
    REMOVED_SERVICES = auto()
    ROUTES = auto()
    FILES = auto()
    CRON_JOBS = auto()


@dataclass(frozen=True, slots=True)
class Restoration:
    """One write for the rollback of a revision. Its workloads refer to their files by id."""

    revision_id: str
    part: Part
    spec: StackSpec
    digests: dict[str, str] = field(default_factory=dict)
    removed: set[tuple[str, str]] = field(default_factory=set, compare=False)
    """The kinds and names of the objects that `spec` replaces."""
    retirements: dict[str, Retirement] = field(default_factory=dict)
    """The state in which each of its services is created."""


class Attempt(NamedTuple):
    restoration: Restoration
    refusal: str = ""


class _CronVersion(NamedTuple):
    spec: CronJobSpec
    digests: dict[str, str]


class Restorer:
    """Each method returns its part if that has yet to be tried, and updates the report."""

    def __init__(
        self, view: View, target: RollbackTarget, attempts: Mapping[Part, Attempt]
    ) -> None:
        self._view = view
        self._target = target
        self._attempts = attempts
        self._newest = target.newest
        self._excluded = {x.name: x for row in target.undone for x in row.rollback.excluded}
        for row in filter(is_idle, target.newest.removed.services):  # as release 0.5 recorded it
            self._excluded[row.spec.name] = ChangedService(kept_because="it was not running")
        self.kept: dict[str, str] = {}
        """What stays as deployed -> why."""

    def _new(self, part: Part) -> Restoration:
        return Restoration(self._newest.id, part, StackSpec(name=self._newest.spec.name))

    def _attempt(self, restoration: Restoration) -> Attempt | None:
        attempt = self._attempts.get(restoration.part)
        return attempt if attempt and attempt.restoration == restoration else None

    def _service(self, name: str) -> Service | None:
        rows = self._view.services.by("name", name)
        return next(
            (x for x in rows if x.stack_id == self._newest.stack_id and not x.removing), None
        )

    # --- removed services and networks

    def removed_services(self) -> Restoration | None:
        """Restore all of them or none. Without them, healthy services keep their new version."""
        target, report = self._target, self._newest.rollback
        report.only_failed = self._has_migrated()
        names = {name for name in target.removed_services() if self._service(name) is None}
        missing = []
        for old in (one for one in target.previous.services if one.name in names):
            entry = self._excluded.get(old.name)
            if entry is None and not is_job(Service(spec=old)):
                missing.append(old)
                continue
            self.kept[f"the removal of {old.name}"] = entry.kept_because if entry else ""
            needed = (x.service for one in target.previous.services for x in one.depends_on)
            was_serving = entry is not None and entry.was_healthy
            if was_serving or old.name in needed:
                report.only_failed = True
        restoration = self._new(Part.REMOVED_SERVICES)
        obstacle = self._add_services(restoration, missing) if missing else ""
        sources = map(target.source_of, (NO_SERVICE, *sorted(names)))
        networks = {one.name: one for source in sources for one in source.spec.networks}
        deleted = (one for one in networks.values() if not self._view.networks.by("name", one.name))
        restoration.spec.networks.extend(deleted)
        if restoration.spec.services or restoration.spec.networks:
            if (attempt := self._attempt(restoration)) is None:
                return restoration
            obstacle = obstacle or attempt.refusal or "a command has removed it"
        if obstacle:
            report.only_failed = True
            lost = (*(x.name for x in missing), *(x.name for x in restoration.spec.networks))
            self.kept[f"the removal of {', '.join(lost)}"] = obstacle
        return None

    def _has_migrated(self) -> bool:
        """Return whether an undone revision has succeeded with a migration."""
        succeeded = (row for row in self._target.undone if row.had_succeeded)
        changed = (self._service(x.name) for row in succeeded for x in row.rollback.services)
        return any(map(runs_to_completion, filter(None, changed)))

    def _add_services(self, restoration: Restoration, missing: list[ServiceSpec]) -> str:
        """Add these services, or return why they cannot return."""
        target = self._target
        succeeded = [row for row in target.undone if row.had_succeeded and row.HasField("rollback")]
        if any(all(old.name in row.spec_versions for row in succeeded) for old in missing):
            return "a command has removed it"
        failed = self._service(self._newest.failure.service)
        if failed is None or not phase(failed).is_active:
            return "the failed service is not running"
        if self._has_migrated() and failed.proven_version:
            return "the deployment has run a migration"
        try:
            states = {old.name: retirement_of(self._view, target, old) for old in missing}
        except (InUse, NotFound) as error:
            return error.message
        restoration.retirements.update(states)
        for spec in map(deepcopy, missing):
            restoration.digests.update(_pin(spec, target.source_of(spec.name)))
            needed = [
                one
                for one in spec.depends_on
                if one.service in states or self._view.services.by("name", one.service)
            ]
            spec.ClearField("depends_on")
            spec.depends_on.extend(needed)
            restoration.spec.services.append(spec)
        return ""

    # --- routes

    def routes(self) -> Restoration | None:
        target = self._target
        rows = self._view.routes.by("stack_id", self._newest.stack_id)
        stored = {row.spec.name: row.spec for row in rows if not row.retiring}
        restoration = self._new(Part.ROUTES)
        wanted = rollback_spec(self._newest, target.revisions).routes
        restoration.spec.routes.extend(self._without_lost_hosts(wanted))
        dropped_ids = self._view.stacks.get(self._newest.stack_id).dropped.ids
        declared = {one.name for one in self._newest.spec.routes}
        declared.update(row.spec.name for row in rows if row.id in dropped_ids or row.retiring)
        restoration.removed.update(("route", name) for name in declared)
        specs = {one.name: one for one in restoration.spec.routes}
        if specs != {name: one for name, one in stored.items() if name in declared}:
            if (attempt := self._attempt(restoration)) is None:
                return restoration
            self.kept["the routes"] = attempt.refusal
            return None
        restored = (row for row in rows if row.spec not in self._newest.spec.routes)
        if names := sorted(row.spec.name for row in restored if row.restricted_parts):
            self.kept[f"the access restrictions of {', '.join(names)}"] = ""
        return None

    def _without_lost_hosts(self, routes: Iterable[RouteSpec]) -> Iterator[RouteSpec]:
        """A host that the stack has released, and that another one has now, does not return."""
        own: set[str] = set()
        foreign: set[str] = set()
        for row in self._view.routes:
            hosts = own if row.stack_id == self._newest.stack_id else foreign
            hosts.update(pattern for pattern, _ in patterns_of(row.spec))
        for route in routes:
            lost = RouteSpec()
            for host, match in patterns_of(route):
                if host not in own and not foreign.isdisjoint(covering_patterns(host)):
                    self.kept[f"the removal of {host}"] = "another stack has that host"
                    lost.matches.append(match)
                    lost.matches[-1].hosts[:] = [host] if match.hosts else []
            if rest := (remainder(route, match_set([lost])) if lost.matches else route):
                yield rest

    # --- configs and secrets

    def files(self) -> Restoration | None:
        """Make the content that the restored workloads have the newest version again."""
        restoration = self._new(Part.FILES)
        for change in changed_files(self._view, self._target):
            if change.stays:
                self.kept[change.title] = ""
            if isinstance(row := change.to_write, Config):
                restoration.spec.configs.append(row.spec)
                restoration.spec.configs[-1].name = family_of(row)
            elif row is not None:
                restoration.spec.secrets.append(row.spec)
                restoration.spec.secrets[-1].name = family_of(row)
        if not (restoration.spec.configs or restoration.spec.secrets):
            return None
        if (attempt := self._attempt(restoration)) is None:
            return restoration
        self.kept["the configs and secrets"] = attempt.refusal
        return None

    # --- cron jobs

    def cron_jobs(self, *, must_match_services: bool) -> Restoration | None:
        """Restore all that no command has changed, or none."""
        target = self._target
        before = {x.name: _version(x, target.source_of(x.name)) for x in target.previous.cron_jobs}
        after = {x.name: _version(x, self._newest) for x in self._newest.spec.cron_jobs}
        restoration = self._new(Part.CRON_JOBS)
        for name, old in before.items():
            if old == after.get(name):
                continue
            if name in self._excluded or self._is_overridden(old, after.get(name)):
                self.kept[f"cron job {name}"] = "a command has changed it"
                continue
            self._add_cron_job(restoration, old)
        names = [one.name for one in restoration.spec.cron_jobs]
        if not names:
            return None
        # After a rename, the job would otherwise run twice.
        restores_removed_job = any(name not in after for name in names)
        added = sorted(after.keys() - before.keys()) if restores_removed_job else []
        restoration.removed.update(("cron job", name) for name in added)
        if (attempt := self._attempt(restoration)) is not None:
            obstacle = attempt.refusal
        elif must_match_services:
            obstacle = "they must match the services"
        else:
            obstacle = self._data_obstacle(restoration.spec.cron_jobs, before)
            if not obstacle:
                return restoration
        if obstacle:
            self.kept[f"the cron jobs {', '.join(names)}"] = obstacle
        else:
            restored = {name: target.source_of(name).number for name in (*names, *added)}
            self._newest.rollback.restored.update(restored)
        return None

    def deployed_cron_jobs(self, restored: Collection[str]) -> Restoration | None:
        """Undo `cron_jobs` for the `restored` workloads, because the deployment has recovered."""
        restoration = self._new(Part.CRON_JOBS)
        for job in (one for one in self._newest.spec.cron_jobs if one.name in restored):
            self._add_cron_job(restoration, _version(job, self._newest))
        earlier = (one.name for one in self._target.previous.cron_jobs if one.name in restored)
        restoration.removed.update(("cron job", name) for name in earlier)
        is_needed = restoration.spec.cron_jobs or restoration.removed
        return restoration if is_needed and self._attempt(restoration) is None else None

    def _add_cron_job(self, restoration: Restoration, version: _CronVersion) -> None:
        stored = self._view.cron_jobs.by("name", version.spec.name)
        restoration.spec.cron_jobs.append(version.spec)
        restoration.spec.cron_jobs[-1].suspend = any(row.spec.suspend for row in stored)
        restoration.digests.update(version.digests)

    def _is_overridden(self, old: _CronVersion, new: _CronVersion | None) -> bool:
        """Return whether a cron job has become a service, or was changed after its deployment."""
        if old.spec.name in self._newest.spec_versions:
            return True
        rows = [row for row in self._view.cron_jobs.by("name", old.spec.name) if not row.removing]
        if not rows:
            return new is not None
        return not any(one and is_cron_job_of(rows[0], one.spec) for one in (old, new))

    def _data_obstacle(
        self, jobs: Iterable[CronJobSpec], before: Mapping[str, _CronVersion]
    ) -> str:
        """The changes of a run to its data are not observed, so every run counts as one."""
        find = volume_finder(self._view)
        data = {key for one in jobs for key in exclusive_keys(one.job.task, find)}
        for name, spec in self._new_writers(before):
            has_anonymous = name in before and self._view.volumes.by("workload", name)
            if has_anonymous or shared_source(data, written_keys(spec.task, find)):
                return f"{name} may have changed their data"
        return ""

    def _new_writers(self, before: Mapping[str, _CronVersion]) -> Iterator[tuple[str, ServiceSpec]]:
        """Yield the services that keep a new version, and the new cron jobs that have run."""
        kept = (self._service(x.name) for x in self._newest.rollback.services if x.kept_because)
        yield from ((x.spec.name, x.spec) for x in kept if x and not runs_to_completion(x))
        for revision in self._target.undone:
            for job in revision.spec.cron_jobs:
                if _version(job, revision) != before.get(job.name) and self._may_have_run(job.name):
                    yield job.name, job.job

    def _may_have_run(self, name: str) -> bool:
        for row in self._view.cron_jobs.by("name", name):
            runs_ms = [run.created_at_ms for run in self._view.services.by("cron_job_id", row.id)]
            return max([row.last_scheduled_at_ms, *runs_ms]) >= self._target.released_ms
        return True


def _version(job: CronJobSpec, revision: StackRevision) -> _CronVersion:
    spec = deepcopy(job)
    spec.suspend = spec.resume = False
    return _CronVersion(spec, _pin(spec.job, revision))


def _pin(spec: ServiceSpec, revision: StackRevision) -> dict[str, str]:
    """Let a workload refer to the files of its revision, and return its images' digests."""
    for kind, references in REFERENCES.items():
        ids = file_ids(revision, kind)
        for reference in references(spec.task):
            reference.id = ids.get(reference.name, reference.id)
    digests = revision.image_digests
    return {image: digests[image] for image in images_of(spec.task) if image in digests}
