"""Deletes a Kubernetes object: a stored one, or the native objects behind a view."""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress

from swarmpy.client.client import Client
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.container.step import should_stop
from swarmpy.core.model.file_versions import REFERENCES, family_of, refers_to
from swarmpy.core.model.kubernetes.kubernetes_object import TABLE, display_name
from swarmpy.core.model.references import task_spec
from swarmpy.core.model.service import is_bare
from swarmpy.core.model.slots import occupied_slots
from swarmpy.core.model.task import is_live
from swarmpy.core.orchestrator.disruption import disruptions_allowed
from swarmpy.core.routes.route_parts import is_further_part
from swarmpy.errors import InUse, InvalidInput, NotFound, WrongState
from swarmpy.kubernetes.encode.built_in import is_always_present, is_built_in
from swarmpy.kubernetes.encode.cluster import ClusterView, Object, replica_set_id
from swarmpy.kubernetes.encode.kind import Entry, ResourceType
from swarmpy.kubernetes.update.prepare import WriteOptions
from swarmpy.kubernetes.update.resource import ResourcePath, entry_of, read_tables
from swarmpy.kubernetes.update.writer import commit
from swarmpy.pb.control_pb2 import KubernetesFilter, KubernetesWrite, ObjectName
from swarmpy.pb.objects_pb2 import Node, Stack, Task
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_STATE_DOWN, TASK_STATE_RUNNING

RowRef = tuple[str, str]
"""The table and ID of a stored object that disappears when the deletion completes."""

TABLES = ("stacks", "services", "tasks", "cron_jobs")
"""The store tables that a deletion needs to read."""
GRACE_MIN_S = 1
"""A grace period of 0 becomes this: the stop signal is always sent first."""
_BY_ID: dict[str, tuple[str, Callable[[Client, str], Awaitable[object]]]] = {
    "ReplicationController": ("services", Client.remove_service),
    "DaemonSet": ("services", Client.remove_service),
    "Deployment": ("services", Client.remove_service),
    "StatefulSet": ("services", Client.remove_service),
    "Job": ("services", Client.remove_service),
    "CronJob": ("cron_jobs", Client.remove_cron_job),
    "Service": ("load_balancers", Client.remove_load_balancer),
    "ConfigMap": ("configs", Client.remove_config),
    "Secret": ("secrets", Client.remove_secret),
    "Node": ("nodes", Client.remove_node),
}
_BY_NAME = {
    "Namespace": ("stacks", "stack"),
    "Ingress": ("routes", "route"),
    "NetworkPolicy": ("network_policies", "network policy"),
    "PersistentVolumeClaim": ("volumes", "volume"),
    "ServiceAccount": ("accounts", "account"),
    "Role": ("roles", "role"),
    "ClusterRole": ("roles", "role"),
    "RoleBinding": ("role_bindings", "role binding"),
    "ClusterRoleBinding": ("role_bindings", "role binding"),
}
"""Kind -> its table and its `ObjectName.kind` in a DeleteObjects request."""
_SERVICE_SETTINGS = {
    "HorizontalPodAutoscaler": "autoscaler",
    "PodDisruptionBudget": "disruption budget",
}
"""Kind -> its `ObjectName.kind`. These are settings of a service, which is not deleted."""
WORKLOADS = frozenset({
    "CronJob", "DaemonSet", "Deployment", "Job", "ReplicaSet", "ReplicationController",
    "StatefulSet",
})  # fmt: skip
_DELETE_VOLUME = (
    "to erase its data, save what you need (swarmpy volume backup), set its "
    "persistentVolumeReclaimPolicy to Delete (kubectl patch pv) and delete its claim"
)


async def remove(  # noqa: PLR0913  the options of a request
    client: Client,
    cache: ObjectCache,
    kind: ResourceType,
    obj: Object,
    *,
    grace_s: int | None = None,
    orphan: bool = False,
    if_unchanged: bool = False,
    warn: Callable[[str], object] = lambda _message: None,
) -> list[RowRef]:
    """Start deleting an object. Return the rows that will disappear.

    `grace_s` overrides the grace period of a Pod. As in Kubernetes, other kinds have none.
    With `orphan`, the objects that it owns are kept.

    Raises:
        InvalidInput: the object cannot be deleted directly.
        ConcurrentWrite: `if_unchanged` is set and the stored object has changed since `cache`.
    """
    entry = entry_of(cache, kind, obj)
    if orphan:
        await _check_orphaning(client, kind, entry)
    if is_built_in(obj):
        await _check_built_in(client, kind, obj)
        return []
    if entry.row is None:
        return await _remove_view(
            client, cache, kind, entry.view or obj, grace_s=grace_s, warn=warn
        )
    write = _deletion(kind, obj, orphan=orphan)
    if if_unchanged:
        write.version = entry.row.version
    task = cache.tasks.get(entry.native_id)
    if task and entry.view and grace_s is not None and task.node_id and is_live(task):
        await commit(client, [write], WriteOptions(dry_run=True))
        await _override_grace(client, task, entry.view, max(grace_s, GRACE_MIN_S), warn)
    await commit(client, [write], WriteOptions())
    native_id = task.service_id if task else entry.native_id
    keeps_native = write.orphan_workload or kind.name in {*_SERVICE_SETTINGS, "Service"}
    tables = () if keeps_native else ("services", "stacks", "cron_jobs")
    return [
        (TABLE, entry.row.id),
        *((table, native_id) for table in tables if native_id in cache.tables[table]),
    ]


def _deletion(kind: ResourceType, obj: Object, *, orphan: bool) -> KubernetesWrite:
    write = ResourcePath.of(kind, obj).write()
    write.delete, write.orphan = True, orphan
    write.orphan_workload = orphan and kind.name in WORKLOADS and not kind.custom_versions
    return write


async def _check_orphaning(client: Client, kind: ResourceType, entry: Entry) -> None:
    """Raise InvalidInput for a namespace, and for a view that has dependents."""
    metadata = entry.object["metadata"]
    if (kind.group, kind.name) == ("", "Namespace"):
        reason = "the objects in a namespace cannot outlive it"
    elif entry.row is not None:
        return
    elif kind.name in WORKLOADS:
        reason = "it was not created as a Kubernetes object, so its pods cannot outlive it"
    else:
        stored = KubernetesFilter(namespace=metadata.get("namespace", ""))
        rows = (await read_tables(client, [TABLE], stored)).tables[TABLE].values()
        owned = [row for row in rows if metadata["uid"] in row.owner_ids and not row.tombstone]
        if not owned:
            return
        reason = f"first remove it from the ownerReferences of {display_name(owned[0])}"
    raise InvalidInput(
        f"orphaning is not supported for {kind.resource}/{metadata['name']}: {reason}",
        remedy="to delete its dependents too, use --cascade=background",
    )


def are_gone(cache: ObjectCache, rows: Iterable[RowRef]) -> bool:
    """Return whether the rows that `remove` returned have disappeared."""
    found = (cache.tables[table].get(row_id) for table, row_id in rows)
    return all(row is None or getattr(row, "tombstone", False) for row in found)


async def _remove_view(
    client: Client,
    cache: ObjectCache,
    kind: ResourceType,
    obj: Object,
    *,
    grace_s: int | None,
    warn: Callable[[str], object],
) -> list[RowRef]:
    uid = obj["metadata"]["uid"]
    match kind.name:
        case "Pod":
            if grace_s is None or cache.tasks[uid].status.state > TASK_STATE_RUNNING:
                row = await _remove_pod(client, cache, uid)
            else:
                row = await _remove_pod_with_grace(
                    client, cache, obj, max(grace_s, GRACE_MIN_S), warn
                )
            return [row]
        case "ReplicaSet":
            return await _remove_replica_set(client, cache, uid)
        case "Service" if uid in cache.services:
            await _unpublish(client, uid)
            return []
        case name if name in _BY_NAME:
            await client.delete_objects(_stored_names(cache, kind, uid))
            table, _ = _BY_NAME[name]
            return [(table, row_id) for row_id in _stored_parts(cache, table, uid)]
        case name if name in _SERVICE_SETTINGS:
            await client.delete_objects(_stored_names(cache, kind, uid))
            return []
        case name if name in _BY_ID:
            table, call = _BY_ID[name]
            await call(client, uid)
            return [(table, uid)]
        case _:
            raise _not_deletable(kind)


async def check_removal(
    client: Client, cache: ObjectCache, kind: ResourceType, obj: Object, *, orphan: bool = False
) -> None:
    """Raise what `remove` would raise, without changing anything."""
    entry = entry_of(cache, kind, obj)
    if orphan:
        await _check_orphaning(client, kind, entry)
    if entry.row is not None:
        await commit(client, [_deletion(kind, obj, orphan=orphan)], WriteOptions(dry_run=True))
        return
    if is_built_in(obj):
        await _check_built_in(client, kind, obj)
        return
    uid = obj["metadata"]["uid"]
    match kind.name:
        case name if name in _BY_NAME or name in _SERVICE_SETTINGS:
            await client.delete_objects(_stored_names(cache, kind, uid), dry_run=True)
        case "ConfigMap":
            _check_unused(cache, "config", uid)
        case "Secret":
            _check_unused(cache, "secret", uid)
        case "Node":
            _check_node(cache.tables["nodes"][uid], obj["metadata"]["name"])
        case name if name not in {"Pod", "ReplicaSet", *_BY_ID}:
            raise _not_deletable(kind)


async def _check_built_in(client: Client, kind: ResourceType, obj: Object) -> None:
    await client.check_access(ResourcePath.of(kind, obj).permission("delete"), enforce=True)
    if not is_always_present(obj):
        name = obj["metadata"]["name"]
        remedy = f"delete its objects instead; to list them: swarmpy get all -n {name}"
        raise InvalidInput(
            f"{name} is built in and cannot be deleted",
            remedy=remedy if kind.name == "Namespace" else "",
        )


def _not_deletable(kind: ResourceType) -> InvalidInput:
    remedy = _DELETE_VOLUME if kind.name == "PersistentVolume" else ""
    return InvalidInput(
        f"{kind.plural} are managed by the swarm and cannot be deleted", remedy=remedy
    )


def _check_unused(cache: ObjectCache, noun: str, uid: str) -> None:
    rows = cache.tables[f"{noun}s"]
    name = family_of(rows[uid])
    versions = [row for row in rows.values() if family_of(row) == name]
    users = sorted(
        user.spec.name
        for user in (*cache.services.values(), *cache.tables["cron_jobs"].values())
        if any(
            refers_to(reference, row)
            for reference in REFERENCES[noun](task_spec(user))
            for row in versions
        )
    )
    if users:
        raise InUse(
            f"{noun} {name!r} is used by {', '.join(users)}", remedy="update or remove these first"
        )


def _check_node(node: Node, name: str) -> None:
    if node.HasField("manager") or node.spec.role == NODE_ROLE_MANAGER:
        raise WrongState(
            f"{name} is a manager", remedy=f"demote it first: swarmpy node demote {name}"
        )
    if node.status.state != NODE_STATE_DOWN:
        raise WrongState(
            f"{name} is not down",
            remedy="drain it and run swarmpy leave on it; or, leaving its containers and the data "
            f"of its volumes behind, as swarmpy node what-if {name} shows: "
            f"swarmpy node rm --force {name}",
        )


def _stored_names(cache: ObjectCache, kind: ResourceType, uid: str) -> list[ObjectName]:
    """Return the names that identify an object in a DeleteObjects request. Raises InvalidInput."""
    if kind.name in _SERVICE_SETTINGS:
        return [ObjectName(kind=_SERVICE_SETTINGS[kind.name], name=cache.services[uid].spec.name)]
    table, noun = _BY_NAME[kind.name]
    if uid not in cache.tables[table]:
        raise InvalidInput(f"{uid} is built in and cannot be deleted")
    return [ObjectName(kind=noun, name=name) for name in _stored_parts(cache, table, uid).values()]


def _stored_parts(cache: ObjectCache, table: str, uid: str) -> dict[str, str]:
    """Return ID -> name of the stored objects behind an object. An Ingress has several routes."""
    names = {
        row_id: str(row.name if isinstance(row, Stack) else row.spec.name)
        for row_id, row in cache.tables[table].items()
    }
    further = [row_id for row_id in names if is_further_part(names[row_id], (names[uid],))]
    return {row_id: names[row_id] for row_id in (uid, *(further if table == "routes" else ()))}


def may_be_evicted(cache: ObjectCache, pod: Object) -> bool:
    """Return whether the pod's disruption budget allows another eviction."""
    service = cache.services[cache.tasks[pod["metadata"]["uid"]].service_id]
    if not service.spec.HasField("disruption"):
        return True
    return disruptions_allowed(service, occupied_slots(cache.tasks_of(service.id)).values()) > 0


async def _remove_pod(client: Client, cache: ObjectCache, task_id: str) -> RowRef:
    """Stop a task. A standalone pod is removed together with its service."""
    service = cache.services[cache.tasks[task_id].service_id]
    if is_bare(service):
        await client.remove_service(service.id)
        return "services", service.id
    await client.remove_task(task_id)
    return "tasks", task_id


async def _remove_pod_with_grace(
    client: Client, cache: ObjectCache, pod: Object, grace_s: int, warn: Callable[[str], object]
) -> RowRef:
    """Stop a task with another grace period, and warn where that cannot take effect."""
    task: Task = cache.tasks[pod["metadata"]["uid"]]
    if task.node_id:
        await _override_grace(client, task, pod, grace_s, warn)
        if not is_bare(cache.services[task.service_id]):
            return "tasks", task.id
    return await _remove_pod(client, cache, task.id)


async def _override_grace(
    client: Client, task: Task, pod: Object, grace_s: int, warn: Callable[[str], object]
) -> None:
    await client.remove_task(task.id, stop_grace_s=grace_s)
    with suppress(NotFound):  # it has already ended
        if (await client.task(task.id)).spec.containers[0].stop_grace_s != grace_s:
            reason = "it is already stopping" if should_stop(task) else "the leader is too old"
            warn(f"pod {pod['metadata']['name']} keeps its own grace period: {reason}")


async def _remove_replica_set(client: Client, cache: ObjectCache, uid: str) -> list[RowRef]:
    """Delete a standalone ReplicaSet. For a Deployment's, delete its pods, which are replaced."""
    swarm, owner = ClusterView(cache), cache.services.get(uid.partition("-")[0])
    if owner is not None and (
        uid == owner.id
        or (owner.orphaned and uid == replica_set_id(owner, swarm.template(owner).hash))
    ):
        await client.remove_service(owner.id)
        return [("services", owner.id)]
    tasks = [
        task.id
        for service in cache.services.values()
        for task in cache.tasks_of(service.id)
        if replica_set_id(service, swarm.template(task).hash) == uid
    ]
    for task_id in tasks:
        await client.remove_task(task_id)
    return [("tasks", task_id) for task_id in tasks]


async def _unpublish(client: Client, service_id: str) -> None:
    """Remove the ports of a swarm service. Its tasks keep running."""
    service = await client.service(service_id)
    spec = ServiceSpec()
    spec.CopyFrom(service.spec)
    del spec.endpoint.ports[:]
    await client.update_service(service_id, spec, version=service.version, reason="unpublished")
