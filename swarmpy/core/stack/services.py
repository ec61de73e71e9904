"""Plans which services and cron jobs of a stack to create, update and remove.

It also merges autoscalers and disruption budgets that are defined as separate objects
(`ServiceCare`) into their services. They are preserved when the service's own manifest, which does
not mention them, is applied again.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from swarmpy.core.model.labels import selects
from swarmpy.core.model.references import (
    NameIndex,
    file_references,
    keep_equal_versions,
    resolve_references,
)
from swarmpy.core.model.service import (
    desired_replicas,
    has_unfinished_update,
    is_one_off,
    keep_unhealthy_policy,
    mode_of,
    resize,
)
from swarmpy.core.orchestrator.depends_on import reject_dependency_cycle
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
    remove: tuple[CronJob, ...]
    others: tuple[CronJob, ...]
    """Cron jobs that are not in the manifest and are kept."""
    actions: dict[str, str]
    """Name -> "created", "updated", "unchanged" or "removed"."""
    jobs: tuple[ServiceSpec, ...]
    """The job templates of all cron jobs that remain."""


def plan_cron_jobs(
    desired: Sequence[CronJobSpec],
    existing: Sequence[CronJob],
    stack_id: str,
    names: NameIndex,
    new_id: Callable[[], str],
    should_prune: Callable[[str], bool],
) -> CronJobPlan:
    """Return the changes to a stack's cron jobs, with references resolved through `names`.

    A cron job that is missing from the manifest is only removed if `should_prune` accepts its name.

    Raises:
        AlreadyExists: a cron job outside the stack has one of the names.
        InUse: a cron job of the same name is still being removed.
        NotFound: a job refers to an object that does not exist.
    """
    by_name = {stored.spec.name: stored for stored in existing}
    create: list[CronJob] = []
    update: list[tuple[str, CronJobSpec]] = []
    actions: dict[str, str] = {}
    kept: list[CronJobSpec] = []
    for spec in desired:
        resolved = resolve_cron_job(spec, names)
        kept.append(resolved)
        stored = by_name.get(spec.name)
        if stored is None:
            create.append(CronJob(id=new_id(), stack_id=stack_id, spec=resolved))
            actions[spec.name] = "created"
            continue
        _reject_cron_job_conflict(stored, stack_id)
        keep_equal_versions(resolved.job.task, stored.spec.job.task, names)
        actions[spec.name] = "unchanged" if stored.spec == resolved else "updated"
        if stored.spec != resolved:
            update.append((stored.id, resolved))
    unlisted = [stored for stored in existing if stored.spec.name not in actions]
    removed = [
        stored
        for stored in unlisted
        if stored.stack_id == stack_id and should_prune(stored.spec.name)
    ]
    actions.update((stored.spec.name, "removed") for stored in removed)
    others = tuple(stored for stored in unlisted if stored.spec.name not in actions)
    return CronJobPlan(
        tuple(create),
        tuple(update),
        tuple(removed),
        others,
        actions,
        tuple(spec.job for spec in [*kept, *(stored.spec for stored in others)]),
    )


def resolve_cron_job(spec: CronJobSpec, names: NameIndex) -> CronJobSpec:
    """Return a copy of `spec` with its job's references resolved, as by `resolve_references`.

    Raises:
        NotFound: one line for each name that does not exist.
    """
    resolved = CronJobSpec()
    resolved.CopyFrom(spec)
    resolved.job.CopyFrom(resolve_references(spec.job, names))
    return resolved


def _reject_cron_job_conflict(stored: CronJob, stack_id: str) -> None:
    if stored.stack_id != stack_id:
        raise AlreadyExists(
            f"cron job {stored.spec.name!r} already exists outside this stack",
            remedy=f"rename it in the stack, or remove it: swarmpy cronjob rm {stored.spec.name}",
        )
    if stored.removing:
        raise InUse(
            f"cron job {stored.spec.name!r} is still being removed",
            remedy=f"deploy again when it is gone: swarmpy cronjob inspect {stored.spec.name}",
        )


type Field = Literal["autoscale", "disruption"]
FIELDS: Mapping[Field, str] = {"autoscale": "autoscaler", "disruption": "disruption budget"}
"""Field name in ServiceSpec and ServiceCare -> display name of the object that sets it."""


def keep_service_policies(
    spec: StackSpec, existing: Mapping[str, Service], unsized: Collection[str]
) -> None:
    """Carry existing autoscalers and disruption budgets over to the services of `spec`.

    The services named in `unsized` also keep their replica count. The mapping holds the stack's
    existing services by name.
    """
    for service in spec.services:
        stored = existing.get(service.name)
        if stored is None:
            continue
        for field in FIELDS:
            if stored.spec.HasField(field) and not service.HasField(field):
                getattr(service, field).CopyFrom(getattr(stored.spec, field))
        mode = service.WhichOneof("mode") or ""
        if service.name in unsized and stored.spec.WhichOneof("mode") == mode:
            getattr(service, mode).replicas = getattr(stored.spec, mode).replicas


def apply_service_policies(
    spec: StackSpec, existing: Mapping[str, Service], policies: Iterable[ServiceCare]
) -> list[StackChange]:
    """Apply autoscalers and disruption budgets to the services of `spec`, and return the changes.

    A targeted service that exists but is not in `spec` is added to it, otherwise unchanged.

    Raises:
        NotFound: an autoscaler or disruption budget matches no service.
    """
    changes = []
    for policy in policies:
        named = {service.name for service in spec.services}
        others = [stored.spec for name, stored in existing.items() if name not in named]
        spec.services.extend(other for other in others if _targets(policy, other))
        targets = [service for service in spec.services if _targets(policy, service)]
        if not targets:
            raise _no_target_error(policy)
        actions = {
            _apply_policy(policy, service, existing.get(service.name)) for service in targets
        }
        action = "updated" if len(actions) > 1 else actions.pop()
        kind, name = _policy_source(policy)
        changes.append(StackChange(kind=kind, name=name, action=action))
    return changes


def _apply_policy(policy: ServiceCare, service: ServiceSpec, stored: Service | None) -> str:
    """Apply the policy to one service, and return "created", "updated" or "unchanged"."""
    [field] = [name for name in FIELDS if policy.HasField(name)]
    value = getattr(policy, field)
    getattr(service, field).CopyFrom(value)
    if stored is None or not stored.spec.HasField(field):
        return "created"
    return "unchanged" if getattr(stored.spec, field) == value else "updated"


def _targets(policy: ServiceCare, service: ServiceSpec) -> bool:
    if policy.service:
        return service.name == policy.service
    return selects(policy.tasks, service.task.labels)


def _policy_source(policy: ServiceCare) -> tuple[str, str]:
    """Return the kind and name of the object that defines the policy."""
    [found] = [
        (noun, getattr(policy, field).name)
        for field, noun in FIELDS.items()
        if policy.HasField(field)
    ]
    return found


def _no_target_error(policy: ServiceCare) -> NotFound:
    target = f"service {policy.service!r}" if policy.service else "services that match its selector"
    kind, name = _policy_source(policy)
    return NotFound(
        f"{kind} {name!r} targets {target}, but no such service exists",
        remedy="apply the service first, or in the same command",
    )


@dataclass(frozen=True, slots=True)
class ServicePlan:
    create: tuple[Service, ...]
    update: tuple[tuple[str, ServiceSpec], ...]
    remove: tuple[Service, ...]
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
    desired: Sequence[ServiceSpec],
    existing: Sequence[Service],
    stack_id: str,
    names: NameIndex,
    new_id: Callable[[], str],
    should_prune: Callable[[str], bool],
) -> ServicePlan:
    """Return the changes to a stack's services, with references resolved through `names`.

    A service that is missing from the manifest is only removed if `should_prune` accepts its name.

    Raises:
        AlreadyExists: a service outside the stack has one of the names.
        InUse: a service of the same name is still being removed.
        NotFound: a service refers to an object that does not exist.
        InvalidInput: a service's mode would change, or its dependencies would form a cycle.
    """
    by_name = {stored.spec.name: stored for stored in existing}
    unlisted = _not_in_manifest(desired, existing)
    removed = [
        stored
        for stored in unlisted
        if _is_own(stored, stack_id) and should_prune(stored.spec.name)
    ]
    gone = {stored.id for stored in removed}
    others = [stored for stored in unlisted if stored.id not in gone]
    reject_dependency_cycle(desired, others)
    create: list[Service] = []
    update: list[tuple[str, ServiceSpec]] = []
    actions: dict[str, str] = {}
    kept: list[ServiceSpec] = []
    for spec in desired:
        stored = by_name.get(spec.name)
        resolved = resolve_references(spec, names, stored)
        kept.append(resolved)
        if stored is None:
            create.append(Service(id=new_id(), stack_id=stack_id, spec=resolved))
            actions[spec.name] = "created"
            continue
        _reject_service_conflict(stored, stack_id)
        _keep_size(resolved, stored)
        _keep_restart_count(resolved, stored)
        keep_unhealthy_policy(resolved, stored)
        keep_equal_versions(resolved.task, stored.spec.task, names)
        if stored.spec == resolved:
            kept.append(stored.previous_spec)
            actions[spec.name] = "unchanged"
            continue
        validate_service_update(stored.spec, resolved)
        kept.append(stored.spec)
        if has_unfinished_update(stored):
            kept.append(stored.previous_spec)  # it may still be serving
        update.append((stored.id, resolved))
        actions[spec.name] = "updated"
    actions.update((stored.spec.name, "removed") for stored in removed)
    kept.extend(spec for stored in others for spec in (stored.spec, stored.previous_spec))
    return ServicePlan(
        tuple(create),
        tuple(update),
        tuple(removed),
        tuple(others),
        actions,
        tuple(kept),
    )


def _not_in_manifest(desired: Sequence[ServiceSpec], existing: Sequence[Service]) -> list[Service]:
    names = {spec.name for spec in desired}
    return [stored for stored in existing if stored.spec.name not in names]


def _is_own(stored: Service, stack_id: str) -> bool:
    """Return whether the service belongs to the stack directly, unlike a run or a one-off task."""
    return stored.stack_id == stack_id and not (stored.cron_job_id or is_one_off(stored))


def _keep_size(spec: ServiceSpec, stored: Service) -> None:
    """Keep the current replica count of an autoscaled service, clamped to its bounds."""
    if spec.HasField("autoscale") and spec.WhichOneof("mode") == mode_of(stored):
        bounds, replicas = spec.autoscale, desired_replicas(stored) or 0
        resize(spec, max(bounds.min_replicas, min(replicas, bounds.max_replicas)))


def _keep_restart_count(spec: ServiceSpec, stored: Service) -> None:
    """Keep the counter that `service restart` raises. Resetting it would replace every task."""
    if stored.spec.task.force_update and not spec.task.force_update:
        spec.task.force_update = stored.spec.task.force_update


def reject_unknown_dependencies(
    specs: Iterable[tuple[str, ServiceSpec]], names: Collection[str]
) -> None:
    """Raise NotFound if a service or cron job depends on a service that is not in `names`.

    `specs` holds pairs of (service or cron job name, service spec).
    """
    for owner, spec in specs:
        for dependency in spec.depends_on:
            if dependency.service not in names:
                raise NotFound(
                    f"{owner!r} depends on {dependency.service!r}, but no such service exists",
                    remedy="correct the name, or add that service; if you deploy single "
                    f"services, add --service {dependency.service}",
                )


def _reject_service_conflict(stored: Service, stack_id: str) -> None:
    if stored.stack_id != stack_id:
        raise AlreadyExists(
            f"service {stored.spec.name!r} already exists outside this stack",
            remedy="rename it in the stack, or stop and remove the existing one: "
            f"swarmpy service rm {stored.spec.name}",
        )
    reject_if_removing(stored)


def reject_if_removing(stored: Service) -> None:
    """Raise InUse if the service is being removed. Its name is free once its tasks have stopped."""
    if stored.removing:
        raise InUse(
            f"service {stored.spec.name!r} is still being removed",
            remedy=f"try again when its tasks have stopped: swarmpy service ps {stored.spec.name}",
        )


def files_of_tasks(removed: Iterable[Service], tasks: Iterable[Task]) -> Iterator[str]:
    """Yield the configs and secrets that the live tasks of the remaining services use."""
    gone = {stored.id for stored in removed}
    for task in tasks:
        if task.status.state <= TASK_STATE_RUNNING and task.service_id not in gone:
            yield from (file.id or file.name for file in file_references(task.spec))
