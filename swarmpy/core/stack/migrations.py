"""Decides which migrations of a stack run although their spec is the same, and which do not."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace

from swarmpy.core.model.service import runs_to_completion
from swarmpy.core.orchestrator.depends_on import has_run_to_completion, run_failure
from swarmpy.core.stack.plan import StackPlan
from swarmpy.pb.control_pb2 import FieldChange, StackChange
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec


def with_migrations(
    planned: StackPlan, services: Iterable[Service], tasks_of: Callable[[str], Iterable[Task]]
) -> StackPlan:
    """Return the plan, adjusted for the stored services that are awaited to completion.

    One that has failed runs again. One that has completed does not run again merely because its
    restart condition differs.
    """
    migrations = {row.spec.name: row for row in services if runs_to_completion(row)}
    if not migrations:
        return planned
    updates = dict(planned.update_services)
    changes = []
    for planned_change in planned.changes:
        change = StackChange()
        change.CopyFrom(planned_change)
        changes.append(change)
        service = migrations.get(change.name) if change.kind == "service" else None
        if service is None:
            continue
        tasks, spec = list(tasks_of(service.id)), ServiceSpec()
        spec.CopyFrom(updates.get(service.id, service.spec))
        if spec.task == service.spec.task and run_failure(service, tasks):
            spec.task.force_update += 1
            updates[service.id], change.action = spec, "updated"
            change.fields.append(FieldChange(field="run", before="failed", after="repeated"))
        elif (
            len(change.fields) == 1  # a new digest would be another one
            and _differs_only_in_restart_condition(service, spec)
            and has_run_to_completion(service, tasks)
        ):
            del updates[service.id], change.fields[:]
            change.action = "unchanged"
    return replace(planned, update_services=tuple(updates.items()), changes=tuple(changes))


def _differs_only_in_restart_condition(service: Service, spec: ServiceSpec) -> bool:
    changed = Service()
    changed.CopyFrom(service)
    changed.spec.task.restart.condition = spec.task.restart.condition
    return spec != service.spec and spec == changed.spec and runs_to_completion(changed)
