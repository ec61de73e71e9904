"""Creates, updates, patches and scales one object, for the REST API and the CLI.

A write reads the object, computes the new one, and stores it on condition that the stored object
has not changed in between. If it has, the write starts again.
"""

import asyncio
import copy
import json
from collections.abc import Awaitable, Callable, Iterable
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import Any

from swarmpy.client.client import Client
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.model.kubernetes.kubernetes_object import TABLE, object_of, with_field
from swarmpy.errors import (
    AlreadyExists,
    Ambiguous,
    Conflict,
    InvalidInput,
    NotFound,
    StateConflict,
)
from swarmpy.kubernetes.encode.built_in import is_placeholder
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.config import WRITE_ONLY_REASON
from swarmpy.kubernetes.encode.kind import Entry
from swarmpy.kubernetes.encode.pods.pod_spec import random_name_suffix
from swarmpy.kubernetes.encode.stored import WRITE_ONLY, has_computed_status, with_revision_of
from swarmpy.kubernetes.machinery.errors import InvalidObject
from swarmpy.kubernetes.machinery.patch import strategic_merge_patch
from swarmpy.kubernetes.machinery.schema import get_path
from swarmpy.kubernetes.update import native, pod_metadata
from swarmpy.kubernetes.update.conversion import convert, convert_entry, from_current
from swarmpy.kubernetes.update.prepare import Preparation, WriteOptions, explained, last_applied
from swarmpy.kubernetes.update.resource import (
    ObjectApi,
    Preconditions,
    ResourcePath,
    fetch_for_write,
    fetch_snapshot,
    find_entry,
    stored_filter,
)
from swarmpy.kubernetes.update.scale import (
    HAS_REPLICAS,
    requested_replicas,
    scale_of,
    scale_paths_of,
)
from swarmpy.pb.control_pb2 import KubernetesWrite

Change = Callable[[Object], Object]
ATTEMPTS = 10
RETRY_DELAY_S = 0.02
"""Grows with each attempt, which also lets a follower catch up with the leader."""
ADDRESS_TIMEOUT_S = 2.0
"""How long the reply to a write waits for a Service's cluster IP."""
GENERATED_NAME_PREFIX_MAX = 58
STORED_WHEN_CHANGED = frozenset({"Endpoints", "Namespace", "PersistentVolume"})
"""The kinds of views whose changes only take effect as a stored object."""


class ConcurrentWrite(Conflict):
    """The stored object changed between the read and the write."""


async def retrying[T](attempt: Callable[[], Awaitable[T]]) -> T:
    """Run a read and write until no other write comes in between."""
    for number in range(1, ATTEMPTS):
        with suppress(ConcurrentWrite):
            return await attempt()
        await asyncio.sleep(RETRY_DELAY_S * number)
    return await attempt()


async def commit(
    client: ObjectApi, writes: Iterable[KubernetesWrite], options: WriteOptions, **more: Any
) -> Any:
    """Send writes to the leader and return its response. Raises ConcurrentWrite."""
    try:
        return await client.write_kubernetes_objects(
            writes, dry_run=options.dry_run, reason=options.reason, **more
        )
    except StateConflict as error:
        if type(error) in {StateConflict, Conflict}:
            raise ConcurrentWrite(error.message, remedy=error.remedy) from error
        raise


class Writer:
    """Performs one write request. Warnings are collected in `warnings`."""

    def __init__(
        self, client: Client, resource: ResourcePath, options: WriteOptions, now_s: float
    ) -> None:
        if resource.kind.has_namespace and not resource.namespace:
            raise InvalidInput(f"a {resource.kind.name} needs a namespace in the URL")
        self._client = client
        self._resource = resource
        self._options = options
        self._now_s = now_s
        self._violations: list[InvalidObject] = []
        self.warnings: list[str] = []
        self.created = False
        """Whether the request created the object."""

    async def create(self, submitted: Object) -> Object:
        """Create an object and return it. Raises AlreadyExists, InvalidInput."""
        submitted = self._identified(submitted)
        self._resource = replace(self._resource, name=_name_of(submitted))
        cache = await fetch_for_write(self._client, self._resource, "")
        entry = self._find(cache)
        write = self._prepare(None).put(submitted)
        if (
            entry
            and not is_placeholder(entry.object)
            and (entry.row or "deletionTimestamp" not in entry.object["metadata"])
        ):
            raise self._already_exists()
        self.created = True
        try:
            return await self._store(cache, write)
        except ConcurrentWrite:
            raise self._already_exists() from None

    async def apply(self, submitted: Object) -> Object:
        """Create or update an object with server-side apply. Raises ApplyConflict."""
        submitted = self._identified(submitted)

        async def attempt() -> Object:
            cache = await fetch_for_write(self._client, self._resource, "get")
            subresource = self._resource.subresource
            entry = find_entry(cache, self._resource) if subresource else self._find(cache)
            if entry is not None:
                Preconditions.of(submitted).check(entry, cache.index)
                entry = await convert_entry(self._client, self._resource, entry)
            elif uid := Preconditions.of(submitted).uid:
                raise Conflict(f"the object with uid {uid!r} does not exist", remedy="omit the uid")
            self.created = entry is None
            if entry is not None and pod_metadata.is_task_view(entry) and not subresource:
                self.warnings.append(pod_metadata.APPLY_WARNING)
                merged = strategic_merge_patch(entry.object, submitted)
                return await self._change_view(cache, entry, entry.object, merged)
            return await self._store(cache, self._prepare(entry).server_side_apply(submitted))

        return await self._retrying(attempt)

    async def change(self, change: Change) -> Object:
        """Update an existing object and return it. `change` may be called several times.

        Raises:
            NotFound, InvalidInput
            Conflict: the object has changed since the client read it.
        """

        async def attempt() -> Object:
            cache = await fetch_for_write(self._client, self._resource, "get")
            entry = await convert_entry(
                self._client, self._resource, find_entry(cache, self._resource)
            )
            before = from_current(entry.object, self._resource.api_version)
            after = self._identified(change(copy.deepcopy(before)))
            Preconditions.of(after).check(entry, cache.index)
            self._resource = replace(self._resource, name=before["metadata"]["name"])
            if entry.row is None:
                return await self._change_view(cache, entry, before, after)
            return await self._store(cache, self._prepare(entry).put(after))

        return await self._retrying(attempt)

    async def scale(self, change: Change) -> Object:
        """Change the scale subresource and return it. Raises as `change`."""
        self._resource = replace(self._resource, subresource="scale", requested_version="")
        kind = self._resource.kind

        async def attempt() -> Object:
            cache = await fetch_snapshot(self._client, self._resource, "get", ("services",))
            entry = await convert_entry(
                self._client, self._resource, find_entry(cache, self._resource)
            )
            scale = scale_of(kind, entry.object)
            after = check_object(change(copy.deepcopy(scale)))
            Preconditions.of(after).check(entry, cache.index)
            replicas = requested_replicas(after, self._options.unknown_fields, self.warnings.append)
            if entry.row is not None and (kind.custom_versions or entry.row.kind in HAS_REPLICAS):
                self._resource = replace(self._resource, name=entry.row.name)
                path = scale_paths_of(kind, entry.object).replicas
                write = self._prepare(entry).put(with_field(object_of(entry.row), path, replicas))
                write.replicas_path = path if kind.custom_versions else ""
                return scale_of(kind, await self._store(cache, write))
            version = await native.scale(self._client, cache, entry, replicas, self._options)
            scale["metadata"]["resourceVersion"] = version
            return {**scale, "spec": {"replicas": replicas}}

        return await self._retrying(attempt)

    async def _retrying(self, attempt: Callable[[], Awaitable[Object]]) -> Object:
        async def checked() -> Object:
            self.warnings.clear()
            try:
                return await attempt()
            except AlreadyExists as error:  # another client created it first
                raise ConcurrentWrite(error.message, remedy=error.remedy) from error

        return await retrying(checked)

    async def _change_view(
        self, cache: ObjectCache, entry: Entry, before: Object, after: Object
    ) -> Object:
        """Change an object that is not stored: edit the native object, or store it from now on."""
        kind, swarm = self._resource.kind, ClusterView(cache)
        if self._resource.subresource:
            raise InvalidInput(f"the status of this {kind.name} is computed and cannot be written")
        if after == before:
            return before
        if pod_metadata.is_task_view(entry):
            dry_run = self._options.dry_run
            if pod := await pod_metadata.change_pod(
                self._client, cache, entry, after, dry_run=dry_run
            ):
                return pod
            raise ConcurrentWrite(
                f"pod {self._resource.name} has been modified", remedy="try again"
            )
        if kind.name == "Secret":
            if swarm.has_no_stack(entry.object):
                raise _write_only(before, "change it with swarmpy secret")
            after = _with_all_values(before, after)
        elif (
            kind.name not in STORED_WHEN_CHANGED
            and not is_placeholder(before)
            and not native.is_replaced_by_apply(cache, entry, after)
        ):
            self.warnings += await native.change(
                self._client, self._resource, entry, after, self._options
            )
            return after if self._options.dry_run else await self._read_back(after)
        manifest = last_applied(after)
        if manifest is None:
            after["metadata"].pop("resourceVersion", None)
            return await self._store(cache, self._prepare(None).put(after))
        write = self._prepare(None).client_side_apply(self._identified(manifest))
        return await self._store(cache, write)

    async def _store(self, cache: ObjectCache, write: KubernetesWrite) -> Object:
        resource, options = self._resource, self._options
        if not resource.kind.is_stored:
            raise InvalidInput(f"{resource.kind.plural} are created by the swarm, not by clients")
        before = self._find(cache) if resource.kind.name == "Deployment" else None
        try:
            [result] = (await commit(self._client, [write], options)).results
        except InvalidInput as error:
            raise explained(error, self._violations) from None
        row = result.object
        if result.action == "removed" or row.tombstone:  # its last finalizer was removed
            return from_current(json.loads(write.json), resource.api_version)
        if options.dry_run and not row.created_at_ms:
            row.created_at_ms = int(self._now_s * 1000)
        if row.redacted and not options.dry_run:
            row.json = write.json
        is_changed = result.action != "unchanged" and not options.dry_run
        if has_computed_status(row.kind) and is_changed and not row.deleted_at_ms:
            cache = await self._settled_snapshot(row)
        if options.dry_run or row.version >= getattr(cache.tables[TABLE].get(row.id), "version", 0):
            cache.tables[TABLE][row.id] = row
        try:
            found = find_entry(cache, replace(resource, uid=row.id)).object
        except NotFound:  # it has been deleted since
            found = object_of(row)
        if before is not None:
            found = with_revision_of(before.object, found)
        return (await convert(self._client, resource, [found]))[0]

    async def _settled_snapshot(self, row: Any) -> ObjectCache:
        """Return a snapshot that includes a write and, for a Service, its addresses."""
        kind, cache = self._resource.kind, ObjectCache()
        watch = self._client.watch(kind.tables, kubernetes=stored_filter([kind], row.namespace))
        with suppress(TimeoutError):
            async with asyncio.timeout(ADDRESS_TIMEOUT_S), aclosing(watch) as changes:
                async for change in changes:
                    cache.take(change)
                    if cache.index >= row.version and not self._lacks_address(cache):
                        break
        return cache

    def _lacks_address(self, cache: ObjectCache) -> bool:
        entry = self._find(cache) if self._resource.kind.name == "Service" else None
        if entry is None or entry.view is None or entry.object["spec"]["type"] == "ExternalName":
            return False
        return not entry.object["spec"].get("clusterIP")

    async def _read_back(self, fallback: Object) -> Object:
        with suppress(NotFound, Ambiguous):  # a pod appears, and is replaced, a moment later
            cache = await fetch_snapshot(self._client, self._resource, "")
            fallback = find_entry(cache, self._resource).object
        return from_current(fallback, self._resource.api_version)

    def _prepare(self, entry: Entry | None) -> Preparation:
        return Preparation(
            self._resource,
            entry,
            self._options,
            self._now_s,
            self.warnings.append,
            self._violations,
        )

    def _find(self, cache: ObjectCache) -> Entry | None:
        try:
            return find_entry(cache, self._resource)
        except NotFound:
            return None

    def _already_exists(self) -> AlreadyExists:
        kind = self._resource.kind
        resource = f"{kind.plural}.{kind.group}".rstrip(".")
        return AlreadyExists(f'{resource} "{self._resource.name}" already exists')

    def _identified(self, obj: Object) -> Object:
        """Return the object with the apiVersion and kind of the URL, unless it has its own.

        Raises:
            InvalidInput: it names another object than the URL does.
        """
        resource, kind = self._resource, self._resource.kind
        obj = {"apiVersion": resource.api_version, "kind": kind.name, **check_object(obj)}
        metadata = obj.setdefault("metadata", {})
        name = "" if resource.name == metadata.get("uid") else resource.name
        for field, actual, expected in (
            ("kind", obj["kind"], kind.name),
            ("namespace", metadata.get("namespace"), resource.namespace),
            ("name", metadata.get("name"), name),
        ):
            if actual and expected and actual != expected:
                raise InvalidInput(f"{field} is {actual!r} in the body but {expected!r} in the URL")
        return obj | {"kind": kind.name}


def check_object(value: Any) -> Object:
    """Check the types of an object's top-level fields and return it. Raises InvalidInput."""
    if not isinstance(value, dict):
        raise InvalidInput("expected a JSON object")
    for name in ("metadata", "spec"):
        if not isinstance(value.get(name, {}), dict):
            raise InvalidInput(f"{name}: found {value[name]!r}, expected an object")
    for name in ("labels", "annotations"):
        if not isinstance(value.get("metadata", {}).get(name) or {}, dict):
            raise InvalidInput(f"metadata.{name}: expected a map of keys to values")
    return value


def _name_of(obj: Object) -> str:
    name, prefix = (obj["metadata"].get(key) or "" for key in ("name", "generateName"))
    if not isinstance(name, str) or not isinstance(prefix, str) or not (name or prefix):
        raise InvalidInput("metadata.name: name or generateName is required")
    return name or prefix[:GENERATED_NAME_PREFIX_MAX] + random_name_suffix()


def _with_all_values(view: Object, after: Object) -> Object:
    """Return the replacement of a write-only Secret. Raises InvalidInput if it lacks values."""
    sources = (after.get("data"), after.get("stringData"))
    given = {key for source in sources if isinstance(source, dict) for key in source}
    is_complete = "sizes" not in after or last_applied(after) or given >= view["sizes"].keys()
    if not is_complete:
        raise _write_only(view, "apply or replace it with all of its values; it is then readable")
    (get_path(after, "metadata.annotations") or {}).pop(WRITE_ONLY, None)
    return {name: value for name, value in after.items() if name != "sizes"}


def _write_only(secret: Object, remedy: str) -> InvalidInput:
    name = secret["metadata"]["name"]
    return InvalidInput(f'secret "{name}" is write-only: {WRITE_ONLY_REASON}', remedy=remedy)
