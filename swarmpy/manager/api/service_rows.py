"""What happens to a Service row when its spec is set. Pure but for the row it writes to.

Refuses, at once, a published port that another service has: nobody wants to wait for that.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from swarmpy.core.allocator.ports import share_address
from swarmpy.core.container.images import (
    NO_DIGESTS,
    changed_digests,
    digests_for,
    next_pins,
    restored_pins,
    set_pins,
)
from swarmpy.core.model.events import port_name
from swarmpy.core.model.service import in_present_size
from swarmpy.core.update.status import has_come_up, has_failed_to_come_up, has_working_task
from swarmpy.errors import InUse
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    ImagePins,
    Service,
    Task,
)
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import PUBLISH_MODE_MESH, PortConfig


def refuse_taken_ports(
    spec: ServiceSpec, services: Iterable[Service], passed_over: Collection[str]
) -> None:
    """Raise InUse when a mesh port of `spec` is published by another service.

    `passed_over` are ids of services that do not stand in the way: the one the spec is for,
    and those that the same transaction changes or removes. The allocator has the last word.
    """
    wanted: dict[tuple[int, int], list[PortConfig]] = {}
    for port in _mesh(spec.endpoint.ports):
        wanted.setdefault((port.protocol, port.published), []).append(port)
    if not wanted:
        return
    for service in services:
        if service.id in passed_over or service.removing:
            continue
        for held in (*_mesh(service.ports), *_mesh(service.spec.endpoint.ports)):
            same = wanted.get((held.protocol, held.published), ())
            if any(share_address(port.address, held.address) for port in same):
                name = port_name(held.protocol, held.published)
                raise InUse(
                    f"port {name} of service {spec.name!r} is published by service "
                    f"{service.spec.name!r}",
                    remedy="publish another port, or remove that service: "
                    f"swarmpy service rm {service.spec.name}",
                )


def _mesh(ports: Iterable[PortConfig]) -> Iterator[PortConfig]:
    return (port for port in ports if port.published and port.mode == PUBLISH_MODE_MESH)


def begin(service: Service, resolved: Mapping[str, str] = NO_DIGESTS) -> Service:
    """Make a new row ready to be stored: its first version, nothing allocated.

    `resolved` maps images to the digests that their registries returned.
    """
    service.spec_version = 1
    service.ports_allocated = False
    set_pins(service, next_pins(service, service.spec, resolved))
    return service


def set_spec(
    service: Service,
    spec: ServiceSpec,
    tasks: Iterable[Task],
    resolved: Mapping[str, str] = NO_DIGESTS,
) -> None:
    """Make `spec` what the service shall be; `tasks` are all it has, `resolved` is as in `begin`.

    Tasks are replaced only when their spec or an image's digest has changed, and ports are looked
    at again only when what the service publishes has. A new size alone is no new version.
    """
    rows = list(tasks)
    has_new_digest = bool(changed_digests(service, spec, resolved, rows))
    if in_present_size(service, spec) == service.spec and not has_new_digest:
        service.spec.CopyFrom(spec)
        return
    changes_tasks = has_new_digest or service.spec.task != spec.task
    _keep_as_previous(service, rows, changes_tasks=changes_tasks)
    _replace(service, spec, next_pins(service, spec, resolved), changes_tasks=changes_tasks)


def roll_back(service: Service, digests: Mapping[str, str], now_ms: int) -> None:
    """Put the previous spec back, with the digests that it ran. Rolling back twice is not rolling
    forward.
    """
    previous = in_present_size(service, service.previous_spec)
    service.ClearField("previous_spec")
    service.ClearField("previous_image_digests")
    _turn_back(service, previous, digests, now_ms)


def return_to(
    service: Service,
    revision: ServiceSpec,
    digests: Mapping[str, str],
    tasks: Iterable[Task],
    now_ms: int,
) -> None:
    """Put the spec of a revision back, with the digests that it ran."""
    spec = in_present_size(service, revision)
    _keep_as_previous(service, list(tasks), changes_tasks=True)
    _turn_back(service, spec, digests, now_ms)


def resume(service: Service, now_ms: int) -> None:
    """Let updates go on: those that somebody paused, and one that paused because it failed."""
    service.paused = False
    if service.rollout.state == ROLLOUT_STATE_PAUSED:
        service.rollout.state = ROLLOUT_STATE_UPDATING
        service.rollout.message = "it was resumed"
        service.rollout.resumed_at_ms = now_ms


def restart(service: Service, tasks: Iterable[Task]) -> None:
    """Have every task replaced, as an update would; `tasks` are all it has.

    That is no other version: what a rollback returns to stays what it is.
    """
    _note_success(service, list(tasks))
    spec = ServiceSpec()
    spec.CopyFrom(service.spec)
    spec.task.force_update += 1
    _replace(service, spec, next_pins(service, spec, NO_DIGESTS), changes_tasks=True)


def _keep_as_previous(service: Service, tasks: Sequence[Task], *, changes_tasks: bool) -> None:
    """Make the version that is about to be replaced the target of a rollback, unless it failed, or
    it is unproven and an earlier target exists that is safer.
    """
    _note_success(service, tasks)
    if service.proven_revision != service.revision:
        if has_failed_to_come_up(service, tasks):
            return
        is_doubtful = not changes_tasks or not has_working_task(service, tasks)
        if is_doubtful and service.HasField("previous_spec"):
            return
    service.previous_spec.CopyFrom(service.spec)
    service.ClearField("previous_image_digests")
    service.previous_image_digests.update(digests_for(service))


def _note_success(service: Service, tasks: Sequence[Task]) -> None:
    """Remember that what the service is now has come up, if it has: it is about to change."""
    if has_come_up(service, tasks) and not has_failed_to_come_up(service, tasks):
        service.proven_revision = service.revision


def _turn_back(
    service: Service, spec: ServiceSpec, digests: Mapping[str, str], now_ms: int
) -> None:
    pins = restored_pins(service, spec, digests)
    changes_digests = not spec.no_resolve_image and dict(pins.digests) != dict(digests_for(service))
    changes_tasks = changes_digests or service.spec.task != spec.task
    _replace(service, spec, pins, changes_tasks=changes_tasks)
    if changes_tasks:
        service.rollout.state = ROLLOUT_STATE_ROLLING_BACK
        service.rollout.message = "rollback was asked for"
        service.rollout.started_at_ms = now_ms
        service.rollout.spec_version = service.spec_version


def _replace(service: Service, spec: ServiceSpec, pins: ImagePins, *, changes_tasks: bool) -> None:
    """Set the spec and its pins; with `changes_tasks`, as a new version that replaces tasks."""
    if changes_tasks:
        service.spec_version += 1
        service.ClearField("rollout")
    if service.spec.endpoint != spec.endpoint:
        service.ports_allocated = False
        service.allocation_error = ""
    service.spec.CopyFrom(spec)
    set_pins(service, pins)
