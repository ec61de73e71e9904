"""Read and write sets, which allow transactions that do not overlap to commit concurrently.

Source: Kung and Robinson 1981, optimistic concurrency control.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from itertools import chain
from typing import Any, Final

from swarmpy.store.table import Table
from swarmpy.store.tables import Schema

type ReadSet = defaultdict[str, set[str]]
"""The read set of one table: index name (or ID or ALL) -> the values that were looked up."""
ID: Final = "id"
ALL: Final = "all"


class TrackedTable[M](Table[M]):
    """A table that shares the rows of another and records every read."""

    def __init__(self, table: Table[M]) -> None:
        vars(self).update(vars(table))
        self.reads: ReadSet = defaultdict(set)

    def __iter__(self) -> Iterator[M]:
        self.reads[ALL].add(ALL)
        return super().__iter__()

    def __len__(self) -> int:
        self.reads[ALL].add(ALL)
        return super().__len__()

    def __contains__(self, row_id: object) -> bool:
        self.reads[ID].add(str(row_id))
        return row_id in self._rows

    def by_id(self) -> dict[str, M]:
        self.reads[ALL].add(ALL)
        return super().by_id()

    def find(self, row_id: str) -> M | None:
        self.reads[ID].add(row_id)
        return super().find(row_id)

    def get(self, row_id: str) -> M:
        self.reads[ID].add(row_id)
        return super().get(row_id)

    def by(self, index: str, value: str) -> list[M]:
        self.reads[index].add(value)
        return super().by(index, value)

    def among(self, index: str, values: Collection[str]) -> list[str]:
        self.reads[index].update(values)
        return super().among(index, values)

    def distinct(self, index: str) -> list[str]:
        self.reads[ALL].add(ALL)
        return super().distinct(index)

    def groups(self, index: str) -> Iterator[list[M]]:
        self.reads[ALL].add(ALL)
        return super().groups(index)


class WriteSet:
    """A transaction's write set for one table: the ids and index values that it changes."""

    def __init__(self, schema: Schema, ids: Collection[str], rows: Sequence[Any]) -> None:
        """`rows` holds both the old and the new versions of the rows in `ids`."""
        self.schema = schema
        self._rows = rows
        self._values = {ALL: {ALL}, ID: set(ids)}

    def overlaps(self, reads: ReadSet) -> bool:
        """Return whether this write set overlaps a read set."""
        return any(not self._values_of(index).isdisjoint(values) for index, values in reads.items())

    def _values_of(self, index: str) -> set[str]:
        if index not in self._values:
            values = map(self.schema.indexes[index], self._rows)
            self._values[index] = set(chain.from_iterable(values))
        return self._values[index]
