"""Which services of a stack to make, to update and to remove."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass

from swarmpy.core.model.references import Names, file_references, resolve_references
from swarmpy.core.model.service import mode_of, resize, size_of
from swarmpy.core.orchestrator.start_order import refuse_circle
from swarmpy.core.validation.stack import validate_service_update
from swarmpy.errors import AlreadyExists, InUse, NotFound
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING


@dataclass(frozen=True, slots=True)
class ServicePlan:
    create: tuple[Service, ...]
    update: tuple[tuple[str, ServiceSpec], ...]
    leaving: tuple[Service, ...]
    """Without the runs of cron jobs: they go with theirs."""
    others: tuple[Service, ...]
    """Services that the manifest does not name, and that stay."""
    actions: dict[str, str]
    """Name -> "created", "updated", "unchanged" or "removed"."""
    specs: tuple[ServiceSpec, ...]
    """What all services that stay will be, and what they were one spec before: a rollback needs
    what these refer to."""


def plan_services(
    wanted: Sequence[ServiceSpec],
    present: Sequence[Service],
    stack_id: str,
    names: Names,
    new_id: Callable[[], str],
    leaves: Callable[[str], bool],
) -> ServicePlan:
    """Return what becomes of a stack's services; specs are resolved by `names`. What is not wanted
    goes if `leaves` its name.

    Raises:
        AlreadyExists: a service outside the stack has one of the names.
        InUse: a service of this name is still being removed.
        NotFound: a service refers to what does not exist.
        InvalidInput: a service's mode would change, or it would wait for itself.
    """
    by_name = {row.spec.name: row for row in present}
    unnamed = _unnamed(wanted, present)
    leaving = [row for row in unnamed if _is_own(row, stack_id) and leaves(row.spec.name)]
    gone = {row.id for row in leaving}
    others = [row for row in unnamed if row.id not in gone]
    refuse_circle(wanted, others)
    create: list[Service] = []
    update: list[tuple[str, ServiceSpec]] = []
    actions: dict[str, str] = {}
    kept: list[ServiceSpec] = []
    for spec in wanted:
        resolved = resolve_references(spec, names)
        row = by_name.get(spec.name)
        kept.append(resolved)
        if row is None:
            create.append(Service(id=new_id(), stack_id=stack_id, spec=resolved))
            actions[spec.name] = "created"
            continue
        _refuse_taken(row, stack_id)
        _keep_size(resolved, row)
        if row.spec == resolved:
            kept.append(row.previous_spec)
            actions[spec.name] = "unchanged"
            continue
        validate_service_update(row.spec, resolved)
        kept.append(row.spec)
        update.append((row.id, resolved))
        actions[spec.name] = "updated"
    actions.update((row.spec.name, "removed") for row in leaving)
    kept.extend(spec for row in others for spec in (row.spec, row.previous_spec))
    return ServicePlan(
        tuple(create),
        tuple(update),
        tuple(leaving),
        tuple(others),
        actions,
        tuple(kept),
    )


def _unnamed(wanted: Sequence[ServiceSpec], present: Sequence[Service]) -> list[Service]:
    names = {spec.name for spec in wanted}
    return [row for row in present if row.spec.name not in names]


def _is_own(row: Service, stack_id: str) -> bool:
    """Say whether a service is the stack's and no run of a cron job, which goes with that."""
    return row.stack_id == stack_id and not row.cron_job_id


def _keep_size(spec: ServiceSpec, row: Service) -> None:
    """Leave a service that scales itself the size that it has."""
    if spec.HasField("autoscale") and spec.WhichOneof("mode") == mode_of(row):
        bounds, present = spec.autoscale, size_of(row) or 0
        resize(spec, max(bounds.min_replicas, min(present, bounds.max_replicas)))


def refuse_unknown_dependencies(
    specs: Iterable[tuple[str, ServiceSpec]], names: Collection[str]
) -> None:
    """Raise NotFound when a service, or a cron job, waits for none of `names`, which are those of
    all services. `specs` are names and what they run.
    """
    for owner, spec in specs:
        for wait in spec.depends_on:
            if wait.service not in names:
                raise NotFound(
                    f"{owner!r} depends on {wait.service!r}, which no service is named",
                    remedy="correct the name, or add that service",
                )


def _refuse_taken(row: Service, stack_id: str) -> None:
    if row.stack_id != stack_id:
        raise AlreadyExists(
            f"a service named {row.spec.name!r} exists already, and not in this stack",
            remedy=f"name it otherwise, or remove it: swarmpy service rm {row.spec.name}",
        )
    refuse_ending(row)


def refuse_ending(row: Service) -> None:
    """Raise InUse while a service is being removed: its name is free when its tasks have ended."""
    if row.removing:
        raise InUse(
            f"service {row.spec.name!r} is still being removed",
            remedy=f"try again when its tasks have ended: swarmpy service ps {row.spec.name}",
        )


def files_of_tasks(leaving: Iterable[Service], tasks: Iterable[Task]) -> Iterator[str]:
    """Yield what is used by tasks that are not over, of services that stay."""
    gone = {row.id for row in leaving}
    for task in tasks:
        if task.status.state <= TASK_STATE_RUNNING and task.service_id not in gone:
            yield from (file.id or file.name for file in file_references(task.spec))
