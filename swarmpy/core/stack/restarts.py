"""Adds to a plan the restarts that `restart: true` in `depends_on` and a share's new options need.

A restart is a new version, so it waits until the dependency's update has finished.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from copy import deepcopy
from dataclasses import replace

from swarmpy.core.container.images import changed_digests
from swarmpy.core.model.service import can_restart, restarted_with
from swarmpy.core.model.volumes import mounted_volumes
from swarmpy.core.orchestrator.task_factory import changes_tasks
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.storage.volumes.options import has_new_share_options
from swarmpy.pb.objects_pb2 import Service, Task, Volume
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
    return _restarting(planned, services, {name: f"after {one}" for name, one in causes.items()})


def with_share_restarts(
    planned: StackPlan, services: Sequence[Service], volumes: Callable[[str], Volume]
) -> StackPlan:
    """Return the plan with the restarts of the services whose shares get new options.

    `volumes` returns a stored volume by its id.
    """
    shares = {
        spec.name
        for volume_id, spec in planned.update_volumes
        if has_new_share_options(spec, volumes(volume_id).spec)
    }
    if not shares:
        return planned
    updates, reasons = dict(planned.update_services), {}
    for row in filter(can_restart, services):
        spec = updates.get(row.id, row.spec)
        mounted = shares.intersection(mounted_volumes(spec.task))
        if mounted and not changes_tasks(row.spec, spec):
            reasons[spec.name] = f"for the new options of {min(mounted)}"
    return _restarting(planned, services, reasons)


def _restarting(
    planned: StackPlan, services: Iterable[Service], reasons: Mapping[str, str]
) -> StackPlan:
    """Return the plan with a restart of each service that has a reason, by its name."""
    updates, changes = dict(planned.update_services), deepcopy(planned.changes)
    by_name = {row.spec.name: row for row in services}
    for change in changes:
        if change.kind == "service" and change.name in reasons:
            service = by_name[change.name]
            spec = updates[service.id] = deepcopy(updates.get(service.id, service.spec))
            spec.task.force_update += 1
            change.action = "updated"
            change.fields.add(field="restart", after=reasons[change.name])
    return replace(planned, update_services=tuple(updates.items()), changes=changes)


def _is_edited(old: ServiceSpec, new: ServiceSpec) -> bool:
    """A retry does not count, so that an unchanged file replaces no task that works."""
    without_retry = deepcopy(new)
    without_retry.task.force_update = old.task.force_update
    return changes_tasks(old, without_retry)
