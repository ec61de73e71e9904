"""Adds the services whose image digests change to a stack's plan."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from swarmpy.core.container.images import changed_digests
from swarmpy.core.stack.plan import StackPlan
from swarmpy.pb.control_pb2 import FieldChange, StackChange
from swarmpy.pb.objects_pb2 import Service, Task


def with_digests(
    planned: StackPlan,
    services: Iterable[Service],
    tasks_of: Callable[[str], Iterable[Task]],
    resolved: Mapping[str, str],
) -> StackPlan:
    """Return the plan with an update for each of its services whose digests change.

    `services` holds at least those in the manifest; `tasks_of` returns the tasks of a service id.
    """
    if not resolved:
        return planned
    by_name = {service.spec.name: service for service in services}
    updates = dict(planned.update_services)
    changes = []
    for planned_change in planned.changes:
        change = StackChange()
        change.CopyFrom(planned_change)
        changes.append(change)
        if change.kind != "service" or change.action not in {"updated", "unchanged"}:
            continue
        service = by_name[change.name]
        spec = updates.get(service.id, service.spec)
        for image, (old, new) in changed_digests(
            service, spec, resolved, tasks_of(service.id)
        ).items():
            updates[service.id] = spec
            change.action = "updated"
            change.fields.append(digest_change(image, old, new))
    return replace(planned, update_services=tuple(updates.items()), changes=tuple(changes))


def digest_change(image: str, old: str, new: str) -> FieldChange:
    return FieldChange(field=f"digest[{image}]", before=old, after=new)
