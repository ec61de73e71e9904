"""The objects of one kind, with lookup by id and by index. Only `apply` modifies a table."""

from collections.abc import Collection, Iterator, Mapping
from itertools import count

from swarmpy.errors import Ambiguous, NotFound
from swarmpy.store.index import Index
from swarmpy.store.tables import Schema


class Table[M]:
    """Rows by id, in creation order. Rows are shared and must not be modified.

    An index is built on first use, because followers use almost none of them.
    """

    def __init__(self, schema: Schema) -> None:
        self.schema = schema
        self._rows: dict[str, M] = {}
        self._indexes: dict[str, Index] = {}
        self._creation_order: dict[str, int] = {}
        """Creation order, for sorting rows in mutable indexes. Filled on the first sort."""
        self._sequence = count()

    @property
    def kind(self) -> str:
        """The singular name of a row for messages, such as "service"."""
        return self.schema.field.replace("_", " ")

    def __iter__(self) -> Iterator[M]:
        return iter(self._rows.values())

    def __len__(self) -> int:
        return len(self._rows)

    def __contains__(self, row_id: object) -> bool:
        return row_id in self._rows

    def by_id(self) -> dict[str, M]:
        """Return all rows."""
        return self._rows.copy()

    def find(self, row_id: str) -> M | None:
        """Return the row, or None."""
        return self._rows.get(row_id)

    def get(self, row_id: str) -> M:
        """Return the row.

        Raises:
            NotFound: no row has this id.
        """
        row = self._rows.get(row_id)
        if row is None:
            raise NotFound.named(self.kind, row_id)
        return row

    def by(self, index: str, value: str) -> list[M]:
        """Return the rows with `value` in an index, in creation order."""
        ids = self._index(index).ids(value)
        if len(ids) > 1 and index not in self.schema.immutable_indexes:
            if not self._creation_order:
                self._record_order(self._rows)
            ids = sorted(ids, key=self._creation_order.__getitem__)
        return list(map(self._rows.__getitem__, ids)) if ids else []

    def among(self, index: str, values: Collection[str]) -> list[str]:
        """Return the values that are present in an index."""
        return list(self._index(index).existing(values))

    def distinct(self, index: str) -> list[str]:
        """Return all values of an index, sorted."""
        return sorted(self._index(index).values())

    def groups(self, index: str) -> Iterator[list[M]]:
        """Yield each group of two or more rows that share an index value."""
        return (self.by(index, value) for value in self._index(index).shared())

    def resolve(self, reference: str) -> M:
        """Find a row by id, name or unique id prefix.

        Raises:
            NotFound: no row matches.
            Ambiguous: the prefix matches several ids.
        """
        found = self.find(reference)
        if found is not None:
            return found
        if "name" in self.schema.indexes and (named := self.by("name", reference)):
            return named[0]
        if not self.schema.has_id_prefixes:
            raise NotFound.named(self.kind, reference)
        ids = [str(row.id) for row in self]  # type: ignore[attr-defined]
        matches = [row_id for row_id in ids if reference and row_id.startswith(reference)]
        if not matches:
            raise NotFound.named(self.kind, reference)
        if len(matches) > 1:
            raise Ambiguous(
                f"prefix {reference!r} matches {len(matches)} {self.kind} ids",
                remedy="use a longer prefix: " + ", ".join(sorted(matches)[:5]),
            )
        return self._rows[matches[0]]

    def put(self, row_id: str, row: M) -> None:
        """Insert or replace one row. For tests."""
        self.put_all({row_id: row})

    def put_all(self, rows: Mapping[str, M]) -> None:
        """Insert or replace rows; a replaced row keeps its position. For `apply` only."""
        if self._indexes:
            old = {key: self._rows[key] for key in filter(self._rows.__contains__, rows)}
            new = {key: row for key, row in rows.items() if key not in old} if old else rows
            for name, index in self._indexes.items():
                index.add(new)
                if old and name not in self.schema.immutable_indexes:
                    index.replace(old, rows)
            if self._creation_order:
                self._record_order(new)
        self._rows.update(rows)

    def drop(self, row_id: str) -> M | None:
        """Remove and return a row, or return None if it does not exist. For `apply` only."""
        old = self._rows.pop(row_id, None)
        if old is not None:
            for index in self._indexes.values():
                index.remove({row_id: old})
            self._creation_order.pop(row_id, None)
        return old

    def _index(self, name: str) -> Index:
        if name not in self._indexes:
            self._indexes[name] = Index(self.schema.indexes[name], self._rows)
        return self._indexes[name]

    def _record_order(self, ids: Collection[str]) -> None:
        self._creation_order.update(zip(ids, self._sequence, strict=False))
