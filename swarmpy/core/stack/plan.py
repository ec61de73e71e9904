"""Plans a stack deployment: the difference between its manifest and the current state.

Apply a plan in one transaction, in the order of its fields. Networks, configs and secrets are
deleted last, and a network's subnet is not reallocated while tasks still have addresses in it. An
empty manifest removes the stack.
"""

from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from swarmpy.core.model.actions import DeleteRow
from swarmpy.core.model.file_versions import File, family_of
from swarmpy.core.model.references import NameIndex, files_of, networks_of, resolve_references
from swarmpy.core.model.service import is_one_off
from swarmpy.core.stack.files import FilePlan, plan_files
from swarmpy.core.stack.masking import without_passwords
from swarmpy.core.stack.networks import plan_networks, reject_removal_if_used
from swarmpy.core.stack.objects import ObjectPlan, StackObject, plan_objects
from swarmpy.core.stack.services import (
    files_of_tasks,
    plan_cron_jobs,
    plan_services,
    reject_unknown_dependencies,
)
from swarmpy.core.stack.spec_diff import differences
from swarmpy.core.stack.volumes import plan_volumes, reject_invalid_slot_mounts
from swarmpy.pb.control_pb2 import FieldChange, StackChange
from swarmpy.pb.objects_pb2 import (
    Config,
    CronJob,
    Network,
    Node,
    Revision,
    Secret,
    Service,
    Task,
    Volume,
)
from swarmpy.pb.specs_pb2 import (
    CronJobSpec,
    EndpointSpec,
    NetworkSpec,
    ServiceSpec,
    StackSpec,
    VolumeSpec,
)
from swarmpy.pb.types_pb2 import PUBLISH_MODE_ROUTED

__all__ = ["CurrentState", "NameIndex", "StackPlan", "plan", "resolve_references"]


NO_FIELDS: Mapping[str, Sequence[FieldChange]] = {}

type PrunePredicate = Callable[[str, str], bool]
"""Given the kind and name of a stack object that is not in the manifest, whether to remove it."""


def prune_all(_kind: str, _name: str) -> bool:
    """Prune every object that is not in the manifest."""
    return True


@dataclass(frozen=True, slots=True)
class CurrentState:
    """The current cluster state, across all stacks.

    It must hold all cron jobs, networks and tasks. Of the configs and secrets it needs at least the
    stack's own, and every version of those that the manifest refers to. Of the other objects it
    needs those that the manifest names or depends on, those to prune, and those that use a network
    or file that may be removed.
    """

    services: Sequence[Service] = ()
    cron_jobs: Sequence[CronJob] = ()
    networks: Sequence[Network] = ()
    nodes: Sequence[Node] = ()
    volumes: Sequence[Volume] = ()
    """Excludes volumes that are being removed."""
    stacks: Container[str] = ()
    """Ids of the existing stacks. A stack adopts the volumes of a removed stack of the
    same name.
    """
    configs: Sequence[Config] = ()
    secrets: Sequence[Secret] = ()
    tasks: Iterable[Task] = ()
    revisions: Iterable[Revision] = ()
    objects: Mapping[str, Sequence[StackObject]] = field(default_factory=dict)
    """Load balancers, routes, network policies and RBAC objects, by table."""
    retained_file_ids: Collection[str] = ()
    """Ids of the configs and secrets that the stack's earlier revisions use."""


@dataclass(frozen=True, slots=True)
class StackPlan:
    """The writes to make. New objects have their id, their stack id and a resolved spec."""

    create_networks: tuple[Network, ...]
    update_networks: tuple[tuple[str, NetworkSpec], ...]
    create_volumes: tuple[Volume, ...]
    update_volumes: tuple[tuple[str, VolumeSpec], ...]
    create_configs: tuple[Config, ...]
    create_secrets: tuple[Secret, ...]
    create_services: tuple[Service, ...]
    update_services: tuple[tuple[str, ServiceSpec], ...]
    remove_services: tuple[str, ...]
    """Ids of services to mark `removing`. Their tasks stop first."""
    create_cron_jobs: tuple[CronJob, ...]
    update_cron_jobs: tuple[tuple[str, CronJobSpec], ...]
    remove_cron_jobs: tuple[str, ...]
    """Ids of cron jobs to mark `removing`. Their runs are removed first."""
    config_ids: Mapping[str, str]
    """Name in the manifest -> id of the version that holds the contents."""
    secret_ids: Mapping[str, str]
    objects: ObjectPlan
    delete: tuple[DeleteRow, ...]
    """Networks, configs and secrets that nothing in the plan refers to."""
    changes: tuple[StackChange, ...]
    """One entry for each object in the manifest, and for each object that is removed now. Objects
    that a rollback still needs are removed by a later deployment.
    """


def plan(
    spec: StackSpec,
    stack_id: str,
    current: CurrentState,
    new_id: Callable[[], str],
    should_prune: PrunePredicate = prune_all,
) -> StackPlan:
    """Return the writes that make the stack match its validated manifest.

    Raises:
        AlreadyExists: an object outside the stack has one of its names.
        NotFound: a service refers to, or depends on, an object that does not exist.
        InUse: an object to remove is still in use, or one to create is still being removed.
        StateConflict: an immutable field of a network would change.
        InvalidInput: a service's mode would change.
    """
    prune_kind = partial(partial, should_prune)
    configs = plan_files(
        Config, spec.configs, current.configs, stack_id, new_id, prune_kind("config")
    )
    secrets = plan_files(
        Secret, spec.secrets, current.secrets, stack_id, new_id, prune_kind("secret")
    )
    networks = plan_networks(
        spec.networks, current.networks, current.nodes, stack_id, new_id, prune_kind("network")
    )
    names = NameIndex.of(
        networks=(*_without(current.networks, networks.remove), *networks.create),
        configs=_without(current.configs, configs.obsolete),
        secrets=_without(current.secrets, secrets.obsolete),
    ).with_files(
        configs.ids,
        secrets.ids,
        (*current.configs, *configs.create, *current.secrets, *secrets.create),
    )
    volumes = plan_volumes(spec.volumes, current.volumes, current.stacks, stack_id, new_id)
    workloads = [(item.name, item) for item in spec.services]
    workloads += [(item.name, item.job) for item in spec.cron_jobs]
    reject_invalid_slot_mounts(workloads, volumes.find)
    services = plan_services(
        spec.services, current.services, stack_id, names, new_id, prune_kind("service")
    )
    remaining = {item.name for item in spec.services} | {obj.spec.name for obj in services.others}
    reject_unknown_dependencies(workloads, remaining)
    cron_jobs = plan_cron_jobs(
        spec.cron_jobs, current.cron_jobs, stack_id, names, new_id, prune_kind("cron job")
    )
    others = (obj for obj in services.others if not (obj.cron_job_id or is_one_off(obj)))
    reject_removal_if_used(networks.remove, (*others, *cron_jobs.others))
    rules = plan_objects(spec, current.objects, stack_id, new_id, should_prune)
    specs = (*services.specs, *cron_jobs.jobs)
    unused = _unused_networks(networks.remove, specs)
    obsolete: list[tuple[str, File]] = [
        *(("configs", obj) for obj in configs.obsolete),
        *(("secrets", obj) for obj in secrets.obsolete),
    ]
    deleted = _unused_files(obsolete, specs, services.remove, current) if obsolete else ()
    updates = partial(_fields, names)
    return StackPlan(
        create_networks=networks.create,
        update_networks=networks.update,
        create_volumes=volumes.create,
        update_volumes=volumes.update,
        create_configs=configs.create,
        create_secrets=secrets.create,
        create_services=services.create,
        update_services=services.update,
        remove_services=tuple(obj.id for obj in services.remove if not obj.removing),
        create_cron_jobs=cron_jobs.create,
        update_cron_jobs=cron_jobs.update,
        remove_cron_jobs=tuple(obj.id for obj in cron_jobs.remove if not obj.removing),
        config_ids=configs.ids,
        secret_ids=secrets.ids,
        objects=rules,
        delete=(*rules.delete, *(DeleteRow("networks", obj.id) for obj in unused), *deleted),
        changes=(
            *_changes("network", networks.actions, updates(current.networks, networks.update)),
            *_changes("network", {obj.spec.name: "removed" for obj in unused}),
            *_changes("volume", volumes.actions, updates(current.volumes, volumes.update)),
            *_changes("config", _file_actions(configs, {obj.row_id for obj in deleted})),
            *_changes("secret", _file_actions(secrets, {obj.row_id for obj in deleted})),
            *_changes(
                "service",
                services.actions,
                {**_published_ports(services.create), **updates(current.services, services.update)},
            ),
            *_changes("cron job", cron_jobs.actions, updates(current.cron_jobs, cron_jobs.update)),
            *rules.changes,
        ),
    )


def _without[R: (Network, Config, Secret)](objects: Sequence[R], others: Sequence[R]) -> list[R]:
    gone = {obj.id for obj in others}
    return [obj for obj in objects if obj.id not in gone]


def _unused_networks(
    removed: Sequence[Network], specs: Iterable[ServiceSpec]
) -> tuple[Network, ...]:
    used = networks_of(specs) if removed else frozenset()
    return tuple(obj for obj in removed if used.isdisjoint((obj.id, obj.spec.name)))


def _unused_files(
    obsolete: Iterable[tuple[str, File]],
    specs: Iterable[ServiceSpec],
    removed: Iterable[Service],
    current: CurrentState,
) -> tuple[DeleteRow, ...]:
    """Return deletions for the obsolete files that no spec, revision or live task still uses."""
    gone = {obj.id for obj in removed}
    past = [obj.spec for obj in current.revisions if obj.service_id not in gone]
    used = files_of([*specs, *past]).union(current.retained_file_ids)
    unused = [(table, obj) for table, obj in obsolete if used.isdisjoint((obj.id, family_of(obj)))]
    used = frozenset(files_of_tasks(removed, current.tasks) if unused else ())
    return tuple(
        DeleteRow(table, obj.id)
        for table, obj in unused
        if used.isdisjoint((obj.id, family_of(obj)))
    )


def _file_actions(
    files: FilePlan[Config] | FilePlan[Secret], deleted: Collection[str]
) -> dict[str, str]:
    """Return the plan's actions, plus "removed" for dropped files with a version deleted now."""
    removed = {family_of(obj) for obj in files.obsolete if obj.id in deleted}
    return {**dict.fromkeys(sorted(removed), "removed"), **files.actions}


def _changes(
    kind: str, actions: Mapping[str, str], fields: Mapping[str, Sequence[FieldChange]] = NO_FIELDS
) -> Iterator[StackChange]:
    for name, action in actions.items():
        yield StackChange(kind=kind, name=name, action=action, fields=fields.get(name))


def _fields(
    names: NameIndex, objects: Iterable[Any], updates: Collection[tuple[str, Any]]
) -> Mapping[str, Sequence[FieldChange]]:
    """Return the changed fields of each updated object, by name."""
    if not updates:
        return NO_FIELDS
    by_id, display_names = {obj.id: obj.spec for obj in objects}, names.by_id()
    return {
        spec.name: list(map(without_passwords, differences(by_id[object_id], spec, display_names)))
        for object_id, spec in updates
    }


def _published_ports(created: Iterable[Service]) -> dict[str, Sequence[FieldChange]]:
    """Return the published ports of each new service as changed fields, by name."""
    fields: dict[str, Sequence[FieldChange]] = {}
    for service in created:
        ports = [one for one in service.spec.endpoint.ports if one.mode != PUBLISH_MODE_ROUTED]
        changes = differences(EndpointSpec(), EndpointSpec(ports=ports), {}, "endpoint")
        fields[service.spec.name] = list(changes)
    return fields
