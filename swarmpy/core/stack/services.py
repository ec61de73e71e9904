"""Plans which services and cron jobs of a stack to create, update and remove.

It also merges autoscalers and disruption budgets that are defined as separate objects
(`ServiceCare`) into their services. They are preserved when the service's own manifest, which does
not mention them, is applied again.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal, TypeAlias

from swarmpy.core.model.labels import selects
from swarmpy.core.model.references import Names, file_references, resolve_references
from swarmpy.core.model.service import mode_of, resize, size_of
from swarmpy.core.orchestrator.depends_on import refuse_circle
from swarmpy.core.validation.stack import validate_service_update
from swarmpy.errors import AlreadyExists, InUse, NotFound
from swarmpy.pb.control_pb2 import ServiceCare, StackChange
from swarmpy.pb.objects_pb2 import CronJob, Service, Task
from swarmpy.pb.specs_pb2 import CronJobSpec, ServiceSpec, StackSpec
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING


@dataclass(frozen=True, slots=True)
class CronJobPlan:
    create: tuple[CronJob, ...]
    update: tuple[tuple[str, CronJobSpec], ...]
    leaving: tuple[CronJob, ...]
    others: tuple[CronJob, ...]
    """Cron jobs that are not in the manifest and are kept."""
    actions: dict[str, str]
    """Name -> "created", "updated", "unchanged" or "removed"."""
    jobs: tuple[ServiceSpec, ...]
    """The job templates of all cron jobs that remain."""


def plan_cron_jobs(
    wanted: Sequence[CronJobSpec],
    present: Sequence[CronJob],
    stack_id: str,
    names: Names,
    new_id: Callable[[], str],
    leaves: Callable[[str], bool],
) -> CronJobPlan:
    """Return the changes to a stack's cron jobs, with references resolved through `names`.

    A cron job that is missing from the manifest is only removed if `should_prune` accepts its name.

    Raises:
        AlreadyExists: a cron job outside the stack has one of the names.
        InUse: a cron job of the same name is still being removed.
        NotFound: a job refers to an object that does not exist.
    """
    by_name = {row.spec.name: row for row in present}
    create: list[CronJob] = []
    update: list[tuple[str, CronJobSpec]] = []
    actions: dict[str, str] = {}
    kept: list[CronJobSpec] = []
    for spec in wanted:
        resolved = resolve_cron_job(spec, names)
        kept.append(resolved)
        row = by_name.get(spec.name)
        if row is None:
            create.append(CronJob(id=new_id(), stack_id=stack_id, spec=resolved))
            actions[spec.name] = "created"
            continue
        _refuse_taken_by_service(row, stack_id)
        actions[spec.name] = "unchanged" if row.spec == resolved else "updated"
        if row.spec != resolved:
            update.append((row.id, resolved))
    unnamed = [row for row in present if row.spec.name not in actions]
    leaving = [row for row in unnamed if row.stack_id == stack_id and leaves(row.spec.name)]
    actions.update((row.spec.name, "removed") for row in leaving)
    others = tuple(row for row in unnamed if row.spec.name not in actions)
    return CronJobPlan(
        tuple(create),
        tuple(update),
        tuple(leaving),
        others,
        actions,
        tuple(spec.job for spec in [*kept, *(row.spec for row in others)]),
    )


def resolve_cron_job(spec: CronJobSpec, names: Names) -> CronJobSpec:
    """Return a copy of `spec` with its job's references resolved, as by `resolve_references`.

    Raises:
        NotFound: one line for each name that does not exist.
    """
    resolved = CronJobSpec()
    resolved.CopyFrom(spec)
    resolved.job.CopyFrom(resolve_references(spec.job, names))
    return resolved


def _refuse_taken_by_service(row: CronJob, stack_id: str) -> None:
    if row.stack_id != stack_id:
        raise AlreadyExists(
            f"cron job {row.spec.name!r} already exists outside this stack",
            remedy=f"rename it in the stack, or remove it: swarmpy cronjob rm {row.spec.name}",
        )
    if row.removing:
        raise InUse(
            f"cron job {row.spec.name!r} is still being removed",
            remedy=f"deploy again when it is gone: swarmpy cronjob inspect {row.spec.name}",
        )


Field: TypeAlias = Literal["autoscale", "disruption"]
FIELDS: Mapping[Field, str] = {"autoscale": "autoscaler", "disruption": "disruption budget"}
"""Field name in ServiceSpec and ServiceCare -> display name of the object that sets it."""


def keep_care(spec: StackSpec, rows: Mapping[str, Service], unsized: Collection[str]) -> None:
    """Carry existing autoscalers and disruption budgets over to the services of `spec`.

    The services named in `unsized` also keep their replica count. The mapping holds the stack's
    existing services by name.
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
    """Apply autoscalers and disruption budgets to the services of `spec`, and return the changes.

    A targeted service that exists but is not in `spec` is added to it, otherwise unchanged.

    Raises:
        NotFound: an autoscaler or disruption budget matches no service.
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
    """Apply the policy to one service, and return "created", "updated" or "unchanged"."""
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
    """Return the kind and name of the object that defines the policy."""
    [found] = [
        (noun, getattr(care, field).name) for field, noun in FIELDS.items() if care.HasField(field)
    ]
    return found


def _nobody(care: ServiceCare) -> NotFound:
    whom = f"service {care.service!r}" if care.service else "services that match its selector"
    kind, name = _said_by(care)
    return NotFound(
        f"{kind} {name!r} targets {whom}, but no such service exists",
        remedy="apply the service first, or in the same command",
    )


@dataclass(frozen=True, slots=True)
class ServicePlan:
    create: tuple[Service, ...]
    update: tuple[tuple[str, ServiceSpec], ...]
    leaving: tuple[Service, ...]
    """Excludes the runs of cron jobs, which are removed with their cron job."""
    others: tuple[Service, ...]
    """Services that are not in the manifest and are kept."""
    actions: dict[str, str]
    """Name -> "created", "updated", "unchanged" or "removed"."""
    specs: tuple[ServiceSpec, ...]
    """The new and the previous spec of every remaining service. A rollback needs the objects that
    these refer to.
    """


def plan_services(
    wanted: Sequence[ServiceSpec],
    present: Sequence[Service],
    stack_id: str,
    names: Names,
    new_id: Callable[[], str],
    leaves: Callable[[str], bool],
) -> ServicePlan:
    """Return the changes to a stack's services, with references resolved through `names`.

    A service that is missing from the manifest is only removed if `should_prune` accepts its name.

    Raises:
        AlreadyExists: a service outside the stack has one of the names.
        InUse: a service of the same name is still being removed.
        NotFound: a service refers to an object that does not exist.
        InvalidInput: a service's mode would change, or its dependencies would form a cycle.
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
    """Return whether the service belongs to the stack directly, and is not a cron job's run."""
    return row.stack_id == stack_id and not row.cron_job_id


def _keep_size(spec: ServiceSpec, row: Service) -> None:
    """Keep the current replica count of an autoscaled service, clamped to its bounds."""
    if spec.HasField("autoscale") and spec.WhichOneof("mode") == mode_of(row):
        bounds, present = spec.autoscale, size_of(row) or 0
        resize(spec, max(bounds.min_replicas, min(present, bounds.max_replicas)))


def refuse_unknown_dependencies(
    specs: Iterable[tuple[str, ServiceSpec]], names: Collection[str]
) -> None:
    """Raise NotFound if a service or cron job depends on a service that is not in `names`.

    `specs` holds pairs of (service or cron job name, service spec).
    """
    for owner, spec in specs:
        for wait in spec.depends_on:
            if wait.service not in names:
                raise NotFound(
                    f"{owner!r} depends on {wait.service!r}, but no such service exists",
                    remedy="correct the name, or add that service",
                )


def _refuse_taken(row: Service, stack_id: str) -> None:
    if row.stack_id != stack_id:
        raise AlreadyExists(
            f"service {row.spec.name!r} already exists outside this stack",
            remedy=f"rename it in the stack, or remove it: swarmpy service rm {row.spec.name}",
        )
    refuse_ending(row)


def refuse_ending(row: Service) -> None:
    """Raise InUse if the service is being removed. Its name is free once its tasks have stopped."""
    if row.removing:
        raise InUse(
            f"service {row.spec.name!r} is still being removed",
            remedy=f"try again when its tasks have stopped: swarmpy service ps {row.spec.name}",
        )


def files_of_tasks(leaving: Iterable[Service], tasks: Iterable[Task]) -> Iterator[str]:
    """Yield the configs and secrets that the live tasks of the remaining services use."""
    gone = {row.id for row in leaving}
    for task in tasks:
        if task.status.state <= TASK_STATE_RUNNING and task.service_id not in gone:
            yield from (file.id or file.name for file in file_references(task.spec))
