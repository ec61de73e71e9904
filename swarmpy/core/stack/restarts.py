"""Adds to a plan the restarts that `restart: true` in `depends_on` asks for.

A restart is a new version, so it waits until the dependency's update has finished.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from copy import deepcopy
from dataclasses import replace

from swarmpy.core.container.images import changed_digests
from swarmpy.core.model.service import can_restart, restarted_with
from swarmpy.core.orchestrator.task_factory import changes_tasks
from swarmpy.core.stack.plan import StackPlan
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec


def with_restarts(
    planned: StackPlan,
    services: Sequence[Service],
    tasks_of: Callable[[str], Iterable[Task]],
    digests: Mapping[str, str],
) -> StackPlan:
    """Return the plan with those restarts. `services` are the stored ones of the manifest."""
    updates = dict(planned.update_services)
    specs = {row.id: updates.get(row.id, row.spec) for row in services}
    if not any(one.restart for spec in specs.values() for one in spec.depends_on):
        return planned
    updated = [
        row.spec.name
        for row in services
        if _is_edited(row.spec, specs[row.id])
        or changed_digests(row, specs[row.id], digests, tasks_of(row.id))
    ]
    candidates = {row.spec.name: row for row in services if can_restart(row)}
    causes = restarted_with(updated, [specs[row.id] for row in candidates.values()])
    changes = deepcopy(planned.changes)
    for change in changes:
        if change.kind == "service" and change.name in causes:
            service = candidates[change.name]
            spec = updates[service.id] = deepcopy(specs[service.id])
            spec.task.force_update += 1
            change.action = "updated"
            change.fields.add(field="restart", after=f"after {causes[change.name]}")
    return replace(planned, update_services=tuple(updates.items()), changes=changes)


def _is_edited(old: ServiceSpec, new: ServiceSpec) -> bool:
    """A retry does not count, so that an unchanged file replaces no task that works."""
    without_retry = deepcopy(new)
    without_retry.task.force_update = old.task.force_update
    return changes_tasks(old, without_retry)
