"""Computes a node's assignments: its tasks, what they reference, and the services they reach.

Every function here is free of I/O.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import deepcopy
from functools import lru_cache
from typing import NamedTuple

from swarmpy.core.container.logins import logins_of_task
from swarmpy.core.container.logs.retention import log_owner
from swarmpy.core.container.restarts.offline_restart import offline_restart_ban
from swarmpy.core.model.file_versions import (
    config_references,
    is_live,
    newest_id,
    newest_of,
    secret_references,
    with_own_versions,
)
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.service import (
    engine_names,
    is_current_version,
    is_job,
    is_one_off,
    runs_once,
    runs_to_completion,
)
from swarmpy.core.model.volumes import data_kind, engine_name, has_identity
from swarmpy.core.orchestrator.depends_on import dependencies_of
from swarmpy.core.orchestrator.kept_containers import reuse_from_ms
from swarmpy.core.routes.role import is_ingress_node
from swarmpy.core.storage.volumes.identity import with_discarded
from swarmpy.manager.auth.pod_security import enforced_level
from swarmpy.manager.dispatcher.balancers import Balancers
from swarmpy.manager.dispatcher.certificates import server_certificates
from swarmpy.manager.dispatcher.ingress import ingress_assignments
from swarmpy.manager.dispatcher.task_tokens import TaskTokens
from swarmpy.manager.images.queries import namespace_of_service, with_pushed_images
from swarmpy.manager.queries.deleted_files import deleted_file
from swarmpy.manager.queries.service_status import service_lookup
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
from swarmpy.pb.http_pb2 import IngressSettings, ServerCertificate
from swarmpy.pb.objects_pb2 import (
    Config,
    Network,
    RegistryCredential,
    Route,
    Secret,
    Service,
    Task,
    Volume,
)
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import TASK_STATE_ASSIGNED, TASK_STATE_RUNNING, FileReference
from swarmpy.store.table import Table
from swarmpy.store.view import View

type Item = (
    Task | Config | Secret | Network | ServiceEndpoints | Volume | NewestFile | RegistryCredential
    | Route | ServerCertificate | IngressSettings | Guard
)  # fmt: skip
type Assignments = dict[tuple[str, str], Item]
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
    "ingress_settings": "ingress_settings",
    "guards": "guard",
}


def assignments_for(
    node_id: str, view: View, balancers: Balancers, tokens: TaskTokens | None = None
) -> Assignments:
    """Return the complete current assignments of a node.

    A task is included from ASSIGNED until it is deleted, so that finished tasks keep their logs. A
    secret is included only while a task on the node may need it. A volume is included while a task
    needs it, while it is bound to the node, and to have the node remove it.
    """
    assignments: Assignments = {}
    for task in view.tasks.by("node_id", node_id):
        if task.status.state < TASK_STATE_ASSIGNED:
            continue
        assignments.update(_task_with_identity(task, view, tokens))
        if task.status.state <= TASK_STATE_RUNNING:
            assignments.update(_dependencies_of(task, view))
    for volume in view.volumes.by("node_id", node_id):
        if (volume.removing and not data_kind(volume).is_host_path) or has_identity(volume):
            assignments.update(_volume(volume, node_id, view))
    assignments.update(_reachable_endpoints(assignments, balancers))
    assignments.update(_policies_for(assignments, balancers))
    node = view.nodes.find(node_id)
    if node is not None and is_ingress_node(node):
        assignments.update(ingress_assignments(node, view))
        certificates = server_certificates(view)
        assignments.update(
            (("server_certificates", certificate.id), certificate) for certificate in certificates
        )
    return assignments


def _task_with_identity(
    task: Task, view: View, tokens: TaskTokens | None
) -> Iterator[tuple[tuple[str, str], Item]]:
    """Yield a task, and the secret with its service account's files if it has one."""
    if tokens is None or not task.spec.HasField("service_account"):
        yield ("tasks", task.id), _as_assigned(task, view)
        return
    identity = tokens.identity_of(task, view)
    yield ("tasks", task.id), _as_assigned(identity.assigned, view)
    if (secret := identity.secret) is not None:
        reference = FileReference(name=secret.spec.name)
        newest = NewestFile(id=newest_id("secrets", reference), row_id=secret.id)
        yield ("secrets", secret.id), secret
        yield ("newest", newest.id), newest


def _as_assigned(task: Task, view: View) -> Task:
    """Return a task with the fields that only its agent gets. Most tasks need no copy for that."""
    assigned = _without_host_paths(with_pushed_images(with_own_versions(task), view))
    if not task.log_owner_id:
        assigned = _with_log_owner(assigned, view)
    if task.status.state > TASK_STATE_RUNNING:
        return assigned
    service = view.services.find(task.service_id)
    volumes = filter(None, map(view.volumes.find, task.volumes.values()))
    ban = offline_restart_ban(task, service, volumes) if service else "its service was removed"
    reuse_ms = reuse_from_ms(service) if service and is_current_version(service, task) else None
    if not (ban or reuse_ms is not None or (service and _has_agent_settings(service))):
        return assigned
    copy = Task(offline_restart_ban=ban, reuse_from_ms=reuse_ms)
    if service is not None:
        if service.spec.engine_names and not _has_pod_security(view, service):
            copy.engine_names.update(engine_names(service))
        copy.may_be_script = service.spec.may_be_script
        copy.container_dependencies.extend(service.spec.container_dependencies)
        # The rest is for a host shutdown.
        copy.needs[:] = sorted(
            {x.service for x in dependencies_of(service, service_lookup(view).find)}
        )
        if service.spec.endpoint.HasField("drain_timeout_s"):
            copy.drain_timeout_s = service.spec.endpoint.drain_timeout_s
    copy.MergeFrom(assigned)
    if ban and service is not None:
        copy.may_force_start = not runs_once(service)
        copy.skips_image_health_check = (
            is_job(service) or is_one_off(service) or runs_to_completion(service)
        )
    return copy


def _with_log_owner(task: Task, view: View) -> Task:
    """Complete a task that release 0.6 or earlier created."""
    service = view.services.find(task.service_id)
    if service is None:
        return task
    assigned = Task(log_owner_id=log_owner(service, None))
    assigned.MergeFrom(task)
    return assigned


def _has_pod_security(view: View, service: Service) -> bool:
    """Return whether a service's namespace has a level now, which may be newer than the service."""
    namespace = view.stacks.find(service.stack_id)
    return namespace is not None and bool(enforced_level(view, namespace, is_administrator=True))


def _has_agent_settings(service: Service) -> bool:
    """Return whether agents need settings of a service that its tasks do not store."""
    spec = service.spec
    has_drain = spec.endpoint.HasField("drain_timeout_s")
    has_order = bool(spec.depends_on or spec.container_dependencies)
    return has_drain or has_order or spec.may_be_script or bool(spec.engine_names)


def _without_host_paths(task: Task) -> Task:
    """The rows of host paths concern only the leader. To an agent, they would be volumes."""
    if not (paths := [source for source in task.volumes if source.startswith("/")]):
        return task
    assigned = Task()
    assigned.CopyFrom(task)
    for path in paths:
        del assigned.volumes[path]
    return assigned


def _policies_for(
    assignments: Assignments, balancers: Balancers
) -> Iterator[tuple[tuple[str, str], Item]]:
    """Yield the compiled network policies that select the assigned tasks."""
    tasks = [item for item in assignments.values() if isinstance(item, Task)]
    addresses = {
        address.address.partition("/")[0] for task in tasks for address in task.addresses[:]
    }
    return ((("guards", guard.id), guard) for guard in balancers.policies.selecting(addresses))


def only_adds(node_id: str, tasks: Sequence[Task | None]) -> bool:
    """Return whether these changed tasks can only add to the node's assignments."""
    return all(
        task is not None
        and task.node_id == node_id
        and TASK_STATE_ASSIGNED <= task.status.state <= TASK_STATE_RUNNING
        for task in tasks
    )


def add_tasks(
    assignments: Assignments,
    tasks: Iterable[Task | None],
    view: View,
    balancers: Balancers,
    diff: AssignmentDiff,
    tokens: TaskTokens | None = None,
) -> None:
    """Add tasks to a node's assignments, and what is new to `diff`.

    This is much cheaper than `assignments_for` when a node with many tasks gets one more.
    """
    added: Assignments = {}
    for task in tasks:
        if task is not None:
            added.update(_task_with_identity(task, view, tokens))
            added.update(_dependencies_of(task, view))
    if any(key[0] == "networks" and key not in assignments for key in added):
        added.update(_reachable_endpoints(added, balancers))
    added.update(_policies_for(added, balancers))
    _put(diff.changed.add, _changed_items(assignments, added))
    assignments.update(added)


def update_endpoints(
    assignments: Assignments, ids: Iterable[str], balancers: Balancers, diff: AssignmentDiff
) -> None:
    """Update the endpoints with these ids in a node's assignments, and add the changes to `diff`.

    Unlike `assignments_for`, the cost does not depend on the number of other services.
    """
    for row_id in ids:
        key, current = ("service_endpoints", row_id), balancers.find(row_id)
        if current is not None and (
            current.frontends
            or any(("networks", network.network_id) in assignments for network in current.networks)
        ):
            if assignments.get(key) != current:
                assignments[key] = current
                diff.changed.add().service_endpoints.CopyFrom(current)
        elif assignments.pop(key, None) is not None:
            diff.removed.add(table="service_endpoints", id=row_id)


def _reachable_endpoints(
    assignments: Assignments, balancers: Balancers
) -> Iterator[tuple[tuple[str, str], ServiceEndpoints]]:
    networks = [row_id for table, row_id in assignments if table == "networks"]
    for balancer in balancers.endpoints_on(networks):
        yield ("service_endpoints", balancer.id), balancer


class SpecReferences(NamedTuple):
    """The objects that a task spec references."""

    configs: tuple[FileReference, ...]
    secrets: tuple[FileReference, ...]
    networks: tuple[str, ...]


@lru_cache(maxsize=1024)
def _references_in(spec: bytes) -> SpecReferences:
    """Cached because the tasks of one service have equal specs."""
    parsed = TaskSpec.FromString(spec)
    return SpecReferences(
        tuple(config_references(parsed)),
        tuple(secret_references(parsed)),
        tuple(attachment.network for attachment in parsed.networks),
    )


def _dependencies_of(task: Task, view: View) -> Iterator[tuple[tuple[str, str], Item]]:
    references = _references_in(with_own_versions(task).spec.SerializeToString())
    for table, files in (("configs", references.configs), ("secrets", references.secrets)):
        for reference in files:
            is_pod_volume = is_live(reference) and follows_kubernetes_rules(task.spec)
            if not (is_pod_volume and deleted_file(view, table, reference.name)):
                yield from _file(reference, view.table(table))
    for login in logins_of_task(view.registry_credentials, task):
        yield ("registry_credentials", login.id), login
    for address in task.addresses[:]:
        if (network := view.networks.find(address.network_id)) is not None:
            yield ("networks", network.id), network
    for name in references.networks:
        for network in view.networks.by("name", name):
            yield ("networks", network.id), network
    if task.volumes:
        yield from _volumes_of(task, view)


def image_assignments(task: Task, view: View) -> AssignmentSet:
    """Return a task with only what a node needs to pull its images."""
    if not task.stack_name and (service := view.services.find(task.service_id)):
        task = deepcopy(task)  # it is not stored yet
        task.stack_name = namespace_of_service(view, service)
    items: Assignments = {("tasks", task.id): with_pushed_images(task, view)}
    for reference in task.spec.pod.pull_secrets:
        items.update(_file(reference, view.secrets))
    items.update(
        item for item in _dependencies_of(task, view) if item[0][0] == "registry_credentials"
    )
    return full_set(items, 0)


def _volumes_of(task: Task, view: View) -> Iterator[tuple[tuple[str, str], Item]]:
    for volume_id in task.volumes.values():
        if (volume := view.volumes.find(volume_id)) and not data_kind(volume).is_host_path:
            yield from _volume(volume, task.node_id, view)


def _volume(volume: Volume, node_id: str, view: View) -> Iterator[tuple[tuple[str, str], Item]]:
    """Yield a volume, unless the node has yet to remove an earlier one with its engine name.

    Its tasks then wait, so they neither see the old data nor lose theirs to that removal.
    """
    named = () if volume.removing else view.volumes.by("name", volume.spec.name)
    earlier = [old for old in named if old.removing and engine_name(old) == engine_name(volume)]
    if any(node_id in (*old.node_ids, *(copy.node_id for copy in old.copies)) for old in earlier):
        return
    yield ("volumes", volume.id), with_discarded(volume, earlier)


def _file[R: (Config, Secret)](
    reference: FileReference, table: Table[R]
) -> Iterator[tuple[tuple[str, str], Item]]:
    """Yield the referenced version, or the newest one for a reference that is updated in place."""
    row = table.find(reference.id) if reference.id else None
    name = table.schema.name
    if is_live(reference) and (row := newest_of(table.by("family", reference.name))) is not None:
        newest = NewestFile(id=newest_id(name, reference), row_id=row.id)
        yield ("newest", newest.id), newest
    if row is not None:
        yield (name, row.id), row


def config_assignment_keys(ids: Iterable[str], families: Iterable[str]) -> list[tuple[str, str]]:
    """Return the assignment keys for configs, both by id and as the newest version of a name."""
    by_id = [("configs", row_id) for row_id in ids]
    return by_id + [("newest", f"configs/{family}") for family in families]


def full_set(
    assignments: Assignments, version: int, into: ManagerMessage | None = None
) -> AssignmentSet:
    """Return a full assignment set, which replaces everything that the agent has.

    Building it `into` the message that carries it saves a copy of every config and secret.
    """
    full = AssignmentSet() if into is None else into.assignments
    full.version = version
    _put(full.items.add, assignments.items())
    return full


def diff_assignments(
    before: Assignments, after: Assignments, version: int, into: ManagerMessage | None = None
) -> AssignmentDiff | None:
    """Return the diff from `before` to `after`, or None if it is empty. `into`: as `full_set`."""
    diff = AssignmentDiff() if into is None else into.diff
    diff.applies_to, diff.results_in = version, version + 1
    _put(diff.changed.add, _changed_items(before, after))
    diff.removed.extend(
        AssignmentRemoval(table=table, id=row_id)
        for table, row_id in before
        if (table, row_id) not in after
    )
    return diff if diff.changed or diff.removed else None


def file_bytes(message: ManagerMessage) -> int:
    """Return the size of the configs and secrets that a message carries."""
    items = message.diff.changed or message.assignments.items
    return sum(item.ByteSize() for item in items if _is_file(item))


def _is_file(item: Assignment) -> bool:
    return item.HasField("config") or item.HasField("secret")


def _changed_items(
    before: Assignments, after: Assignments
) -> Iterator[tuple[tuple[str, str], Item]]:
    """Yield the assignments that are new or changed."""
    return (
        (key, item)
        for key, item in after.items()
        if key not in before or not _same(before[key], item)
    )


def _put(add: Callable[[], Assignment], entries: Iterable[tuple[tuple[str, str], Item]]) -> None:
    """Fill messages in place, because assignments are copied thousands of times per second."""
    for (table, _), item in entries:
        message = getattr(add(), _FIELD_OF[table])
        message.CopyFrom(item)
        if isinstance(item, Task):  # the agent requires the field, even if it is empty
            message.offline_restart_ban = item.offline_restart_ban


def _same(before: Item, after: Item) -> bool:
    """Compare assignments, ignoring task statuses because the agent itself reports them."""
    if before is after:
        return True
    if isinstance(before, Task) and isinstance(after, Task):
        return _without_status(before) == _without_status(after)
    return before == after


def _without_status(task: Task) -> Task:
    copy = Task()
    copy.CopyFrom(task)
    for observed in ("version", "updated_at_ms", "status", "pending_reason", "unready_since_ms"):
        copy.ClearField(observed)
    return copy
