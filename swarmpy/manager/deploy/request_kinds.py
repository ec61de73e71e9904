"""What differs between the deployment of a file, of some of its services, and of a revision."""

from collections.abc import Mapping

from swarmpy.core.release.history import is_good
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.stack.selection import selected
from swarmpy.manager.deploy import partial_deployment
from swarmpy.manager.deploy.history import stack_revisions
from swarmpy.manager.queries.stack_state import Pruning
from swarmpy.manager.storage.preview import Preview
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.pb.specs_pb2 import StackSpec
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
        """As in `Release`, if it deploys a revision."""

    def refreshed(self, view: View, spec: StackSpec) -> StackSpec:
        """Bring a spec up to date that was resolved before the transaction."""
        return spec

    def with_current_settings(self, view: View, spec: StackSpec) -> StackSpec:
        """Return the spec with what has to stay as it is deployed now."""
        return spec

    def scope(
        self, view: View, stack_id: str, spec: StackSpec, pruning: Pruning
    ) -> tuple[StackSpec, Pruning]:
        """Return the part of the stack to write, and what may be removed."""
        return spec, pruning

    def has_run_migrations(self, view: View, stack_id: str) -> bool:
        return False

    def mark_released(self, tx: Transaction, stack_id: str) -> None:
        """Record the new versions that `stack rollback` can undo."""
        revisions = stack_revisions.revisions_of(tx.view, stack_id)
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
        """A rollback is no release."""


class SomeServicesOfRevision(SomeServices, StoredRevision):
    """Only a gRPC client can ask for both."""


def kind_of(request: DeployStackRequest) -> WholeFile:
    if request.revision:
        return SomeServicesOfRevision(request) if request.services else StoredRevision(request)
    return SomeServices(request) if request.services else WholeFile(request)
