"""Selects the stored objects that the plan of a stack depends on.

A swarm may hold many more. Reading those would make each deployment slower as the swarm grows, and
would make it wait for every concurrent write to them.
"""

from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from swarmpy.core.model.file_versions import family_of, revision_of
from swarmpy.core.model.references import file_references
from swarmpy.core.model.volumes import data_kind
from swarmpy.core.stack.objects import KINDS, NOUNS, pruned_by_deployment
from swarmpy.core.stack.plan import CurrentState, PrunePredicate, prune_all
from swarmpy.manager.auth.namespaces import name_of
from swarmpy.manager.deploy.history.stack_revisions import referenced_file_ids
from swarmpy.pb.objects_pb2 import Config, Network, Secret, Service
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec
from swarmpy.pb.types_pb2 import FileReference
from swarmpy.store.table import Table
from swarmpy.store.view import View


@dataclass(frozen=True, slots=True)
class Pruning:
    """Which of a stack's objects are removed if its manifest does not list them."""

    accepts: PrunePredicate
    kinds: Container[str] | None = None
    """The only kinds that `accepts` may accept, so that others are not read. None means all."""

    def covers(self, kind: str) -> bool:
        return self.kinds is None or kind in self.kinds


PRUNE_ALL = Pruning(prune_all)
STANDALONE_TABLES = {
    "service": "services",
    "cron job": "cron_jobs",
    "network": "networks",
    "config": "configs",
    "secret": "secrets",
}


def deployment_pruning(view: View, stack_id: str, spec: StackSpec, previous: StackSpec) -> Pruning:
    """Return the most that `spec` may remove after `previous`. Standalone objects stay."""
    is_pruned = pruned_by_deployment(spec, previous)
    standalone = {
        (kind, name_of(row))
        for kind, table in STANDALONE_TABLES.items()
        for row in view.table(table).by("stack_id", stack_id)
        if row.standalone
    }
    return Pruning(lambda kind, name: is_pruned(kind, name) and (kind, name) not in standalone)


def current_state(
    view: View, spec: StackSpec, stack_id: str, pruning: Pruning, created: Sequence[Network] = ()
) -> CurrentState:
    """Return what planning `spec` needs. `created` are networks of the same transaction."""

    def pruned(table: str, kind: str) -> list[Any]:
        own = view.table(table).by("stack_id", stack_id) if pruning.covers(kind) else []
        return [row for row in own if pruning.accepts(kind, row.spec.name)]

    def listed_or_pruned(table: str, kind: str) -> list[Any]:
        listed = _with_any(view.table(table), "name", (item.name for item in getattr(spec, table)))
        return _distinct((*pruned(table, kind), *listed))

    specs = [*spec.services, *(cron_job.job for cron_job in spec.cron_jobs)]
    files: dict[str, list[Any]] = {}
    droppable: list[str] = []
    for table, kind in (("configs", "config"), ("secrets", "secret")):
        names = {item.name for item in getattr(spec, table)}
        files[table] = relevant_files(view.table(table), names, specs, stack_id)
        droppable += _droppable(files[table], stack_id, names, kind, pruning.accepts)
    listed_networks = {network.name for network in spec.networks}
    networks = [
        reference
        for row in pruned("networks", "network")
        if row.spec.name not in listed_networks
        for reference in (row.id, row.spec.name)
    ]
    services = (
        *listed_or_pruned("services", "service"),
        *dependencies_of(view, specs),
        *_with_any(view.services, "network", networks),
        *_with_any(view.services, "file", droppable),
    )
    return CurrentState(
        services=_distinct(services),
        cron_jobs=list(view.cron_jobs),
        networks=[*view.networks, *created],
        nodes=list(view.nodes) if spec.networks else [],
        volumes=[row for row in view.volumes if not (row.removing or data_kind(row).is_host_path)],
        stacks=view.stacks,
        configs=files["configs"],
        secrets=files["secrets"],
        tasks=view.tasks,
        revisions=_distinct(_with_any(view.revisions, "file", droppable)),
        objects={table: listed_or_pruned(table, NOUNS[table]) for table in KINDS},
        retained_file_ids=referenced_file_ids(view, stack_id),
    )


def _droppable[R: (Config, Secret)](
    files: Iterable[R],
    stack_id: str,
    listed: Container[str],
    kind: str,
    should_prune: PrunePredicate,
) -> Iterator[str]:
    """Yield the ids and names of the stack's files that the plan may replace or remove."""
    for file in files:
        family = family_of(file)
        if file.stack_id == stack_id and (family in listed or should_prune(kind, family)):
            yield from (file.id, family)


def dependencies_of(view: View, specs: Iterable[ServiceSpec]) -> Iterator[Service]:
    """Yield the services that these depend on, directly or not."""
    waiting, seen = list(specs), set[str]()
    while waiting:
        for dependency in waiting.pop().depends_on:
            if dependency.service not in seen:
                seen.add(dependency.service)
                found = view.services.by("name", dependency.service)
                waiting += (service.spec for service in found)
                yield from found


def _with_any(table: Table[Any], index: str, values: Iterable[str]) -> Iterator[Any]:
    return (row for value in values for row in table.by(index, value))


def _distinct(rows: Iterable[Any]) -> list[Any]:
    return list({row.id: row for row in rows}.values())


def relevant_files[R: (Config, Secret)](
    table: Table[R], names: Iterable[str], services: Iterable[ServiceSpec], stack_id: str = ""
) -> list[R]:
    """Return the configs or secrets that matter for some specs; a swarm may hold many more.

    These are the stack's own, all versions of those in `names`, and those that `services`
    reference.
    """
    references: list[FileReference] = [
        file for service in services for file in file_references(service.task)
    ]
    rows: dict[str, R] = {}
    if stack_id:
        rows.update((row.id, row) for row in table.by("stack_id", stack_id))
    named = {*names, *(file.name for file in references if file.name)}
    families = named | {revision_of(name)[0] for name in named if "." in name}
    for family in table.among("family", families):
        rows.update((row.id, row) for row in table.by("family", family))
    for file in references:
        row = table.find(file.id)
        if row is not None:
            rows[row.id] = row
    return list(rows.values())
