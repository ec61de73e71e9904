"""Applies spec changes, rollbacks and restarts to a Service object.

These functions change only the service that they are given. Conflicts between published ports are
also checked here, so that a request fails immediately instead of waiting for the allocator.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

from swarmpy.core.allocator.ports import addresses_overlap
from swarmpy.core.container.images import (
    NO_DIGESTS,
    changed_digests,
    digests_for,
    next_pins,
    restored_pins,
    set_pins,
)
from swarmpy.core.findings.catalogue.traffic import IDLE_INGRESS_PORTS_TAKEN, INGRESS_PORTS_TAKEN
from swarmpy.core.findings.causes import set_message
from swarmpy.core.model.canary import has_active_canary
from swarmpy.core.model.events import port_name
from swarmpy.core.model.service import (
    MANUAL_ROLLBACK,
    awaits_dependencies,
    is_job,
    is_skipped,
    keep_unhealthy_policy,
    reports_rollback,
    requests_ports,
    with_current_scale,
)
from swarmpy.core.orchestrator.depends_on import is_awaited_to_completion
from swarmpy.core.orchestrator.task_factory import changes_tasks
from swarmpy.core.routes.other_proxies.takeover import taken_ports
from swarmpy.core.stack.image_choice import has_data
from swarmpy.core.update.status import has_working_task, is_known_bad, is_known_good
from swarmpy.errors import InUse
from swarmpy.manager.deploy.history.service_revisions import verdict_of
from swarmpy.manager.queries.selectors import served_routes
from swarmpy.pb.objects_pb2 import (
    CANARY_STATE_BLOCKED,
    CANARY_STATE_FAILED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    ImagePins,
    Service,
)
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import PUBLISH_MODE_MESH, PortConfig
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.table import Table
from swarmpy.store.view import View

_RETRIED = frozenset({CANARY_STATE_BLOCKED, CANARY_STATE_FAILED})
"""The states of a canary that starts again when its update is resumed."""


def reject_taken_ports(
    spec: ServiceSpec, services: Table[Service], ignored_ids: Collection[str]
) -> None:
    """Raise InUse if another service publishes a routing mesh port of `spec`.

    `ignored_ids` are the service that the spec is for, and the services that the same transaction
    changes or removes. The allocator makes the final decision.
    """
    wanted: dict[tuple[int, int], list[PortConfig]] = {}
    for port in _mesh_ports(spec.endpoint.ports):
        wanted.setdefault((port.protocol, port.published), []).append(port)
    for service in (row for _, number in wanted for row in services.by("published", str(number))):
        if service.id in ignored_ids or service.removing:
            continue
        for held in (*_mesh_ports(service.ports), *_mesh_ports(service.spec.endpoint.ports)):
            same = wanted.get((held.protocol, held.published), ())
            if any(addresses_overlap(port.address, held.address) for port in same):
                name = port_name(held.protocol, held.published)
                raise InUse(
                    f"port {name} of service {spec.name!r} is published by service "
                    f"{service.spec.name!r}",
                    remedy="publish another port, or first change the port of that service",
                )


def _mesh_ports(ports: Iterable[PortConfig]) -> Iterator[PortConfig]:
    return (port for port in ports if port.published and port.mode == PUBLISH_MODE_MESH)


def warn_of_takeover(view: View, spec: ServiceSpec) -> None:
    """Warn the caller if writing `spec` takes ports over from the built-in ingress."""
    old = next((row.spec for row in view.services.by("name", spec.name)), None)
    if ports := list(map(str, taken_ports(old, spec, view.nodes))):
        kind = INGRESS_PORTS_TAKEN if served_routes(view) else IDLE_INGRESS_PORTS_TAKEN
        text = f"{'port' if len(ports) == 1 else 'ports'} {' and '.join(ports)}"
        warn(kind(spec.name, ports=",".join(ports), ports_text=text))


def init_service(service: Service, resolved: Mapping[str, str] = NO_DIGESTS) -> Service:
    """Prepare a new service for storing: spec version 1, with nothing allocated.

    `resolved` maps images to the digests that their registries returned.
    """
    service.spec_version = 1
    service.ports_allocated = not requests_ports(service)
    set_pins(service, next_pins(service, service.spec, resolved))
    return service


def set_spec(
    service: Service,
    spec: ServiceSpec,
    view: View,
    resolved: Mapping[str, str] = NO_DIGESTS,
) -> None:
    """Set a service's spec. `resolved` is as in `init_service`.

    Tasks are replaced only if the task spec, a container port or an image digest changed, and
    ports are reallocated only if the endpoint spec changed. Changing only the replica count does
    not create a new version.
    """
    rows = view.tasks.by("service_id", service.id)
    has_new_digest = bool(changed_digests(service, spec, resolved, rows))
    if with_current_scale(service, spec) == service.spec and not has_new_digest:
        service.spec.CopyFrom(spec)
        return
    is_new_version = has_new_digest or changes_tasks(service.spec, spec)
    _keep_as_previous(service, view, is_new_version=is_new_version)
    pins = next_pins(service, spec, resolved, has_data=has_data(spec, rows))
    _replace(service, spec, pins, is_new_version=is_new_version)


def replace_spec(
    service: Service, spec: ServiceSpec, view: View, resolved: Mapping[str, str]
) -> None:
    """Like `set_spec`, but as in Docker the replaced spec always becomes the previous one.

    The status of an update that has ended is cleared, so that clients do not take it for the
    result of this one.
    """
    replaced = Service(spec=service.spec, previous_image_digests=digests_for(service))
    set_spec(service, spec, view, resolved)
    _set_previous(service, replaced)
    if service.rollout.state not in {ROLLOUT_STATE_UPDATING, ROLLOUT_STATE_ROLLING_BACK}:
        service.ClearField("rollout")


def swap_with_previous(
    service: Service, digests: Mapping[str, str], view: View, now_ms: int
) -> None:
    """Roll back as Docker does: the scale is restored too, and a second rollback undoes it."""
    _mark_proven(service, view)
    replaced = Service(spec=service.spec, previous_image_digests=digests_for(service))
    _apply_rollback(service, Service(spec=service.previous_spec).spec, digests, now_ms)
    _set_previous(service, replaced)
    if not is_job(service):
        service.ClearField("rollout")
        _start_rollback(service, now_ms)


def _set_previous(service: Service, replaced: Service) -> None:
    service.previous_spec.CopyFrom(replaced.spec)
    service.ClearField("previous_image_digests")
    service.previous_image_digests.update(replaced.previous_image_digests)


def roll_back(service: Service, digests: Mapping[str, str], now_ms: int) -> None:
    """Restore the previous spec and its image digests. A second rollback does not undo
    the first.
    """
    previous = with_current_scale(service, service.previous_spec)
    service.ClearField("previous_spec")
    service.ClearField("previous_image_digests")
    _apply_rollback(service, previous, digests, now_ms)


def restore_revision(
    service: Service,
    revision: ServiceSpec,
    digests: Mapping[str, str],
    view: View,
    now_ms: int,
) -> None:
    """Restore the spec of a revision and its image digests."""
    spec = with_current_scale(service, revision)
    _keep_as_previous(service, view, is_new_version=True)
    _apply_rollback(service, spec, digests, now_ms)


def prepare_deployment(
    service: Service,
    stored: Service | None,
    dependents: Iterable[ServiceSpec],
    *,
    is_rollback: bool,
) -> None:
    """Set what orders a service within a deployment. `stored` is the service before it.

    This belongs to the deployment's transaction, so that no controller or client acts on the record
    of the previous deployment.
    """
    is_new_version = stored is None or stored.spec_version != service.spec_version
    is_awaited = is_awaited_to_completion(service, dependents)
    service.awaited_to_completion = is_awaited or is_skipped(service)
    if is_rollback and (is_new_version or is_awaited or awaits_dependencies(service)):
        service.restored_version = service.spec_version
    if reports_rollback(service):  # the deployment asks for the version that was restored
        set_message(service.rollout, MANUAL_ROLLBACK)
    if service.dependencies.failure:
        service.dependencies.failure = service.dependencies.failed_task_id = ""


def resume(service: Service, now_ms: int) -> None:
    """Resume updates, whether they were paused by a user or by a failure."""
    service.paused = False
    retry_update(service, now_ms)
    if service.rollout.HasField("image_pull"):
        service.rollout.ClearField("image_pull")


def retry_update(service: Service, now_ms: int) -> None:
    """Continue an update that a failure has paused."""
    if service.rollout.state == ROLLOUT_STATE_PAUSED:
        service.rollout.state = ROLLOUT_STATE_UPDATING
        set_message(service.rollout, "update resumed")
        service.rollout.resumed_at_ms = now_ms
        service.rollout.stalled_at_ms, service.rollout.deadline_exceeded = 0, False
        for field in ("has_crash_loop", "unplaceable", "unplaceable_since_ms"):
            service.rollout.ClearField(field)
    if service.rollout.state == ROLLOUT_STATE_UPDATING and service.rollout.canary.state in _RETRIED:
        service.rollout.ClearField("canary")


def restart(service: Service, view: View) -> None:
    """Replace every task in a rolling update.

    The rollback target does not change.
    """
    _mark_proven(service, view)
    spec = ServiceSpec()
    spec.CopyFrom(service.spec)
    spec.task.force_update += 1
    tasks = view.tasks.by("service_id", service.id)
    pins = next_pins(service, spec, NO_DIGESTS, has_data=has_data(spec, tasks))
    _replace(service, spec, pins, is_new_version=True)


def _keep_as_previous(service: Service, view: View, *, is_new_version: bool) -> None:
    """Make the current version the rollback target, unless it failed, or it is unproven and a safer
    earlier target exists.
    """
    _mark_proven(service, view)
    tasks, verdict = view.tasks.by("service_id", service.id), verdict_of(view, service)
    if service.proven_revision != service.revision:
        if is_known_bad(service, tasks, verdict) or has_active_canary(service):
            return
        is_uncertain = not is_new_version or not has_working_task(service, tasks)
        if is_uncertain and service.HasField("previous_spec"):
            return
    service.previous_spec.CopyFrom(service.spec)
    service.ClearField("previous_image_digests")
    service.previous_image_digests.update(digests_for(service))


def _mark_proven(service: Service, view: View) -> None:
    """Before a change, mark the current revision as proven if it has worked."""
    tasks, verdict = view.tasks.by("service_id", service.id), verdict_of(view, service)
    if is_known_good(service, tasks, verdict) and not is_known_bad(service, tasks, verdict):
        service.proven_revision, service.proven_version = service.revision, service.spec_version


def _apply_rollback(
    service: Service, spec: ServiceSpec, digests: Mapping[str, str], now_ms: int
) -> None:
    keep_unhealthy_policy(spec, service)
    pins = restored_pins(service, spec, digests)
    changes_digests = not spec.no_resolve_image and dict(pins.digests) != dict(digests_for(service))
    is_new_version = changes_digests or changes_tasks(service.spec, spec)
    _replace(service, spec, pins, is_new_version=is_new_version)
    if is_new_version:
        service.restored_version = service.spec_version
        if not is_job(service):
            _start_rollback(service, now_ms)


def _start_rollback(service: Service, now_ms: int) -> None:
    service.rollout.state = ROLLOUT_STATE_ROLLING_BACK
    set_message(service.rollout, MANUAL_ROLLBACK)
    service.rollout.started_at_ms = now_ms
    service.rollout.spec_version = service.spec_version


def _replace(service: Service, spec: ServiceSpec, pins: ImagePins, *, is_new_version: bool) -> None:
    """Set the spec and image pins. With `is_new_version`, start a new spec version."""
    if is_new_version:
        service.spec_version += 1
        service.ClearField("rollout")
    if service.spec.endpoint != spec.endpoint:
        service.ports_allocated = False
        service.allocation_error = ""
    service.spec.CopyFrom(spec)
    set_pins(service, pins)
