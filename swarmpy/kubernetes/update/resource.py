"""Identifies the objects that a request is about, and reads them."""

from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any, Protocol

from swarmpy.client.client import Client
from swarmpy.client.streams import Changes
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.model.kubernetes.kubernetes_events import EVENT
from swarmpy.core.model.kubernetes.kubernetes_object import TABLE, commit_of
from swarmpy.errors import Conflict, PermissionDenied
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.custom import DEFINITION, custom_kinds
from swarmpy.kubernetes.encode.event import core_field_selector
from swarmpy.kubernetes.encode.kind import Entry, ResourceType
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.encode.selectors import Selection, find_by_name
from swarmpy.kubernetes.machinery.schema import Schema, find_resource, from_openapi
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import KubernetesFilter, KubernetesWrite

_NO_FIELDS = from_openapi({}, root=True)
"""Shared, because the caches of the OpenAPI documents compare schemas by identity."""


@dataclass(frozen=True, slots=True)
class ResourcePath:
    kind: ResourceType
    namespace: str | None = None
    """None means all namespaces, or a cluster-scoped kind."""
    name: str = ""
    """Empty for the whole collection."""
    subresource: str = ""
    """For example "log" or "scale"."""
    requested_version: str = ""
    """The `apiVersion` that the client uses. Empty means the current one."""
    uid: str = ""
    """If set, it selects the object, whose name another one may share."""
    has_hidden_values: bool = False
    """The caller gets masks in place of the values of variables."""

    @classmethod
    def of(cls, kind: ResourceType, obj: Object) -> ResourcePath:
        namespace = obj["metadata"].get("namespace") if kind.has_namespace else None
        return cls(kind, namespace, obj["metadata"]["name"], "", obj["apiVersion"])

    @property
    def api_version(self) -> str:
        return self.requested_version or self.kind.api_version

    def selection(self, labels: str = "", fields: str = "") -> Selection:
        if (self.kind.group, self.kind.name) == EVENT:
            fields = core_field_selector(fields)
        return Selection(self.namespace, labels, fields)

    def permission(self, verb: str) -> AccessQuestion:
        """Return the permission that a caller needs to `verb` this resource."""
        return AccessQuestion(
            verb=verb,
            resource=self.kind.plural,
            namespace=self.namespace or "",
            name=self.name,
            group=self.kind.group if self.kind.custom_versions else "",
        )

    def write(self) -> KubernetesWrite:
        """Return a write that names this object."""
        kind = self.kind
        may_convert = kind.has_conversion_webhook or self.api_version != kind.api_version
        return KubernetesWrite(
            group=kind.group,
            kind=kind.name,
            namespace=self.namespace or "",
            name=self.name,
            api_version=self.api_version if may_convert else "",
        )


def versions_of(kind: ResourceType) -> tuple[str, ...]:
    """Return every `apiVersion` that a kind is served under, the current one first."""
    if kind.custom_versions:
        return tuple(kind.custom_versions)
    from swarmpy.kubernetes.decode.kinds import KINDS as MANIFEST_KINDS  # noqa: PLC0415

    decoder = MANIFEST_KINDS.get(kind.name)
    return decoder.versions if decoder else (kind.api_version, *kind.other_versions)


def schema_for(kind: ResourceType, api_version: str = "") -> Schema:
    """Return the schema of one of a kind's versions, by default the current one."""
    version = api_version or kind.api_version
    if kind.custom_versions:
        return kind.custom_versions[version].schema
    found = find_resource(version, kind.name) or find_resource(kind.api_version, kind.name)
    return found.schema if found else _NO_FIELDS


def stored_filter(kinds: Iterable[ResourceType], namespace: str | None = None) -> KubernetesFilter:
    """Return the filter for the stored objects that are needed to list these kinds."""
    names = {name for kind in kinds for name in (kind.name, *kind.related_kinds)}
    return KubernetesFilter(kinds=sorted(names), namespace=namespace or "")


class ObjectApi(Protocol):
    """The methods of `Client` that applying manifests needs."""

    def watch(
        self,
        tables: Sequence[str],
        /,
        *,
        reads: Sequence[AccessQuestion],
        kubernetes: KubernetesFilter,
    ) -> AsyncGenerator[Changes]: ...

    async def write_kubernetes_objects(
        self, writes: Iterable[KubernetesWrite], /, *, dry_run: bool, reason: str
    ) -> Any: ...

    async def convert_kubernetes_objects(
        self, kind: str, version: str, objects: Iterable[bytes], /
    ) -> Sequence[bytes]: ...


async def read_tables(
    client: ObjectApi,
    tables: Iterable[str],
    stored: KubernetesFilter,
    reads: Iterable[AccessQuestion] = (),
) -> ObjectCache:
    """Return a snapshot. Raises PermissionDenied if one of `reads` is not allowed."""
    cache = ObjectCache()
    watch = client.watch(sorted(set(tables)), reads=list(reads), kubernetes=stored)
    async with aclosing(watch) as changes:
        cache.take(await anext(changes))
    return cache


async def fetch_snapshot(
    client: Client, resource: ResourcePath, verb: str, extra_tables: Iterable[str] = ()
) -> ObjectCache:
    """Return a snapshot of the tables that a kind is built from, plus `extra_tables`.

    Without a `verb`, the snapshot has whatever the caller may read.

    Raises:
        PermissionDenied: the caller may not `verb` the resource.
    """
    return await read_tables(
        client,
        (*resource.kind.tables, *extra_tables),
        stored_filter([resource.kind], resource.namespace),
        [resource.permission(verb)] if verb else [],
    )


async def fetch_for_write(client: Client, resource: ResourcePath, verb: str) -> ObjectCache:
    """Like `fetch_snapshot`, for a write of one object.

    Controllers write Events often, and usually may only create and patch them. The snapshot for an
    Event therefore has only that object, and needs `patch` or `update` instead of `get`.
    """
    if (resource.kind.group, resource.kind.name) != EVENT:
        return await fetch_snapshot(client, resource, verb)
    stored = KubernetesFilter(
        kinds=[resource.kind.name], namespace=resource.namespace or "", name=resource.name
    )
    reads = [resource.permission("patch")] if verb else []
    try:
        return await read_tables(client, ["stacks"], stored, reads)
    except PermissionDenied:
        if not (await client.check_access(resource.permission("update"))).allowed:
            raise
    return await read_tables(client, ["stacks"], stored, [resource.permission("update")])


async def fetch_kinds(client: ObjectApi) -> list[ResourceType]:
    """Return the built-in types, followed by those of the stored CustomResourceDefinitions."""
    cache = await read_tables(client, ["stacks"], KubernetesFilter(kinds=[DEFINITION]))
    return [*KINDS, *custom_kinds(ClusterView(cache))]


def find_entry(cache: ObjectCache, resource: ResourcePath) -> Entry:
    """Return the object that a path names. Raises NotFound, Ambiguous."""
    kind = resource.kind
    swarm = ClusterView(cache, resource.namespace if kind.has_namespace else None)
    entries = {entry.object["metadata"]["uid"]: entry for entry in kind.entries(swarm)}
    objects = resource.selection().filter(kind, (entry.object for entry in entries.values()))
    [found] = find_by_name(kind, objects, [resource.uid or resource.name])
    return entries[found["metadata"]["uid"]]


def entry_of(cache: ObjectCache, kind: ResourceType, obj: Object) -> Entry:
    """Return the entry of an object that was listed from this snapshot."""
    uid = obj["metadata"]["uid"]
    if uid not in cache.tables[TABLE] and (kind.name != "Pod" or uid in cache.tasks):
        return Entry(obj, None, obj)
    entries = kind.entries(ClusterView(cache))
    return next(entry for entry in entries if entry.object["metadata"]["uid"] == uid)


@dataclass(frozen=True, slots=True)
class Preconditions:
    uid: str | None = None
    resource_version: str | None = None

    @classmethod
    def of(cls, submitted: Object) -> Preconditions:
        """Return the preconditions that the metadata of an update implies."""
        metadata = submitted.get("metadata", {})
        return cls(metadata.get("uid") or None, metadata.get("resourceVersion") or None)

    def check(self, entry: Entry, index: int) -> None:
        """Raise Conflict unless the object, read at commit `index`, meets them.

        A change of a computed status gives an object a newer resourceVersion but is not a write.
        Any version since the last write therefore matches.
        """
        metadata, version = entry.object["metadata"], str(self.resource_version)
        written = entry.row.version if entry.row else commit_of(metadata["resourceVersion"])
        is_recent = (
            version.isdecimal() and len(version) < 20 and written <= commit_of(version) <= index
        )
        expected = {
            "uid": self.uid,
            "resourceVersion": None if is_recent else self.resource_version,
        }
        for name, value in expected.items():
            if value not in (None, metadata[name]):
                raise Conflict(
                    f"precondition failed: {metadata['name']} has {name} {metadata[name]!r}, "
                    f"not {value!r}",
                    remedy="read the object again and retry",
                    fields={"precondition": name},
                )
