"""The objects of one kind and their recent changes, from which lists and watches are served.

A commit's events have consecutive resource versions, and a list has the last version of a commit:

    commit 7:  7000000 DELETED a   7000001 ADDED b   ...   7999999 a list, or a bookmark
    commit 9:  9000000 MODIFIED b                    ...   9999999

Events are ordered by their content alone, so every manager gives them the same versions.
"""

import json
from bisect import bisect_right
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import Any

from swarmpy.client.streams import Changes
from swarmpy.core.model.kubernetes.kubernetes_object import (
    VERSIONS_PER_COMMIT,
    commit_of,
    resource_version,
)
from swarmpy.kubernetes.apiserver.reading.live_objects import LiveObjects
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.machinery.errors import Expired

EVENTS_MAX = 10_000
EVENT_BYTES_MAX = 16 << 20
"""The limits of one history. The events of the latest commit are kept even if they exceed them."""
EVENT_AGE_MAX_S = 300.0
EVENTS_MIN = 100
"""This many events are kept regardless of their age."""
DECODED_S = 15.0
"""After this time, watchers have usually read an event, and it is kept only as JSON."""
SNAPSHOTS_MAX = 4
"""Sorted lists that are kept for the next page."""

type Key = tuple[str, str, str]
_ENCODER = json.JSONEncoder(separators=(",", ":"), check_circular=False)
_VERSION, _TIME = attrgetter("version"), attrgetter("at_s")


def compact(value: Any) -> bytes:
    return _ENCODER.encode(value).encode()


def end_of_commit(index: int) -> int:
    """Return the resource version that follows all events of a commit."""
    return (index + 1) * VERSIONS_PER_COMMIT - 1


def version_of(obj: Object) -> int:
    return int(obj["metadata"]["resourceVersion"])


def with_version(obj: Object, version: int) -> Object:
    return obj | {"metadata": obj["metadata"] | {"resourceVersion": str(version)}}


def differs_only_in_version(one: Object, other: Object) -> bool:
    return with_version(one, 0) == with_version(other, 0)


def key_of(obj: Object) -> Key:
    metadata = obj["metadata"]
    return metadata.get("namespace", ""), metadata["name"], metadata["uid"]


def list_order(obj: Object) -> Key:
    """Lists are sorted by namespace and name, except that Events are sorted by time."""
    if obj["kind"] != "Event":
        return key_of(obj)
    metadata = obj["metadata"]
    return metadata.get("creationTimestamp") or "", f"{version_of(obj):020}", metadata["uid"]


@dataclass(slots=True)
class Event:
    """The change of one object in a commit."""

    version: int
    pair: tuple[Object | bytes | None, ...]
    """See `objects`. Those of an older event are JSON, which takes a fraction of the memory."""
    json: bytes
    """The new object, or the deleted one with this version. It is encoded once for all watchers."""
    at_s: float

    def objects(self) -> list[Object | None]:
        """Return the object before and after the commit. None means that it does not exist."""
        return [json.loads(one) if isinstance(one, bytes) else one for one in self.pair]


class History:
    """It shares its objects with all readers, who must not modify them."""

    def __init__(self, kind: ResourceType, namespace: str | None = None) -> None:
        self._live = LiveObjects(kind, namespace)
        self.index = 0
        """The objects include every commit up to this one."""
        self.oldest_version = 0
        """All events after this version are known."""
        self._objects: dict[str, Object] = {}
        """By uid. An object that has changed has the version of its latest event."""
        self._events: list[Event] = []
        self._size_bytes = 0
        self._snapshots: dict[int, list[Object]] = {}

    @property
    def version(self) -> int:
        return end_of_commit(self.index)

    @property
    def objects(self) -> Collection[Object]:
        """The current objects, in no particular order."""
        return self._objects.values()

    def find(self, uid: str) -> Object | None:
        return self._objects.get(uid)

    def apply(self, changes: Changes, now_s: float) -> None:
        """Add the events of one commit. A resync replaces the objects and discards all events."""
        before = self._live.by_uid
        uids = self._live.apply(changes)
        if changes.resync:
            self.index, self.oldest_version = changes.index, end_of_commit(changes.index)
            self._objects = dict(self._live.by_uid)
            self._events, self._size_bytes, self._snapshots = [], 0, {}
            return
        self.index = max(self.index, changes.index)
        pairs = [pair for uid in uids for pair in self._changes_of(uid, before.get(uid))]
        # Deletions come first, because an added object may have the name of a deleted one.
        pairs.sort(key=lambda pair: (not pair[0], bool(pair[1]), key_of(pair[0] or pair[1] or {})))
        for version, (old, new) in enumerate(pairs, int(resource_version(changes.index))):
            obj = with_version(new or old or {}, version)
            if new is None:
                del self._objects[obj["metadata"]["uid"]]
            else:
                self._objects[obj["metadata"]["uid"]] = obj
            self._events.append(Event(version, (old, new and obj), compact(obj), now_s))
            self._size_bytes += len(self._events[-1].json)
        self.trim(now_s)

    def _changes_of(
        self, uid: str, before: Object | None
    ) -> Iterator[tuple[Object | None, Object | None]]:
        old, new = self._objects.get(uid), self._live.by_uid.get(uid)
        if before is None or new is None:
            yield old, new
        elif key_of(before) != key_of(new):  # clients identify an object by its name
            yield old, None
            yield None, new
        # The computed version of a workload goes down when its newest task is removed.
        elif version_of(new) > version_of(before) or not differs_only_in_version(before, new):
            yield old, new

    def trim(self, now_s: float) -> None:
        """Drop the oldest events until the history is within its limits, and encode older ones."""
        dropped = 0
        for event in self._events:
            left = len(self._events) - dropped
            is_old = left > EVENTS_MIN and now_s - event.at_s > EVENT_AGE_MAX_S
            is_full = left > EVENTS_MAX or self._size_bytes > EVENT_BYTES_MAX
            is_latest = commit_of(event.version) == commit_of(self._events[-1].version)
            if not is_old and (is_latest or not is_full):
                break
            dropped += 1
            self._size_bytes -= len(event.json)
            self.oldest_version = event.version
        del self._events[:dropped]
        for index in reversed(range(bisect_right(self._events, now_s - DECODED_S, key=_TIME))):
            event = self._events[index]
            old, new = event.pair
            if isinstance(old or new, bytes):
                break
            event.pair = old and compact(old), new and event.json

    def events_after(self, version: int) -> Sequence[Event]:
        """Return the events that follow a version, oldest first. Raises Expired."""
        if version < self.oldest_version:
            raise Expired.of(version)
        return self._events[bisect_right(self._events, version, key=_VERSION) :]

    def objects_at(self, version: int) -> Sequence[Object]:
        """Return the objects as of a version, in `list_order`. Raises Expired."""
        found = self._snapshots.pop(version, None)
        if found is None:
            objects = dict(self._objects)
            for old, new in map(Event.objects, reversed(self.events_after(version))):
                if old is not None:
                    objects[old["metadata"]["uid"]] = old
                elif new is not None:
                    del objects[new["metadata"]["uid"]]
            found = sorted(objects.values(), key=list_order)
        self._snapshots[version] = found
        if len(self._snapshots) > SNAPSHOTS_MAX:
            del self._snapshots[next(iter(self._snapshots))]
        return found
