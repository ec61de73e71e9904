"""Resolves resource arguments to objects, and waits for objects to change.

Arguments have the forms `pods`, `pod a b`, `pod/a deploy/b`, `po,svc` and `all`.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass

from swarmpy import Client, SyncClient
from swarmpy.cli.task_lookup import find_native, pick_task
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.model.kubernetes.kubernetes_object import TABLE
from swarmpy.core.model.service import NO_STACK, kind_of
from swarmpy.errors import InvalidInput, NotFound, TimedOut
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import KINDS, find_kind
from swarmpy.kubernetes.encode.selectors import Selection, find_by_name, has_labels
from swarmpy.kubernetes.update.resource import entry_of, fetch_kinds, stored_filter
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import KubernetesFilter
from swarmpy.pb.objects_pb2 import Service


def wait_until(
    client: SyncClient,
    tables: Sequence[str],
    predicate: Callable[[ObjectCache], bool],
    *,
    timeout_s: float,
    description: str,
) -> None:
    """Watch the tables, without polling, until `predicate` holds.

    Raises TimedOut, with `description` in its message.
    """
    client.run(_watch_until(client.client, tables, predicate, timeout_s, description))


async def _watch_until(
    client: Client,
    tables: Sequence[str],
    predicate: Callable[[ObjectCache], bool],
    timeout_s: float,
    description: str,
) -> None:
    cache = ObjectCache()
    try:
        async with asyncio.timeout(timeout_s), aclosing(client.watch(tables)) as watch:
            async for changes in watch:
                cache.take(changes)
                if predicate(cache):
                    return
    except TimeoutError:
        raise TimedOut(
            f"timed out waiting for the condition: {description}",
            remedy="the operation continues in the background; use --timeout to wait longer",
        ) from None


ALL = "all"


@dataclass(frozen=True, slots=True)
class Target:
    kind: ResourceType
    names: tuple[str, ...] = ()
    """Empty means all objects of the kind."""


def parse_targets(args: Sequence[str]) -> list[Target]:
    """Return one target per kind, or per KIND/NAME. Raises InvalidInput."""
    if any("/" in arg for arg in args):
        return [_parse_kind_and_name(arg) for arg in args]
    names = tuple(args[1:])
    targets = [Target(kind, names) for arg in args[0].split(",") for kind in _expand_kind(arg)]
    if names and len(targets) > 1:
        raise InvalidInput(
            "names must follow a single kind", remedy="for several kinds, write pod/a service/b"
        )
    return targets


def _parse_kind_and_name(arg: str) -> Target:
    kind, slash, name = arg.partition("/")
    if not slash or not name:
        raise InvalidInput(
            f"{arg!r} is not in KIND/NAME form",
            remedy="use that form for all arguments or for none",
        )
    return Target(_find_kind(kind), (name,))


def _expand_kind(arg: str) -> list[ResourceType]:
    return [kind for kind in KINDS if kind.in_all] if arg == ALL else [_find_kind(arg)]


def _find_kind(name: str) -> ResourceType:
    """Return a built-in type, or else a custom one. Raises InvalidInput."""
    with suppress(InvalidInput):
        return find_kind(name)
    return find_kind(name, fetch_all_kinds())


def fetch_all_kinds() -> list[ResourceType]:
    """Return the built-in and the custom resource types."""
    with SyncClient.connect() as client:
        return client.run(fetch_kinds(client.client))


def required_tables(targets: Iterable[Target]) -> list[str]:
    """Return the store tables that the targets are built from."""
    return sorted({table for target in targets for table in target.kind.tables})


def required_permissions(
    targets: Iterable[Target], selection: Selection, verb: str = ""
) -> list[AccessQuestion]:
    """Return the permissions needed to read the targets. `verb` overrides get or list."""
    return [
        AccessQuestion(
            verb=verb or ("get" if target.names else "list"),
            resource=target.kind.plural,
            namespace=(selection.namespace or "") if target.kind.has_namespace else "",
            name=name,
            group=target.kind.group if target.kind.custom_versions else "",
        )
        for target in targets
        for name in target.names or ("",)
    ]


def fetch_snapshot(
    client: SyncClient,
    targets: Sequence[Target],
    selection: Selection,
    extra_tables: Sequence[str] = (),
) -> ObjectCache:
    """Return a snapshot of the tables that the targets are built from, plus `extra_tables`.

    Raises:
        PermissionDenied: the caller may not read the targets.
    """
    tables = sorted({*required_tables(targets), *extra_tables})
    # Extra tables may belong to other kinds, whose stored objects are then needed too.
    stored = None if TABLE in extra_tables else stored_filter(target.kind for target in targets)
    return fetch_tables(client, tables, required_permissions(targets, selection), stored)


def fetch_tables(
    client: SyncClient,
    tables: Sequence[str],
    reads: Sequence[AccessQuestion] = (),
    stored: KubernetesFilter | None = None,
) -> ObjectCache:
    """Return a snapshot of the tables, limited to what the caller may read."""
    cache = ObjectCache()
    changes = client.watch(tables, reads=reads, kubernetes=stored)
    cache.take(next(changes))
    changes.close()  # type: ignore[attr-defined]  # it is a generator
    return cache


def select_objects(
    cache: ObjectCache, targets: Sequence[Target], selection: Selection
) -> list[tuple[ResourceType, Object]]:
    """Return the objects that match. Raises NotFound if a named object does not exist."""
    swarm = ClusterView(cache)
    found: list[tuple[ResourceType, Object]] = []
    for target in targets:
        objects = selection.filter(target.kind, target.kind.objects(swarm))
        if target.names:
            objects = find_by_name(target.kind, objects, target.names)
        found.extend((target.kind, obj) for obj in objects)
    return found


POD_TABLES = ("stacks", "services", "tasks", "nodes", "revisions", "cron_jobs", "load_balancers")


def find_task_id(client: SyncClient, arg: str, selection: Selection) -> str:
    """Return the ID of the first of `find_pods`, or of a task that has a native name."""
    try:
        return str(find_pods(client, arg, selection)[0]["metadata"]["uid"])
    except NotFound:
        row = None if "/" in arg else find_native(client, arg)
        if row is None:
            raise
    return (pick_task(client, row) if isinstance(row, Service) else row).id


def find_pods(client: SyncClient, arg: str, selection: Selection) -> list[Object]:
    """Return the pod POD or the pods of TYPE/NAME. If `arg` is empty, use only the selection.

    The uid of each returned pod is the ID of its task.

    Raises:
        NotFound: the object does not exist or has no pods.
    """
    pod = find_kind("pod")
    cache = fetch_tables(client, POD_TABLES, stored=stored_filter([pod, find_kind("service")]))
    views = list(pod.views(ClusterView(cache)))
    if not arg:
        return selection.filter(pod, views)
    [target] = parse_targets([arg] if "/" in arg else ["pod", arg])
    try:
        [(_, found)] = select_objects(cache, [target], selection)
    except NotFound as error:
        error.remedy = error.remedy or _pod_hint(cache, arg)
        raise
    entry = entry_of(cache, target.kind, found)
    if target.kind is pod:
        related = [entry.view] if entry.view else []
    else:
        uids = {found["metadata"]["uid"], entry.native_id} - {""}
        related = [
            obj
            for obj in Selection(selection.namespace).filter(pod, views)
            if _is_owned_by(obj, uids) or _is_selected_by(obj, found)
        ]
    if not related:
        waiting = f": {entry.row.waiting}" if entry.row and entry.row.waiting else ""
        raise NotFound(f"{arg} has no pods{waiting}")
    return sorted(related, key=lambda obj: obj["status"]["phase"] != "Running")


def _pod_hint(cache: ObjectCache, name: str) -> str:
    """Return how to name the pods of the service that has this name, with or without its stack."""
    for service in cache.services.values():
        stack = cache.tables["stacks"].get(service.stack_id)
        namespace = NO_STACK if stack is None else stack.name
        short = service.spec.name.removeprefix(f"{namespace}_")
        if name in {service.spec.name, short}:
            kind = kind_of(service).lower()
            return f"{service.spec.name} is a service; use: -n {namespace} {kind}/{short}"
    return ""


def _is_selected_by(pod: Object, service: Object) -> bool:
    """Return whether `service` is a Service that selects the pod."""
    selector = service["spec"].get("selector", {}) if service["kind"] == "Service" else {}
    return bool(selector) and has_labels(pod, selector)


def _is_owned_by(pod: Object, uids: Iterable[str]) -> bool:
    """Return whether one of `uids` owns the pod. A Deployment owns pods through its ReplicaSets."""
    owners: Sequence[Object] = pod["metadata"].get("ownerReferences", ())
    return any(f"{owner['uid']}-".startswith(f"{uid}-") for owner in owners for uid in uids)
