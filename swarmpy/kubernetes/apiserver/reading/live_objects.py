"""Keeps the objects of one kind up to date during a watch, encoding only those that changed.

Encoders read through `ClusterView`, so what an object depends on is recorded while it is encoded.
There are two stages, because a stored object and a view are combined by name:

    source row ──kind.views──> views ──┬──kind.combine──> objects
                  stored object ───────┘   (by namespace and name)
"""

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Iterator
from typing import Any

from swarmpy.client.streams import Changes
from swarmpy.client.watch.cache import TABLE_OF, ObjectCache
from swarmpy.core.model.kubernetes.kubernetes_object import TABLE
from swarmpy.kubernetes.encode.cluster import INDEXES, ClusterView, Object
from swarmpy.kubernetes.encode.kind import Name, ResourceType, name_of_view

type Source = tuple[str, str]
"""The table and id of the row from which views are computed."""
WHOLE_KIND: Source = ("", "")
"""Stands for the views that have no source row, which are computed together."""


class LiveObjects:
    """The objects of a kind, in one namespace or in all."""

    def __init__(self, kind: ResourceType, namespace: str | None) -> None:
        self._kind = kind
        self._namespace = namespace
        self._reset()

    def _reset(self) -> None:
        self.by_uid: dict[str, Object] = {}
        """Replaced and never modified, so that earlier listings can keep it."""
        self._swarm = _TrackedView(self._namespace)
        self._source_tables = self._swarm.source_tables(self._kind)
        self._source_reads = _Readers[Source]()
        self._name_reads = _Readers[Name]()
        self._names: dict[Source, list[Name]] = {}
        self._views: dict[Name, dict[Source, list[Object]]] = {}
        self._uids: dict[Name, list[str]] = {}

    @property
    def index(self) -> int:
        return self._swarm.cache.index

    def apply(self, changes: Changes) -> Collection[str]:
        """Apply changes, and return the uids of the objects that were added, changed or removed.

        A resync replaces all objects, and returns the uids of the new ones.
        """
        if changes.resync:
            index = self.index
            self._reset()
            self._swarm.cache.index = index
        sources: dict[Source, None] = {}
        names: dict[Name, None] = {}
        if WHOLE_KIND not in self._names:
            sources[WHOLE_KIND] = None
        for table, row in self._swarm.take(changes):
            if table in self._source_tables:
                sources[table, row.id] = None
            elif table == TABLE and (row.group, row.kind) == (self._kind.group, self._kind.name):
                names[row.namespace, row.name] = None
            for read in () if changes.resync else _reads_affected_by(table, row):
                sources.update(self._source_reads.of(read))
                names.update(self._name_reads.of(read))
        for source in sources:
            names.update(dict.fromkeys(self._update_views(source)))
        return self._update_objects(names)

    def _update_views(self, source: Source) -> list[Name]:
        """Compute the views of a source row again, and return their old and new names."""
        found: dict[Name, list[Object]] = {}
        reads = self._swarm.begin(source)
        for view in self._kind.views(self._swarm):
            found.setdefault(name_of_view(view), []).append(view)
        self._source_reads.set(source, reads)
        previous = self._names.pop(source, [])
        for name in previous:
            if name not in found:
                del self._views[name][source]
                if not self._views[name]:
                    del self._views[name]
        for name, views in found.items():
            self._views.setdefault(name, {})[source] = views
        if found or source == WHOLE_KIND:
            self._names[source] = list(found)
        return [*previous, *found]

    def _update_objects(self, names: Collection[Name]) -> list[str]:
        stale = [uid for name in names for uid in self._uids.pop(name, ())]
        current = {obj["metadata"]["uid"]: obj for name in names for obj in self._combine(name)}
        removed = [uid for uid in stale if uid not in current]
        written = {uid: obj for uid, obj in current.items() if self.by_uid.get(uid) != obj}
        if removed or written:
            self.by_uid = self.by_uid | written
            for uid in removed:
                self.by_uid.pop(uid, None)
        return [*removed, *written]

    def _combine(self, name: Name) -> list[Object]:
        reads = self._swarm.begin(None)
        views = [view for views in self._views.get(name, {}).values() for view in views]
        row = self._swarm.stored_row(self._kind.group, self._kind.name, *name)
        rows = {} if row is None else {name: row}
        objects = [entry.object for entry in self._kind.combine(self._swarm, views, rows)]
        self._name_reads.set(name, reads if views or rows else ())
        if objects:
            self._uids[name] = [obj["metadata"]["uid"] for obj in objects]
        return objects


class _Readers[K]:
    """Which computations have read a row, an index value or a whole table."""

    def __init__(self) -> None:
        self._reads: dict[K, tuple[Hashable, ...]] = {}
        self._readers: defaultdict[Hashable, dict[K, None]] = defaultdict(dict)

    def of(self, read: Hashable) -> dict[K, None]:
        return self._readers.get(read, {})

    def set(self, reader: K, reads: Collection[Hashable]) -> None:
        """Replace what `reader` has read."""
        for read in self._reads.pop(reader, ()):
            del self._readers[read][reader]
            if not self._readers[read]:
                del self._readers[read]
        for read in reads:
            self._readers[read][reader] = None
        if reads:
            self._reads[reader] = tuple(reads)


def _reads_affected_by(table: str, row: Any) -> Iterator[Hashable]:
    """Yield the reads that return this version of a row, as `_TrackedView` records them."""
    yield row.id
    yield (table,)
    for index, values_of in INDEXES.get(table, {}).items():
        yield from ((table, index, value) for value in values_of(row))


class _TrackedView(ClusterView):
    """A view that follows changes and records what is read."""

    def __init__(self, namespace: str | None) -> None:
        self.cache = ObjectCache()
        super().__init__(self.cache, namespace)
        self._reads: set[Hashable] = set()
        self._source: Source | None = None
        self._requested_tables: set[str] = set()

    def take(self, changes: Changes) -> list[tuple[str, Any]]:
        """Apply changes, and return the table with the old and with the new version of each row."""
        written = [(TABLE_OF[type(row)], row.id, row) for row in changes.rows]
        removed = [(row.table, row.id, None) for row in changes.removed]
        versions = []
        for table, row_id, new in (*written, *removed):
            old = self.cache.tables[table].get(row_id)
            self._reindex(table, old, new)
            versions += [(table, row) for row in (old, new) if row is not None]
        self.cache.take(changes)
        self._templates.clear()
        return versions

    def source_tables(self, kind: ResourceType) -> Collection[str]:
        """Return the tables whose rows are each the source of some views of a kind."""
        self.begin(WHOLE_KIND)
        list(kind.views(self))
        return frozenset(self._requested_tables)

    def begin(self, source: Source | None) -> set[Hashable]:
        """Restrict `sources` to one row, unless it is None. Return the set that collects reads."""
        self._source, self._reads = source, set()
        return self._reads

    @property
    def includes_sourceless_views(self) -> bool:
        return self._source in {None, WHOLE_KIND}

    def _source_rows(self, table: str) -> Iterable[Any]:
        if self._source is None:
            return self.rows(table)
        self._requested_tables.add(table)
        row = self.cache.tables[table].get(self._source[1]) if table == self._source[0] else None
        return () if row is None else (row,)

    def rows(self, table: str) -> Collection[Any]:
        self._reads.add((table,))
        return super().rows(table)

    def find(self, table: str, row_id: str) -> Any:
        self._reads.add(row_id)
        return self.cache.tables[table].get(row_id)

    def by(self, table: str, index: str, value: Hashable) -> Collection[Any]:
        self._reads.add((table, index, value))
        return super().by(table, index, value)
