"""Handlers that roll back, pause, resume, promote and restart services, and list revisions."""

from copy import deepcopy

from swarmpy.core.auth.masks import Masks
from swarmpy.core.model.canary import can_promote
from swarmpy.core.model.file_versions import following_references, newest_of
from swarmpy.core.model.references import resolve_references
from swarmpy.core.update.canary import promote
from swarmpy.errors import NotFound, WrongState
from swarmpy.manager.api.lookup import reject_stale
from swarmpy.manager.api.workloads.service_changes import (
    restart,
    restore_revision,
    resume,
    roll_back,
    swap_with_previous,
)
from swarmpy.manager.api.workloads.services import edit_service, names_for
from swarmpy.manager.api.workloads.stop import reject_if_stopped
from swarmpy.manager.auth.rbac import namespace_of
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.deploy.history.probation import continue_probation, good_revision_instead
from swarmpy.manager.deploy.history.service_revisions import reopen_verdict
from swarmpy.manager.events import record_service_update
from swarmpy.manager.queries.image_pins import digests_of_revision
from swarmpy.manager.queries.stack_variables import values_to_hide
from swarmpy.manager.storage.preview import check_update, warn_of_restart
from swarmpy.pb.control_pb2 import (
    ListRevisionsRequest,
    ListRevisionsResponse,
    PauseServiceRequest,
    PromoteServiceRequest,
    RestartServiceRequest,
    ResumeServiceRequest,
    RollbackServiceRequest,
)
from swarmpy.pb.objects_pb2 import Revision, Service
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


class Rollouts:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def rollback_service(self, request: RollbackServiceRequest) -> Service:
        """Restore the spec from before the last update, or the spec of a given revision.

        Raises:
            WrongState: there is no previous spec.
            NotFound: the revision does not exist, or references a deleted object.
        """

        def change(tx: Transaction, service: Service) -> None:
            reject_stale(f"service {service.spec.name!r}", service.version, request.version)
            if request.revision:
                spec = _revision(tx.view, service, request.revision).spec
                resolved = resolve_references(spec, names_for(spec, tx.view))
                digests = digests_of_revision(tx.view, service, spec, request.revision)
                restore_revision(service, resolved, digests, tx.view, self._ctx.now_ms)
                reason = f"rolled back to revision {request.revision}"
            else:
                _require_previous(service)
                digests = dict(service.previous_image_digests) or digests_of_revision(
                    tx.view, service, service.previous_spec, service.revision - 1
                )
                if request.swap:
                    reject_if_stopped(service)
                    swap_with_previous(service, digests, tx.view, self._ctx.now_ms)
                else:
                    if good := good_revision_instead(tx.view, service):
                        service.previous_spec.CopyFrom(_with_todays_files(tx.view, good.spec))
                        digests = digests_of_revision(tx.view, service, good.spec, good.number)
                    roll_back(service, digests, self._ctx.now_ms)
                reason = "rolled back"
            check_update(tx.view, tx.view.services.get(service.id), service)
            record_service_update(self._ctx, tx, service, reason)

        return await edit_service(self._ctx, request.service, change)

    async def pause_service(self, request: PauseServiceRequest) -> Service:
        """Pause the current update, and any later one, until the service is resumed."""

        def change(_tx: Transaction, service: Service) -> None:
            service.paused = True

        return await edit_service(self._ctx, request.service, change)

    async def resume_service(self, request: ResumeServiceRequest) -> Service:
        """Resume updates. An update that paused because it failed is retried."""

        def change(tx: Transaction, service: Service) -> None:
            resume(service, self._ctx.now_ms)
            reopen_verdict(tx, service, self._ctx.now_ms)

        return await edit_service(self._ctx, request.service, change)

    async def promote_service(self, request: PromoteServiceRequest) -> Service:
        """End the service's canary and continue its update, even if that is paused.

        Raises:
            WrongState: the update is not waiting for a canary.
        """

        def change(tx: Transaction, service: Service) -> None:
            if not can_promote(service):
                raise WrongState(
                    f"service {service.spec.name!r} has no canary to promote",
                    remedy="a canary runs during an update of a service that has "
                    "x-swarmpy.update.canary; see swarmpy service ls",
                )
            apply_actions(tx, [promote(service)], self._ctx.ids, self._ctx.now_ms)
            resume(service, self._ctx.now_ms)
            reopen_verdict(tx, service, self._ctx.now_ms)

        return await edit_service(self._ctx, request.service, change)

    async def restart_service(self, request: RestartServiceRequest) -> Service:
        """Replace every task in a rolling update. A job runs again."""

        def change(tx: Transaction, service: Service) -> None:
            reject_if_stopped(service)
            warn_of_restart(tx.view, service)
            restart(service, tx.view)
            continue_probation(tx, service, self._ctx.now_ms)
            record_service_update(self._ctx, tx, service, "restarted")

        return await edit_service(self._ctx, request.service, change)

    async def list_revisions(self, request: ListRevisionsRequest) -> ListRevisionsResponse:
        view = await self._ctx.read()
        service = view.services.resolve(request.service)
        rows = view.revisions.by("service_id", service.id)
        response = ListRevisionsResponse(revisions=sorted(rows, key=lambda row: row.number))
        if request.hide_stored:
            stored = values_to_hide(view, namespace_of(view, service), self._ctx.git_backend)
            Masks(stored, only_stored=True).hide(response)
        return response


def _revision(view: View, service: Service, number: int) -> Revision:
    rows = view.revisions.by("service_id", service.id)
    found = next((row for row in rows if row.number == number), None)
    if found is None:
        available = ", ".join(str(row.number) for row in sorted(rows, key=lambda row: row.number))
        raise NotFound(
            f"service {service.spec.name!r} has no revision {number}; "
            f"available: {available or 'none'}",
            remedy=f"swarmpy service history {service.spec.name}",
        )
    return found


def _with_todays_files(view: View, spec: ServiceSpec) -> ServiceSpec:
    """Return an earlier spec that keeps the rotations of its configs and secrets."""
    spec = deepcopy(spec)
    for table, reference in following_references(spec.task):
        newest = newest_of(view.table(table).by("family", reference.name))
        if newest is not None and newest.is_rotated:
            reference.id = newest.id
    return resolve_references(spec, names_for(spec, view))


def _require_previous(service: Service) -> None:
    if not service.HasField("previous_spec"):
        raise WrongState(
            f"service {service.spec.name!r} has no previous spec to roll back to",
            remedy="it was never updated, was already rolled back, or no earlier version became "
            f"ready; for other revisions: swarmpy service history {service.spec.name}",
        )
