"""What differs between deploying a file, some of its services, its variables, and a revision."""

from collections.abc import Iterator, Mapping
from typing import Any

from swarmpy.core.findings.catalogue.values import ROTATION_UNDONE
from swarmpy.core.model.file_versions import REFERENCES, undoes_rotation
from swarmpy.core.release.history import is_good, releases_in
from swarmpy.core.release.merge import with_variable_changes
from swarmpy.core.release.rollback.manual import ManualRollback
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.stack.selection import merged, selected
from swarmpy.core.validation.stack import validate_stack
from swarmpy.manager.deploy import partial_deployment
from swarmpy.manager.deploy.history import stack_revisions
from swarmpy.manager.deploy.history.records import running_stack
from swarmpy.manager.deploy.history.stored import releases_of, revisions_of
from swarmpy.manager.queries.stack_state import Pruning
from swarmpy.manager.queries.stack_variables import readable_values
from swarmpy.manager.storage.preview import Preview
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.pb.objects_pb2 import REVISION_KIND_DEPLOYMENT, REVISION_KIND_VARIABLES
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


class WholeFile:
    """The common kind of request. The others override the steps in which they differ."""

    sets_backups = True
    """Whether it changes the stack's backup setting."""
    starts_stopped_services = True

    def __init__(self, request: DeployStackRequest) -> None:
        self.request = request
        """Without what belongs only to services that it does not deploy."""
        self.file: StackSpec | None = None
        """The whole file, if `request` has only a part of it."""
        self.returned: Mapping[str, int] = {}
        """As in `Composition`, if it deploys a revision."""

    def refreshed(self, view: View, spec: StackSpec) -> StackSpec:
        """Bring a spec up to date that was resolved before the transaction."""
        return spec

    def with_current_settings(self, view: View, spec: StackSpec) -> StackSpec:
        """Return the spec with what has to stay as it is deployed now."""
        return spec

    def with_later_changes(
        self, view: View, stack_id: str, spec: StackSpec
    ) -> tuple[StackSpec, StackSpec]:
        """Return the spec for the revision, and that spec with what commands have changed."""
        for kind, file in _undone_rotations(view, self.request.spec):
            warn(ROTATION_UNDONE(file.name, kind=kind))
        return spec, spec

    def scope(
        self, view: View, stack_id: str, spec: StackSpec, pruning: Pruning
    ) -> tuple[StackSpec, Pruning]:
        """Return the part of the stack to write, and what may be removed."""
        return spec, pruning

    def has_run_migrations(self, view: View, stack_id: str) -> bool:
        return False

    def mark_released(self, tx: Transaction, stack_id: str) -> None:
        """Record the new versions that `stack rollback` can undo."""
        revisions = releases_of(tx.view, stack_id)
        if not any(is_good(row) and not row.rolled_back for row in revisions):
            return
        for old in tx.view.services.by("stack_id", stack_id):
            if (tx.services.find(old.id) or old).spec_version != old.spec_version:
                with tx.services.edit(old.id) as service:
                    service.released_version = service.spec_version

    def with_dependencies(
        self, view: View, stack_id: str, part: StackSpec, plan: StackPlan
    ) -> StackPlan:
        """Return the plan with all the services that have to be started."""
        return plan

    def with_effects(
        self, tx: Transaction, stack_id: str, part: StackSpec, whole: StackSpec, plan: StackPlan
    ) -> StackPlan:
        """Return the plan with its effects on the rest of the stack."""
        return plan

    def check_rest(
        self,
        view: View,
        stack_id: str,
        whole: StackSpec,
        digests: Mapping[str, str],
        preview: Preview,
    ) -> None:
        """Check the written part against the rest of the stack."""


class SomeServices(WholeFile):
    sets_backups = False
    file: StackSpec

    def __init__(self, request: DeployStackRequest) -> None:
        super().__init__(partial_deployment.narrowed(request))
        self.file = request.spec

    def refreshed(self, view: View, spec: StackSpec) -> StackSpec:
        return partial_deployment.whole_stack(view, selected(spec, self.request.services))

    def scope(
        self, view: View, stack_id: str, spec: StackSpec, pruning: Pruning
    ) -> tuple[StackSpec, Pruning]:
        part = selected(spec, self.request.services)
        partial_deployment.reject_pending_removals(view, stack_id, part)
        return part, Pruning(lambda *_: False, ())

    def with_dependencies(
        self, view: View, stack_id: str, part: StackSpec, plan: StackPlan
    ) -> StackPlan:
        return partial_deployment.with_stopped_dependencies(view, stack_id, part, plan)

    def with_effects(
        self, tx: Transaction, stack_id: str, part: StackSpec, whole: StackSpec, plan: StackPlan
    ) -> StackPlan:
        plan = partial_deployment.with_effects(tx, part, whole, plan)
        partial_deployment.warn_of_earlier_failures(tx.view, stack_id, part, plan)
        return plan

    def check_rest(
        self,
        view: View,
        stack_id: str,
        whole: StackSpec,
        digests: Mapping[str, str],
        preview: Preview,
    ) -> None:
        names = self.request.services
        partial_deployment.check(view, self.file, whole, names, preview)
        partial_deployment.warn_of_skipped_migrations(view, stack_id, self.file, names, digests)


class StoredRevision(WholeFile):
    sets_backups = False
    starts_stopped_services = False

    def has_run_migrations(self, view: View, stack_id: str) -> bool:
        return stack_revisions.has_succeeded(view, stack_id, self.request.revision)

    def mark_released(self, tx: Transaction, stack_id: str) -> None:
        """`stack rollback` does not undo a rollback."""


class Rollback(StoredRevision):
    def with_later_changes(
        self, view: View, stack_id: str, spec: StackSpec
    ) -> tuple[StackSpec, StackSpec]:
        revisions = revisions_of(view, stack_id)
        target = next(row for row in revisions if row.number == self.request.revision)
        releases = releases_in(revisions)
        running = running_stack(view, releases)
        files = {kind: view.table(f"{kind}s").by("stack_id", stack_id) for kind in REFERENCES}
        rollback = ManualRollback(target, spec, *running, releases, files)
        recorded, applied = rollback.specs()
        for finding in rollback.findings(recorded):
            warn(finding)
        return recorded, applied


class StoredVariables(WholeFile):
    starts_stopped_services = False

    def with_later_changes(
        self, view: View, stack_id: str, spec: StackSpec
    ) -> tuple[StackSpec, StackSpec]:
        releases = releases_of(view, stack_id)
        # A rollback's revision can have the changes of commands, so only these show the text alone.
        kinds = {REVISION_KIND_DEPLOYMENT, REVISION_KIND_VARIABLES}
        same_text = [row for row in releases if row.spec.source == spec.source]
        earlier = [row for row in same_text if row.kind in kinds] or same_text
        if not earlier:
            return spec, spec
        _, running = running_stack(view, releases)
        applied = with_variable_changes(running, spec, (row.spec for row in earlier))
        used, stored = releases[-1].stored_values.values, readable_values(view, spec.name)
        changed = {value.encode() for name, value in stored.items() if value != used.get(name)}
        for kind, file in _undone_rotations(view, applied):
            if file.data in changed:  # the user has stored the earlier content again
                warn(ROTATION_UNDONE(file.name, kind=kind))
            else:
                rotated = (one for one in getattr(running, f"{kind}s") if one.name == file.name)
                file.CopyFrom(next(rotated, file))
        validate_stack(applied)
        return merged(applied, spec), applied


class SomeServicesOfRevision(SomeServices, StoredRevision):
    """Only a gRPC client can ask for both."""


def kind_of(request: DeployStackRequest) -> WholeFile:
    if request.services:
        return SomeServicesOfRevision(request) if request.revision else SomeServices(request)
    if request.revision:
        return StoredRevision(request) if request.as_stored else Rollback(request)
    return StoredVariables(request) if request.applies_variables else WholeFile(request)


def _undone_rotations(view: View, spec: StackSpec) -> Iterator[tuple[str, Any]]:
    """Yield the kind and the spec of each file that would lose what a command has given it."""
    for kind in REFERENCES:
        for file in getattr(spec, f"{kind}s"):
            if undoes_rotation(file, view.table(f"{kind}s").by("family", file.name)):
                yield kind, file
