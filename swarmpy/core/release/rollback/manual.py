"""Decides what `stack rollback` keeps of the stack that runs.

It returns code. It keeps the replica counts that commands have set, the passwords of databases,
the variables and secrets that were changed after the release that it undoes, and the rotations
from before that. If nothing else is left to undo, the user must mean those, so it gives them up
in that order.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final, NamedTuple

from swarmpy.core.findings.catalogue.values import OLD_VALUE_RETURNS, VALUES_KEPT
from swarmpy.core.model.binds import PROJECT_FILE_LABEL
from swarmpy.core.model.file_versions import (
    File,
    family_of,
    same_content,
    secret_references,
    version_number,
)
from swarmpy.core.model.service import with_current_scale
from swarmpy.core.release.history import file_ids
from swarmpy.core.release.values import Replacement, later_values, replace_values, returning_values
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.core.storage.passwords import Version, replaced_passwords
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Service, StackRevision
from swarmpy.pb.specs_pb2 import StackSpec, TaskSpec

_COMPARED: Final = ("services", "cron_jobs", "routes", "configs", "secrets")


class RollbackSpecs(NamedTuple):
    recorded: StackSpec
    """For the new revision."""
    applied: StackSpec
    """The same, with the replica counts that commands have set."""


@dataclass(frozen=True)
class ManualRollback:
    """The specs have the contents of their files."""

    target: StackRevision
    target_spec: StackSpec
    running: StackRevision
    running_spec: StackSpec
    releases: Sequence[StackRevision]
    """Oldest first."""
    files: Mapping[str, Sequence[File]]
    """"config" or "secret" -> all versions that the stack has."""

    def specs(self) -> RollbackSpecs:
        """Return the choice that keeps the most of what runs, and still undoes something."""
        with_values = self._with_later_values()
        with_passwords = deepcopy(with_values)
        self._replace(with_passwords, list(self._passwords()))
        usual = RollbackSpecs(with_passwords, self._with_manual_scales(with_passwords))
        if self._changes_stack(usual.applied):
            return usual
        for spec in (with_passwords, with_values, self.target_spec):
            applied = spec if self._may_undo_scales else self._with_manual_scales(spec)
            if self._changes_stack(applied):
                return RollbackSpecs(spec, applied)
        return usual

    def findings(self, spec: StackSpec) -> Iterator[Finding]:
        """Yield a note for the values that `spec` keeps, and a risk for each that it cannot."""
        old = returning_values(spec, self.running_spec, self._variables)
        secrets = {one.name: one for one in spec.secrets}
        old.update(x.name for x in self._kept_secrets if not same_content(x, secrets[x.name]))
        yield from map(OLD_VALUE_RETURNS, sorted(old))
        replacements = [*self._variables, *self._passwords()]
        kept = replace_values(deepcopy(self.target_spec), spec, replacements)
        kept.update(one.name for one in self._kept_secrets)
        configs = {one.name: one for one in self.target_spec.configs}
        kept.update(x.name for x in spec.configs if not same_content(x, configs[x.name]))
        if names := sorted(kept - old):
            yield VALUES_KEPT(*names)

    @property
    def _may_undo_scales(self) -> bool:
        """Whether the target is the current release or a record, which only `--to` can choose.

        After an automatic rollback, a plain `stack rollback` finds nothing to undo, and that must
        not make it end a scale.
        """
        return self.target not in self.releases[:-1]

    @cached_property
    def _undone(self) -> StackRevision:
        """The first release after the target. Without one, the rollback undoes only commands."""
        return next((x for x in self.releases if x.number > self.target.number), self.target)

    @cached_property
    def _variables(self) -> list[Replacement]:
        return later_values(self.target, self._undone, self.running)

    @cached_property
    def _kept_secrets(self) -> list[Any]:
        """The target's secrets that get another content, each with that."""
        found = {one.name: one for one in self._earlier_rotations("secret")}
        ids, by_id = file_ids(self._undone, "secret"), {x.id: x for x in self.files["secret"]}
        for secret in self.running_spec.secrets:
            earlier = by_id.get(ids.get(secret.name, ""))
            if earlier is not None and not same_content(earlier.spec, secret):
                found[secret.name] = secret
        return [
            found[one.name]
            for one in self.target_spec.secrets
            if one.name in found and PROJECT_FILE_LABEL not in one.labels  # those are code
            if not same_content(one, found[one.name])
        ]

    def _earlier_rotations(self, kind: str) -> Iterator[Any]:
        """Yield the contents that commands set between the target and the undone release."""
        since_ms, until_ms = self.target.created_at_ms, self._undone.created_at_ms
        rotated = (row for row in self.files[kind] if row.is_rotated)
        for row in sorted(rotated, key=version_number):
            if since_ms < row.created_at_ms <= until_ms:
                spec = deepcopy(row.spec)
                spec.name = family_of(row)
                yield spec

    @cached_property
    def _delivered_files(self) -> set[str]:
        """The secrets whose files are written to a node's directory, and must stay as they were."""
        tasks = [one.task for one in workloads_of(self.target_spec).values()]
        declared = {one.name for x in tasks for one in secret_references(x, delivered=False)}
        return {one.name for task in tasks for one in secret_references(task)} - declared

    def _with_later_values(self) -> StackSpec:
        spec = deepcopy(self.target_spec)
        self._replace(spec, self._variables)
        _set_contents(spec.configs, self._earlier_rotations("config"))
        _set_contents(spec.secrets, self._kept_secrets)
        return spec

    def _replace(self, spec: StackSpec, replacements: Sequence[Replacement]) -> None:
        replace_values(spec, self.running_spec, replacements)
        for secret, original in zip(spec.secrets, self.target_spec.secrets, strict=True):
            if secret.name in self._delivered_files:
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


def _set_contents(files: Iterable[Any], contents: Iterable[Any]) -> None:
    by_name = {one.name: one for one in contents}
    for file in files:
        if file.name in by_name:
            file.CopyFrom(by_name[file.name])


def _version(spec: StackSpec, task: TaskSpec) -> Version:
    contents = {one.name: one.data for one in spec.secrets}
    return Version(task, lambda reference: contents.get(reference.name))
