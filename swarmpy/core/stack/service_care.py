"""What is said of services apart from their own manifest: how they scale, how many may be away.

It stays when a service's manifest is applied again, which knows nothing of it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Literal, TypeAlias

from swarmpy.core.model.selector import selects
from swarmpy.errors import NotFound
from swarmpy.pb.control_pb2 import ServiceCare, StackChange
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec

Field: TypeAlias = Literal["autoscale", "disruption"]
FIELDS: Mapping[Field, str] = {"autoscale": "autoscaler", "disruption": "disruption budget"}
"""Field of a ServiceSpec, and of a ServiceCare -> what people call the object that says it."""


def keep_care(spec: StackSpec, rows: Mapping[str, Service], unsized: Collection[str]) -> None:
    """Let the services of `spec` keep what was said of them apart, and `unsized` ones their size.

    `rows` are the stack's present services by name.
    """
    for service in spec.services:
        row = rows.get(service.name)
        if row is None:
            continue
        for field in FIELDS:
            if row.spec.HasField(field) and not service.HasField(field):
                getattr(service, field).CopyFrom(getattr(row.spec, field))
        mode = service.WhichOneof("mode") or ""
        if service.name in unsized and row.spec.WhichOneof("mode") == mode:
            getattr(service, mode).replicas = getattr(row.spec, mode).replicas


def take_care(
    spec: StackSpec, rows: Mapping[str, Service], care: Iterable[ServiceCare]
) -> list[StackChange]:
    """Write to the services of `spec` what `care` says of them; return what that changes.

    Present services that `spec` does not name are added to it, as they are but for that.

    Raises:
        NotFound: it is said of no service.
    """
    changes = []
    for one in care:
        named = {service.name for service in spec.services}
        others = [row.spec for name, row in rows.items() if name not in named]
        spec.services.extend(other for other in others if _means(one, other))
        meant = [service for service in spec.services if _means(one, service)]
        if not meant:
            raise _nobody(one)
        actions = {_take(one, service, rows.get(service.name)) for service in meant}
        action = "updated" if len(actions) > 1 else actions.pop()
        kind, name = _said_by(one)
        changes.append(StackChange(kind=kind, name=name, action=action))
    return changes


def _take(care: ServiceCare, service: ServiceSpec, row: Service | None) -> str:
    """Write it to one service, and say what that is to it."""
    [field] = [name for name in FIELDS if care.HasField(name)]
    said = getattr(care, field)
    getattr(service, field).CopyFrom(said)
    if row is None or not row.spec.HasField(field):
        return "created"
    return "unchanged" if getattr(row.spec, field) == said else "updated"


def _means(care: ServiceCare, service: ServiceSpec) -> bool:
    if care.service:
        return service.name == care.service
    return selects(care.tasks, service.task.labels)


def _said_by(care: ServiceCare) -> tuple[str, str]:
    """Return the kind and the name of what says it."""
    [found] = [
        (noun, getattr(care, field).name) for field, noun in FIELDS.items() if care.HasField(field)
    ]
    return found


def _nobody(care: ServiceCare) -> NotFound:
    whom = f"service {care.service!r}" if care.service else "services with its labels"
    kind, name = _said_by(care)
    return NotFound(
        f"{kind} {name!r} is for {whom}, and there is none",
        remedy="apply that first, or in the same command",
    )
