"""Decides what `stack rollback` keeps of the stack that runs.

It returns code. It keeps the replica counts that commands have set, the passwords of databases,
and the variables and secrets that were changed after the release that it undoes. If nothing else
is left to undo, the user must mean those, so it gives them up in that order.
"""

from collections.abc import Callable, Iterator, Sequence
from copy import deepcopy
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from swarmpy.core.findings.catalogue.values import OLD_VALUE_RETURNS, VALUES_KEPT
from swarmpy.core.model.file_versions import same_content, secret_references
from swarmpy.core.model.service import with_current_scale
from swarmpy.core.release.history import file_ids
from swarmpy.core.release.values import Replacement, later_values, replace_values, returning_values
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.core.storage.passwords import Version, replaced_passwords
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Secret, Service, StackRevision
from swarmpy.pb.specs_pb2 import SecretSpec, StackSpec, TaskSpec

_COMPARED: Final = ("services", "cron_jobs", "routes", "configs", "secrets")


@dataclass(frozen=True)
class ManualRollback:
    """The specs have the contents of their files."""

    target: StackRevision
    target_spec: StackSpec
    running: StackRevision
    running_spec: StackSpec
    releases: Sequence[StackRevision]
    """Oldest first."""
    find_secret: Callable[[str], Secret | None]

    def specs(self) -> tuple[StackSpec, StackSpec]:
        """Return the spec for the new revision, and the same with today's replica counts."""
        with_values = self._with_later_values()
        with_passwords = deepcopy(with_values)
        self._replace(with_passwords, list(self._passwords()))
        scaled = self._with_manual_scales(with_passwords)
        if self._changes_stack(scaled):
            return with_passwords, scaled
        candidates = (with_passwords, with_values, self.target_spec)
        spec = next(filter(self._changes_stack, candidates), with_passwords)
        return spec, spec

    def findings(self, spec: StackSpec) -> Iterator[Finding]:
        """Yield a note for the values that `spec` keeps, and a risk for each that it cannot."""
        old = returning_values(spec, self.running_spec, self._variables)
        secrets = {one.name: one for one in spec.secrets}
        old.update(x.name for x in self._later_secrets if not same_content(x, secrets[x.name]))
        yield from map(OLD_VALUE_RETURNS, sorted(old))
        replacements = [*self._variables, *self._passwords()]
        kept = replace_values(deepcopy(self.target_spec), spec, replacements)
        kept.update(one.name for one in self._later_secrets)
        if names := sorted(kept - old):
            yield VALUES_KEPT(*names)

    @cached_property
    def _undone(self) -> StackRevision:
        """The first release after the target. Without one, the rollback undoes only commands."""
        return next((x for x in self.releases if x.number > self.target.number), self.target)

    @cached_property
    def _variables(self) -> list[Replacement]:
        return later_values(self.target, self._undone, self.running)

    @cached_property
    def _later_secrets(self) -> list[SecretSpec]:
        """The target's secrets that were changed after the undone release, as they are now."""
        ids = file_ids(self._undone, "secret")
        shared = {one.name for one in self.target_spec.secrets} - self._project_files
        found = []
        for secret in (one for one in self.running_spec.secrets if one.name in shared):
            earlier = self.find_secret(ids.get(secret.name, ""))
            if earlier is not None and not same_content(earlier.spec, secret):
                found.append(secret)
        return found

    @cached_property
    def _project_files(self) -> set[str]:
        """The secrets that deliver the project's files, which are code."""
        tasks = [one.task for one in workloads_of(self.target_spec).values()]
        declared = {one.name for x in tasks for one in secret_references(x, delivered=False)}
        return {one.name for task in tasks for one in secret_references(task)} - declared

    def _with_later_values(self) -> StackSpec:
        spec = deepcopy(self.target_spec)
        self._replace(spec, self._variables)
        later = {one.name: one for one in self._later_secrets}
        for secret in spec.secrets:
            if secret.name in later:
                secret.CopyFrom(later[secret.name])
        return spec

    def _replace(self, spec: StackSpec, replacements: Sequence[Replacement]) -> None:
        replace_values(spec, self.running_spec, replacements)
        for secret, original in zip(spec.secrets, self.target_spec.secrets, strict=True):
            if secret.name in self._project_files:
                secret.CopyFrom(original)

    def _passwords(self) -> Iterator[Replacement]:
        """Yield the passwords of databases that have changed since the target."""
        spec = self.target_spec
        running = workloads_of(self.running_spec)
        for name, workload in workloads_of(spec).items():
            if name in running:
                old = _version(spec, workload.task)
                yield from replaced_passwords(old, _version(self.running_spec, running[name].task))

    def _with_manual_scales(self, spec: StackSpec) -> StackSpec:
        """A record has the counts of its time, and whoever chooses it asks for those."""
        if self.target not in self.releases:
            return spec
        deployed = {one.name: one for one in self.releases[-1].spec.services}
        running = {one.name: Service(spec=one) for one in self.running_spec.services}
        scaled = deepcopy(spec)
        for service in (one for one in scaled.services if one.name in deployed.keys() & running):
            current, last = running[service.name], deployed[service.name]
            if with_current_scale(current, last) != last:
                service.CopyFrom(with_current_scale(current, service))
        return scaled

    def _changes_stack(self, spec: StackSpec) -> bool:
        digests = self.running.image_digests
        if any(digests.get(image, x) != x for image, x in self.target.image_digests.items()):
            return True
        return any(
            {one.name: one for one in getattr(spec, table)}
            != {one.name: one for one in getattr(self.running_spec, table)}
            for table in _COMPARED
        )


def _version(spec: StackSpec, task: TaskSpec) -> Version:
    contents = {one.name: one.data for one in spec.secrets}
    return Version(task, lambda reference: contents.get(reference.name))
