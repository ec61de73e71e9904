"""Computes a node's assignments: its tasks, what they reference, and the services they reach.

Every function here is free of I/O.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from typing import NamedTuple, TypeAlias, TypeVar

from swarmpy.core.container.images import images_of, registry_of
from swarmpy.core.model.file_versions import (
    config_references,
    is_live,
    newest_id,
    newest_of,
    secret_references,
)
from swarmpy.core.routes.role import routes_http
from swarmpy.manager.dispatcher.balancers import Balancers
from swarmpy.manager.dispatcher.certificates import server_certificates
from swarmpy.pb.dispatcher_pb2 import (
    Assignment,
    AssignmentDiff,
    AssignmentRemoval,
    AssignmentSet,
    Guard,
    ManagerMessage,
    NewestFile,
    ServiceEndpoints,
)
from swarmpy.pb.http_pb2 import ServerCertificate
from swarmpy.pb.objects_pb2 import (
    Config,
    Network,
    RegistryCredential,
    Route,
    Secret,
    Task,
    Volume,
)
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import TASK_STATE_ASSIGNED, TASK_STATE_RUNNING, FileReference
from swarmpy.store.table import Table
from swarmpy.store.view import View

Item: TypeAlias = (
    Task | Config | Secret | Network | ServiceEndpoints | Volume | NewestFile | RegistryCredential
    | Route | ServerCertificate | Guard
)  # fmt: skip
R = TypeVar("R", Config, Secret)
Held: TypeAlias = dict[tuple[str, str], Item]
"""(table, id) -> the store's object, which is read-only and is replaced when it changes."""

_FIELD_OF = {
    "tasks": "task",
    "configs": "config",
    "secrets": "secret",
    "networks": "network",
    "service_endpoints": "service_endpoints",
    "volumes": "volume",
    "newest": "newest",
    "registry_credentials": "registry_credential",
    "routes": "route",
    "server_certificates": "server_certificate",
    "guards": "guard",
}


def held_by(node_id: str, view: View, balancers: Balancers) -> Held:
    """Return the complete current assignments of a node.

    A task is included from ASSIGNED until it is deleted, so that finished tasks keep their logs. A
    secret is included only while a task on the node may need it. A volume is included while a task
    needs it, and afterwards only to have the node remove it.
    """
    held: Held = {}
    for task in view.tasks.by("node_id", node_id):
        if task.status.state < TASK_STATE_ASSIGNED:
            continue
        held["tasks", task.id] = task
        if task.status.state <= TASK_STATE_RUNNING:
            held.update(_needed_by(task, view))
    for volume in view.volumes.by("node_id", node_id):
        if volume.removing:
            held["volumes", volume.id] = volume
    held.update(_reached_on(held, balancers))
    held.update(_guarding(held, balancers))
    node = view.nodes.find(node_id)
    if node is not None and routes_http(node):
        held.update((("routes", route.id), route) for route in view.routes)
        shown = server_certificates(view)
        held.update((("server_certificates", one.id), one) for one in shown)
    return held


def _guarding(held: Held, balancers: Balancers) -> Iterator[tuple[tuple[str, str], Item]]:
    """Yield the compiled network policies that select the assigned tasks."""
    tasks = [item for item in held.values() if isinstance(item, Task)]
    addresses = {one.address.partition("/")[0] for task in tasks for one in task.addresses[:]}
    return ((("guards", guard.id), guard) for guard in balancers.guards.about(addresses))


def only_adds(node_id: str, tasks: Sequence[Task | None]) -> bool:
    """Return whether these changed tasks can only add to the node's assignments."""
    return all(
        task is not None
        and task.node_id == node_id
        and TASK_STATE_ASSIGNED <= task.status.state <= TASK_STATE_RUNNING
        for task in tasks
    )


def addition(
    held: Held,
    tasks: Iterable[Task | None],
    view: View,
    balancers: Balancers,
    version: int,
) -> ManagerMessage | None:
    """Add tasks to a node's assignments. Return the diff to send, or None if it is empty.

    This is much cheaper than `assignments_for` when a node with many tasks gets one more.
    """
    added: Held = {}
    for task in tasks:
        if task is not None:
            added["tasks", task.id] = task
            added.update(_needed_by(task, view))
    if any(key[0] == "networks" and key not in held for key in added):
        added.update(_reached_on(added, balancers))
    added.update(_guarding(added, balancers))
    message = ManagerMessage(diff=AssignmentDiff(applies_to=version, results_in=version + 1))
    _put(message.diff.changed.add, _news(held, added))
    held.update(added)
    return message if message.diff.changed else None


def _reached_on(
    held: Held, balancers: Balancers
) -> Iterator[tuple[tuple[str, str], ServiceEndpoints]]:
    networks = [row_id for table, row_id in held if table == "networks"]
    for balancer in balancers.told_on(networks):
        yield ("service_endpoints", balancer.id), balancer


class Named(NamedTuple):
    """The objects that a task spec references."""

    configs: tuple[FileReference, ...]
    secrets: tuple[FileReference, ...]
    registries: tuple[str, ...]
    networks: tuple[str, ...]


@lru_cache(maxsize=1024)
def _named_in(spec: bytes) -> Named:
    """Cached because the tasks of one service have equal specs."""
    read = TaskSpec.FromString(spec)
    return Named(
        tuple(config_references(read)),
        tuple(secret_references(read)),
        tuple(dict.fromkeys(map(registry_of, images_of(read)))),
        tuple(attachment.network for attachment in read.networks),
    )


def _needed_by(task: Task, view: View) -> Iterator[tuple[tuple[str, str], Item]]:
    named = _named_in(task.spec.SerializeToString())
    for reference in named.configs:
        yield from _file(reference, view.configs)
    for reference in named.secrets:
        yield from _file(reference, view.secrets)
    for registry in named.registries:
        for credential in view.registry_credentials.by("registry", registry):
            yield ("registry_credentials", credential.id), credential
    for address in task.addresses[:]:
        if (network := view.networks.find(address.network_id)) is not None:
            yield ("networks", network.id), network
    for name in named.networks:
        for network in view.networks.by("name", name):
            yield ("networks", network.id), network
    if task.volumes:
        yield from _volumes_of(task, view)


def _volumes_of(task: Task, view: View) -> Iterator[tuple[tuple[str, str], Item]]:
    for volume_id in task.volumes.values():
        if (volume := view.volumes.find(volume_id)) is not None:
            yield ("volumes", volume.id), volume


def _file(reference: FileReference, table: Table[R]) -> Iterator[tuple[tuple[str, str], Item]]:
    """Yield the referenced version, or the newest one for a reference that is updated in place."""
    row = table.find(reference.id) if reference.id else None
    name = table.schema.name
    if is_live(reference) and (row := newest_of(table.by("family", reference.name))) is not None:
        newest = NewestFile(id=newest_id(name, reference), row_id=row.id)
        yield ("newest", newest.id), newest
    if row is not None:
        yield (name, row.id), row


def held_as(ids: Iterable[str], families: Iterable[str]) -> list[tuple[str, str]]:
    """Return the assignment keys for configs, both by id and as the newest version of a name."""
    themselves = [("configs", row_id) for row_id in ids]
    return themselves + [("newest", f"configs/{family}") for family in families]


def whole_set(held: Held, version: int) -> AssignmentSet:
    """Return a full assignment set, which replaces everything that the agent has."""
    whole = AssignmentSet(version=version)
    _put(whole.items.add, held.items())
    return whole


def difference(before: Held, after: Held, version: int) -> AssignmentDiff | None:
    """Return the diff from `before` to `after`, or None if it is empty."""
    diff = AssignmentDiff(applies_to=version, results_in=version + 1)
    _put(diff.changed.add, _news(before, after))
    diff.removed.extend(
        AssignmentRemoval(table=table, id=row_id)
        for table, row_id in before
        if (table, row_id) not in after
    )
    return diff if diff.changed or diff.removed else None


def _news(before: Held, after: Held) -> Iterator[tuple[tuple[str, str], Item]]:
    """Yield the assignments that are new or changed."""
    return (
        (key, item)
        for key, item in after.items()
        if key not in before or not _same(before[key], item)
    )


def _put(add: Callable[[], Assignment], entries: Iterable[tuple[tuple[str, str], Item]]) -> None:
    """Fill messages in place, because assignments are copied thousands of times per second."""
    for (table, _), item in entries:
        getattr(add(), _FIELD_OF[table]).CopyFrom(item)


def _same(before: Item, after: Item) -> bool:
    """Compare assignments, ignoring task statuses because the agent itself reports them."""
    if before is after:
        return True
    if isinstance(before, Task) and isinstance(after, Task):
        return _as_managers_wrote(before) == _as_managers_wrote(after)
    return before == after


def _as_managers_wrote(task: Task) -> Task:
    copy = Task()
    copy.CopyFrom(task)
    for observed in ("version", "updated_at_ms", "status", "pending_reason"):
        copy.ClearField(observed)
    return copy
