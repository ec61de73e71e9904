"""Lists and describes objects by kind for the dashboard, as `kubectl get` shows them.

No watch here names the permission to read Secrets, so the managers never send their values.
"""

from collections.abc import AsyncGenerator, Iterable, Sequence
from contextlib import aclosing

from swarmpy.client.client import Client
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.errors import NotFound
from swarmpy.kubernetes.apiserver.reading.live_objects import LiveObjects
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.event import last_seen, last_seen_s
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import KINDS, find_kind
from swarmpy.kubernetes.update.resource import ResourcePath, fetch_kinds, find_entry, stored_filter
from swarmpy.pb.access_pb2 import AccessQuestion

LISTED_FIRST = ("pods", "deployments", "services", "jobs", "cronjobs", "nodes", "events")
"""The most used resources. The rest follow in kubectl's order."""
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
HIDDEN = "(hidden)"


class BrowsableKind:
    """Implements the dashboard's `Kind`."""

    def __init__(self, kind: ResourceType) -> None:
        self._kind = kind
        self.id = f"{kind.plural}.{kind.group}" if kind.custom_versions else kind.plural
        self.title = _plural(kind.name)
        self.namespaced = kind.has_namespace
        self.columns = [(column.header, column.wide) for column in kind.columns]

    def permission(self, verb: str, namespace: str, name: str = "") -> AccessQuestion:
        return ResourcePath(self._kind, namespace or None, name).permission(verb)

    def cells(self, obj: Object, now_s: float) -> list[str]:
        return [column.cell(obj, now_s) for column in self._kind.columns]

    async def watch_list(self, client: Client) -> AsyncGenerator[Iterable[Object]]:
        """Yield all objects that the managers send to this user, again after each change."""
        objects = LiveObjects(self._kind, None)
        watch = client.watch(self._kind.tables, kubernetes=stored_filter([self._kind]))
        async with aclosing(watch) as batches:
            async for changes in batches:
                objects.apply(changes)
                yield objects.by_uid.values()

    def caches(self, client: Client, namespace: str) -> AsyncGenerator[ObjectCache]:
        """Yield the state that `describe` needs, again after each change."""
        return _caches(client, [self._kind, find_kind("events")], namespace)

    def describe(self, cache: ObjectCache, namespace: str, name: str) -> Object:
        """Return an object, its events and the id of its native object. Raises NotFound."""
        entry = find_entry(cache, ResourcePath(self._kind, namespace or None, name))
        obj = {**entry.object, "metadata": dict(entry.object["metadata"])}
        obj["metadata"].pop("managedFields", None)
        annotations = dict(obj["metadata"].pop("annotations", None) or {})
        annotations.pop(LAST_APPLIED, None)
        if self.id == "secrets":
            obj["data"] = dict.fromkeys(obj.get("data") or (), HIDDEN)
        elif annotations:
            obj["metadata"]["annotations"] = annotations
        events = [
            event | {"lastTimestamp": last_seen(event)}
            for event in sorted(find_kind("events").objects(ClusterView(cache)), key=last_seen_s)
            if (involved := event.get("involvedObject", {})).get("name") == name
            and involved.get("kind") == self._kind.name
            and namespace in {"", event["metadata"].get("namespace")}
        ]
        return {"object": obj, "events": events, "native_id": entry.native_id}


async def _caches(
    client: Client, kinds: Sequence[ResourceType], namespace: str
) -> AsyncGenerator[ObjectCache]:
    cache = ObjectCache()
    tables = sorted({table for kind in kinds for table in kind.tables})
    watch = client.watch(tables, kubernetes=stored_filter(kinds, namespace))
    async with aclosing(watch) as batches:
        async for changes in batches:
            cache.take(changes)
            yield cache


async def browsable_kinds(client: Client) -> list[BrowsableKind]:
    """Return the built-in and the custom kinds."""
    return [
        BrowsableKind(kind) for kind in _in_order(await fetch_kinds(client)) if not kind.refusal
    ]


def ui_document(path: str) -> list[Object]:
    """Return what the API serves below /ui/: the resource types and their paths."""
    if path != "/ui/kinds":
        raise NotFound("page not found", remedy="open the dashboard with: swarmpy ui")
    return [
        {
            "plural": kind.plural,
            "title": _plural(kind.name),
            "root": f"{'apis' if kind.group else 'api'}/{kind.api_version}",
            "namespaced": kind.has_namespace,
        }
        for kind in _in_order(KINDS)
    ]


def _in_order(kinds: Iterable[ResourceType]) -> list[ResourceType]:
    first = [find_kind(name) for name in LISTED_FIRST]
    return [*first, *(other for other in kinds if other not in first)]


def _plural(name: str) -> str:
    """Return "NetworkPolicies" for NetworkPolicy."""
    if name.endswith("y") and not name.endswith(("ay", "ey")):
        return f"{name[:-1]}ies"
    if name == "Endpoints":
        return name
    return f"{name}es" if name.endswith("s") else f"{name}s"
