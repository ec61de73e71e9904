"""Lists objects and computes the differences between listings.

A watch resumes from the resourceVersion of a list, so recent listings are cached. A client whose
version is no longer cached gets 410 Expired and lists again, as in Kubernetes.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass

from swarmpy.client.client import Client
from swarmpy.client.picture import TABLE_OF, Picture
from swarmpy.client.streams import Changes
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.pod import pods, pods_of
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.update.resource import ResourcePath, stored_filter

CACHED_OBJECTS_MAX = 20_000
"""Total number of objects in cached listings. The oldest listings are evicted first."""
LISTINGS_MAX = 200
ADDED, MODIFIED, DELETED = "ADDED", "MODIFIED", "DELETED"


@dataclass(frozen=True, slots=True)
class Listing:
    """All objects of a kind at one moment."""

    index: int
    """The index of the latest commit, which Kubernetes calls `resourceVersion`."""
    by_uid: Mapping[str, Object]

    @classmethod
    def of(cls, picture: Picture, resource: ResourcePath) -> Listing:
        objects = resource.kind.objects(ClusterView(picture))
        return cls(picture.index, {obj["metadata"]["uid"]: obj for obj in objects})


class ListingCache:
    """Recently served listings, from which a watch can resume."""

    def __init__(self) -> None:
        self._cached: OrderedDict[tuple[object, ...], Listing] = OrderedDict()
        self._size = 0

    def add(self, resource: ResourcePath, listing: Listing) -> None:
        if (key := _key(resource, listing.index)) not in self._cached:
            self._cached[key] = listing
            self._size += _size(listing)
        while len(self._cached) > LISTINGS_MAX or (
            len(self._cached) > 1 and self._size > CACHED_OBJECTS_MAX
        ):
            self._size -= _size(self._cached.popitem(last=False)[1])

    def find(self, resource: ResourcePath, index: int) -> Listing | None:
        return self._cached.get(_key(resource, index))


def _key(resource: ResourcePath, index: int) -> tuple[object, ...]:
    return resource.kind.group, resource.kind.plural, resource.namespace, index


def _size(listing: Listing) -> int:
    return len(listing.by_uid) + 1


async def watch_listings(client: Client, resource: ResourcePath) -> AsyncGenerator[Listing, None]:
    """Yield the current listing, then a new one after each change."""
    picture = Picture()
    reads = [resource.permission("watch")]
    stored = stored_filter([resource.kind], resource.namespace)
    async with aclosing(
        client.watch(resource.kind.tables, reads=reads, kubernetes=stored)
    ) as changes:
        listing = Listing(0, {})
        async for change in changes:
            listing = next_listing(listing, picture, change, resource)
            yield listing


def next_listing(
    listing: Listing, picture: Picture, change: Changes, resource: ResourcePath
) -> Listing:
    """Apply a change to `picture`, and return the listing that follows `listing`.

    Pods are many and change often, so only the affected ones are encoded again if possible.
    """
    task_ids = _affected_tasks(picture, change) if resource.kind.views is pods else None
    before = None if task_ids is None else _computed_pods(picture, task_ids)
    picture.take(change)
    after = None if task_ids is None else _computed_pods(picture, task_ids)
    if before is None or after is None:
        return Listing.of(picture, resource)
    by_uid = {**listing.by_uid, **after}
    for uid in before.keys() - after.keys():
        del by_uid[uid]
    return Listing(picture.index, by_uid)


def _affected_tasks(picture: Picture, change: Changes) -> list[str] | None:
    """Return the ids of the tasks whose pods a change may affect, or None if that may be any."""
    changed = [(TABLE_OF[type(row)], row.id) for row in change.rows]
    changed += [(row.table, row.id) for row in change.removed]
    tables = {table for table, _ in changed}
    if change.resync or not tables <= {"tasks", "services", "revisions", "nodes"}:
        return None
    task_ids = [row_id for table, row_id in changed if table == "tasks"]
    if parents := {row_id for table, row_id in changed if table in {"services", "nodes"}}:
        task_ids += [
            task.id
            for task in picture.tasks.values()
            if task.service_id in parents or task.node_id in parents
        ]
    return task_ids


def _computed_pods(picture: Picture, task_ids: Iterable[str]) -> dict[str, Object] | None:
    """Return the pods of these tasks by uid, or None if one of them belongs to a stored Pod."""
    swarm = ClusterView(picture)
    stored = swarm.stored("", "Pod", tombstones=True)
    found = {}
    for view in pods_of(swarm, filter(None, map(picture.tasks.get, task_ids))):
        metadata = view["metadata"]
        is_stored = (metadata["namespace"], metadata["name"]) in stored
        if is_stored or swarm.deleted_pod_uid(metadata["uid"]):
            return None
        found[metadata["uid"]] = view
    return found


def diff_listings(
    before: Mapping[str, Object],
    after: Mapping[str, Object],
    selection: Selection,
    resource: ResourcePath,
) -> Sequence[tuple[str, Object]]:
    """Return the watch events between two listings, for the selected objects."""

    def changed(objects: Mapping[str, Object], others: Mapping[str, Object]) -> dict[str, Object]:
        candidates = [obj for uid, obj in objects.items() if others.get(uid) is not obj]
        return {obj["metadata"]["uid"]: obj for obj in selection.filter(resource.kind, candidates)}

    old, new = changed(before, after), changed(after, before)
    return [
        *((DELETED, old[uid]) for uid in old if uid not in new),
        *((ADDED, new[uid]) for uid in new if uid not in old),
        *((MODIFIED, new[uid]) for uid in new if uid in old and old[uid] != new[uid]),
    ]
