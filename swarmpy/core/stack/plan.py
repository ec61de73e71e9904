"""Plans a stack deployment: the difference between its manifest and the current state.

Apply a plan in one transaction, in the order of its fields. Networks, configs and secrets are
deleted last, and a network's subnet is not reallocated while tasks still have addresses in it. An
empty manifest removes the stack.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, TypeAlias, TypeVar

from swarmpy.core.model.actions import DeleteRow
from swarmpy.core.model.file_versions import File, family_of
from swarmpy.core.model.references import Names, files_of, networks_of, resolve_references
from swarmpy.core.stack.files import FilePlan, plan_files
from swarmpy.core.stack.networks import plan_networks, refuse_if_used
from swarmpy.core.stack.objects import Rule, RulePlan, plan_rules
from swarmpy.core.stack.services import (
    files_of_tasks,
    plan_cron_jobs,
    plan_services,
    refuse_unknown_dependencies,
)
from swarmpy.core.stack.spec_diff import differences
from swarmpy.core.stack.volumes import plan_volumes, refuse_misused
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
from swarmpy.pb.specs_pb2 import CronJobSpec, NetworkSpec, ServiceSpec, StackSpec, VolumeSpec

__all__ = ["Names", "Present", "StackPlan", "plan", "resolve_references"]

R = TypeVar("R", Network, Config, Secret)

NO_FIELDS: Mapping[str, Sequence[FieldChange]] = {}

Leaves: TypeAlias = Callable[[str, str], bool]
"""Given the kind and name of a stack object that is not in the manifest, whether to remove it."""


def all_leave(_kind: str, _name: str) -> bool:
    """Prune every object that is not in the manifest."""
    return True


@dataclass(frozen=True, slots=True)
class Present:
    """The current cluster state, across all stacks.

    It must hold all services, cron jobs, networks and tasks. Of the configs and secrets it needs at
    least the stack's own, and every version of those that the manifest refers to.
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
    rules: Mapping[str, Sequence[Rule]] = field(default_factory=dict)
    """All load balancers, routes, network policies and RBAC objects, by table."""
    remembered: Collection[str] = ()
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
    rules: RulePlan
    delete: tuple[DeleteRow, ...]
    """Networks, configs and secrets that nothing in the plan refers to."""
    changes: tuple[StackChange, ...]
    """One entry for each object in the manifest, and for each object that is removed now. Objects
    that a rollback still needs are removed by a later deployment.
    """


def plan(
    spec: StackSpec,
    stack_id: str,
    present: Present,
    new_id: Callable[[], str],
    leaves: Leaves = all_leave,
) -> StackPlan:
    """Return the writes that make the stack match its validated manifest.

    Raises:
        AlreadyExists: an object outside the stack has one of its names.
        NotFound: a service refers to, or depends on, an object that does not exist.
        InUse: an object to remove is still in use, or one to create is still being removed.
        Clash: an immutable field of a network would change.
        InvalidInput: a service's mode would change.
    """
    goes = partial(partial, leaves)
    configs = plan_files(Config, spec.configs, present.configs, stack_id, new_id, goes("config"))
    secrets = plan_files(Secret, spec.secrets, present.secrets, stack_id, new_id, goes("secret"))
    networks = plan_networks(
        spec.networks, present.networks, present.nodes, stack_id, new_id, goes("network")
    )
    names = Names.of(
        networks=(*_without(present.networks, networks.leaving), *networks.create),
        configs=_without(present.configs, configs.unwanted),
        secrets=_without(present.secrets, secrets.unwanted),
    ).with_files(
        configs.ids,
        secrets.ids,
        (*present.configs, *configs.create, *present.secrets, *secrets.create),
    )
    volumes = plan_volumes(spec.volumes, present.volumes, present.stacks, stack_id, new_id)
    asking = [(one.name, one) for one in spec.services]
    asking += [(one.name, one.job) for one in spec.cron_jobs]
    refuse_misused(asking, volumes.find)
    services = plan_services(
        spec.services, present.services, stack_id, names, new_id, goes("service")
    )
    staying = {one.name for one in spec.services} | {row.spec.name for row in services.others}
    refuse_unknown_dependencies(asking, staying)
    cron_jobs = plan_cron_jobs(
        spec.cron_jobs, present.cron_jobs, stack_id, names, new_id, goes("cron job")
    )
    others = (row for row in services.others if not row.cron_job_id)
    refuse_if_used(networks.leaving, (*others, *cron_jobs.others))
    rules = plan_rules(spec, present.rules, stack_id, new_id, leaves)
    specs = (*services.specs, *cron_jobs.jobs)
    unused = _unused_networks(networks.leaving, specs)
    unwanted: list[tuple[str, File]] = [
        *(("configs", row) for row in configs.unwanted),
        *(("secrets", row) for row in secrets.unwanted),
    ]
    deleted = _unused_files(unwanted, specs, services.leaving, present) if unwanted else ()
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
        remove_services=tuple(row.id for row in services.leaving if not row.removing),
        create_cron_jobs=cron_jobs.create,
        update_cron_jobs=cron_jobs.update,
        remove_cron_jobs=tuple(row.id for row in cron_jobs.leaving if not row.removing),
        config_ids=configs.ids,
        secret_ids=secrets.ids,
        rules=rules,
        delete=(*rules.delete, *(DeleteRow("networks", row.id) for row in unused), *deleted),
        changes=(
            *_changes("network", networks.actions, updates(present.networks, networks.update)),
            *_changes("network", {row.spec.name: "removed" for row in unused}),
            *_changes("volume", volumes.actions, updates(present.volumes, volumes.update)),
            *_changes("config", _file_actions(configs, {row.row_id for row in deleted})),
            *_changes("secret", _file_actions(secrets, {row.row_id for row in deleted})),
            *_changes("service", services.actions, updates(present.services, services.update)),
            *_changes("cron job", cron_jobs.actions, updates(present.cron_jobs, cron_jobs.update)),
            *rules.changes,
        ),
    )


def _without(rows: Sequence[R], others: Sequence[R]) -> list[R]:
    gone = {row.id for row in others}
    return [row for row in rows if row.id not in gone]


def _unused_networks(
    leaving: Sequence[Network], specs: Iterable[ServiceSpec]
) -> tuple[Network, ...]:
    used = networks_of(specs) if leaving else frozenset()
    return tuple(row for row in leaving if used.isdisjoint((row.id, row.spec.name)))


def _unused_files(
    unwanted: Iterable[tuple[str, File]],
    specs: Iterable[ServiceSpec],
    leaving: Iterable[Service],
    present: Present,
) -> tuple[DeleteRow, ...]:
    """Return deletions for the obsolete files that no spec, revision or live task still uses."""
    gone = {row.id for row in leaving}
    past = [row.spec for row in present.revisions if row.service_id not in gone]
    used = files_of([*specs, *past]).union(
        files_of_tasks(leaving, present.tasks), present.remembered
    )
    return tuple(
        DeleteRow(table, row.id)
        for table, row in unwanted
        if used.isdisjoint((row.id, family_of(row)))
    )


def _file_actions(
    files: FilePlan[Config] | FilePlan[Secret], deleted: Collection[str]
) -> dict[str, str]:
    """Return the plan's actions, plus "removed" for dropped files with a version deleted now."""
    removed = {family_of(row) for row in files.unwanted if row.id in deleted}
    return {**dict.fromkeys(sorted(removed), "removed"), **files.actions}


def _changes(
    kind: str, actions: Mapping[str, str], fields: Mapping[str, Sequence[FieldChange]] = NO_FIELDS
) -> Iterator[StackChange]:
    for name, action in actions.items():
        yield StackChange(kind=kind, name=name, action=action, fields=fields.get(name))


def _fields(
    names: Names, rows: Iterable[Any], updates: Collection[tuple[str, Any]]
) -> Mapping[str, Sequence[FieldChange]]:
    """Return the changed fields of each updated object, by name."""
    if not updates:
        return NO_FIELDS
    by_id, shown = {row.id: row.spec for row in rows}, names.by_id()
    return {spec.name: list(differences(by_id[row_id], spec, shown)) for row_id, spec in updates}
