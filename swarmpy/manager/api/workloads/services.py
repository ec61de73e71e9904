"""Handlers that create, update, scale, remove and list services."""

from collections.abc import Callable, Mapping

from swarmpy.core.container.images import changed_digests, validate_digests
from swarmpy.core.findings.catalogue import rollout
from swarmpy.core.findings.catalogue.images import TAG_MOVED_FOR_DOCKER
from swarmpy.core.model.references import networks_of
from swarmpy.core.model.service import (
    can_be_scaled,
    is_bare,
    is_stateful,
    keep_unhealthy_policy,
    phase,
    resize,
    rules_of,
)
from swarmpy.core.orchestrator.depends_on import reject_dependency_cycle
from swarmpy.core.stack.image_choice import moved_tags_of_docker, tag_moved
from swarmpy.core.stack.plan import NameIndex, resolve_references
from swarmpy.core.stack.reruns import is_running_migration
from swarmpy.core.stack.services import reject_if_removing
from swarmpy.core.stack.volumes import reject_invalid_slot_mounts
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.validation.errors import REPLICAS_MAX
from swarmpy.core.validation.stack import validate_service, validate_service_update
from swarmpy.errors import AlreadyExists, InUse, InvalidInput, WrongState
from swarmpy.manager.api.lookup import assign_namespace, prune_stack, reject_stale
from swarmpy.manager.api.volumes import remove_service_volumes
from swarmpy.manager.api.workloads.service_changes import (
    init_service,
    reject_taken_ports,
    replace_spec,
    set_spec,
    warn_of_takeover,
)
from swarmpy.manager.api.workloads.stop import reject_if_stopped
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.history.probation import continue_probation
from swarmpy.manager.deploy.history.service_revisions import record_revision
from swarmpy.manager.events import record_service_update, record_user_action
from swarmpy.manager.kubernetes.derived import Part, owners_of
from swarmpy.manager.queries.image_pins import record_platforms
from swarmpy.manager.queries.service_status import service_lookup
from swarmpy.manager.queries.stack_state import dependencies_of, relevant_files
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.storage.preview import check_update
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    GetServiceRequest,
    ListServicesRequest,
    ListServicesResponse,
    RemoveServiceRequest,
    RemoveServiceResponse,
    ScaleServiceRequest,
    ServiceTally,
    UpdateServiceRequest,
)
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def _tally(replicas: Replicas) -> ServiceTally:
    return ServiceTally(
        service_id=replicas.service.id,
        running=replicas.ready,
        wanted=replicas.progress[1],
        completed=replicas.completed,
    )


def _can_release_name(view: View, service: Service) -> bool:
    """Kubernetes objects, stable task names and their volumes are tied to the service's name."""
    return (
        rules_of(service.spec).is_docker
        and not (service.removing or is_stateful(service) or is_bare(service))
        and not owners_of(view, Part("service", service.spec.name))
    )


def _warn_of_moved_tags(
    view: View, service: Service, spec: ServiceSpec, resolved: Mapping[str, str]
) -> None:
    """Pushing an image to the swarm asks to run it."""
    tasks = view.tasks.by("service_id", service.id)
    for tag, digest in moved_tags_of_docker(service, spec, resolved, tasks):
        if all(row.content_id != digest for row in view.pushed_images):
            warn(tag_moved(TAG_MOVED_FOR_DOCKER, [spec.name], tag, digest))


class Services:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def create_service(self, request: CreateServiceRequest) -> Service:
        validate_service(request.spec)
        service_id = self._ctx.ids.new_id()

        def decide(tx: Transaction) -> None:
            for taken in tx.view.services.by("name", request.spec.name):
                reject_if_removing(taken)
                raise AlreadyExists.named("service", request.spec.name)
            spec = resolve_references(request.spec, names_for(request.spec, tx.view))
            reject_taken_ports(spec, tx.view.services, ())
            warn_of_takeover(tx.view, spec)
            reject_invalid_slot_mounts([(spec.name, spec)], volume_finder(tx.view))
            reject_dependency_cycle([spec], dependencies_of(tx.view, [spec]))
            service = init_service(Service(id=service_id, spec=spec))
            assign_namespace(tx.view, [service])
            record_revision(tx, tx.services.create(service), "created", self._ctx.ids)

        if request.dry_run:
            await self._ctx.dry_run(decide)
            return Service()
        await self._ctx.write(decide)
        return self._ctx.store.view.services.get(service_id)

    async def update_service(self, request: UpdateServiceRequest) -> Service:
        """Replace the spec.

        Raises:
            Conflict: the request has a version, and the service has changed since.
        """
        validate_digests(request.image_digests)

        def change(tx: Transaction, service: Service) -> None:
            reject_stale(f"service {service.spec.name!r}", service.version, request.version)
            validate_service_update(service.spec, request.spec)
            spec = resolve_references(request.spec, names_for(request.spec, tx.view), service)
            keep_unhealthy_policy(spec, service)
            reject_taken_ports(spec, tx.view.services, (service.id,))
            warn_of_takeover(tx.view, spec)
            reject_invalid_slot_mounts([(spec.name, spec)], volume_finder(tx.view))
            reject_dependency_cycle([spec], dependencies_of(tx.view, [spec]))
            check_update(tx.view, service, Service(spec=spec))
            tasks, digests = tx.view.tasks.by("service_id", service.id), request.image_digests
            is_changed = spec != service.spec or changed_digests(service, spec, digests, tasks)
            if spec.task != service.spec.task and is_running_migration(service, tasks):
                warn(rollout.UPDATE_INTERRUPTS_MIGRATION(spec.name))
            if request.always_keep_previous:
                reject_if_stopped(service)
                _warn_of_moved_tags(tx.view, service, spec, digests)
                replace_spec(service, spec, tx.view, digests)
            elif is_changed:
                set_spec(service, spec, tx.view, digests)
            if is_changed:
                continue_probation(tx, service, self._ctx.now_ms)
                record_platforms(tx, service, self._ctx.image_platforms)
                record_service_update(self._ctx, tx, service, request.reason or "updated")

        return await edit_service(self._ctx, request.service, change, dry_run=request.dry_run)

    async def scale_service(self, request: ScaleServiceRequest) -> Service:
        if request.replicas > REPLICAS_MAX:
            raise InvalidInput(
                f"invalid replicas {request.replicas}: expected at most {REPLICAS_MAX}"
            )

        def change(_tx: Transaction, service: Service) -> None:
            if not can_be_scaled(service):
                raise WrongState(
                    f"service {service.spec.name!r} cannot be scaled: it is not replicated, "
                    "stateful or a replicated job",
                    remedy="see its mode: swarmpy service inspect " + service.spec.name,
                )
            resize(service.spec, request.replicas)  # no new version, so a rollback ignores it

        return await edit_service(self._ctx, request.service, change)

    async def remove_service(self, request: RemoveServiceRequest) -> RemoveServiceResponse:
        """Mark a service for removal. It is deleted once its tasks have stopped. Idempotent."""

        def decide(tx: Transaction) -> RemoveServiceResponse:
            found = tx.view.services.resolve(request.service)
            with tx.services.edit(found.id) as service:
                service.removing = True
                if request.release_name and _can_release_name(tx.view, found):
                    service.spec.name = f"{found.spec.name[:46]}-{found.id}"
            if request.volumes:
                remove_service_volumes(tx, found.id)
            if not (found.removing or is_bare(found)):  # each `docker run` has a bare service
                record_user_action(self._ctx, tx, found, "Removed", with_data=request.volumes)
            if request.prune_stack:
                prune_stack(tx, found.stack_id)
            return RemoveServiceResponse(id=found.id)

        return await self._ctx.write(decide)

    async def list_services(self, request: ListServicesRequest) -> ListServicesResponse:
        view = await self._ctx.read()
        if request.stack:
            services = view.services.by("stack_id", view.stacks.resolve(request.stack).id)
        else:
            services = list(view.services)
        tallies = map(_tally, map(service_lookup(view).replicas_of, services))
        return ListServicesResponse(services=services, tallies=tallies)

    async def get_service(self, request: GetServiceRequest) -> Service:
        return (await self._ctx.read()).services.resolve(request.service)


async def edit_service(
    ctx: ManagerContext,
    reference: str,
    change: Callable[[Transaction, Service], None],
    *,
    dry_run: bool = False,
) -> Service:
    """Change one service in one transaction and return the result. `dry_run` commits nothing.

    Raises:
        NotFound, Ambiguous: the reference matches no service, or several.
        InUse: the service is being removed.
    """

    def decide(tx: Transaction) -> str:
        found = tx.view.services.resolve(reference)
        if found.removing:
            raise InUse(
                f"service {found.spec.name!r} is being removed",
                remedy="create it again after the removal has finished",
            )
        with tx.services.edit(found.id) as service:
            change(tx, service)
        if phase(found).is_stopped:
            warn(rollout.SERVICE_STAYS_STOPPED(found.spec.name))
        return found.id

    service_id = await (ctx.dry_run(decide) if dry_run else ctx.write(decide))
    return ctx.store.view.services.get(service_id)


def names_for(spec: ServiceSpec, view: View) -> NameIndex:
    """Return the networks, configs and secrets that a spec's references can resolve to."""
    references = networks_of((spec,))
    networks = [row for name in references for row in view.networks.by("name", name)]
    networks += filter(None, map(view.networks.find, references))
    return NameIndex.of(
        networks,
        relevant_files(view.configs, (), (spec,)),
        relevant_files(view.secrets, (), (spec,)),
    )
