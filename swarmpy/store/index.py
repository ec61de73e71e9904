"""Secondary index: maps a value to the ids of the rows that have it."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any

from swarmpy.store.tables import ValuesOf


class Index:
    """The rows under a value are ordered by when they acquired that value."""

    def __init__(self, values_of: ValuesOf, rows: Mapping[str, Any]) -> None:
        self._values_of = values_of
        self._ids_by_value: dict[str, str | dict[str, None]] = {}
        """Value -> a single row id (the common case for names), or an ordered set of ids."""
        self.add(rows)

    def ids(self, value: str) -> Collection[str]:
        """Return the ids of the rows that have `value`."""
        found = self._ids_by_value.get(value, ())
        return (found,) if isinstance(found, str) else found

    def existing(self, values: Iterable[str]) -> Iterator[str]:
        """Yield the values that at least one row has."""
        return filter(self._ids_by_value.__contains__, values)

    def values(self) -> Collection[str]:
        """Return every value that at least one row has."""
        return self._ids_by_value.keys()

    def shared(self) -> Iterator[str]:
        """Yield the values that several rows have."""
        found = self._ids_by_value.items()
        return (value for value, ids in found if not isinstance(ids, str) and len(ids) > 1)

    def add(self, rows: Mapping[str, Any]) -> None:
        """Index new rows."""
        found, values_of = self._ids_by_value, self._values_of
        for row_id, row in rows.items():
            for value in values_of(row):
                ids = found.setdefault(value, row_id)
                if not isinstance(ids, str):
                    ids[row_id] = None
                elif ids != row_id:
                    found[value] = {ids: None, row_id: None}

    def remove(self, rows: Mapping[str, Any]) -> None:
        """Remove rows, which must be unchanged since they were indexed."""
        found, values_of = self._ids_by_value, self._values_of
        for row_id, row in rows.items():
            for value in set(values_of(row)):
                ids = found[value]
                if isinstance(ids, str) or len(ids) == 1:
                    del found[value]
                else:
                    del ids[row_id]

    def replace(self, old: Mapping[str, Any], new: Mapping[str, Any]) -> None:
        """Reindex rows that were replaced by new versions."""
        values_of = self._values_of
        moved = {key: row for key, row in old.items() if values_of(row) != values_of(new[key])}
        self.remove(moved)
        self.add({key: new[key] for key in moved})
