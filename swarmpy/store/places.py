"""What a decision read and what it writes, so that those that do not meet are agreed on at once.

Optimistic concurrency control with read and write sets: Kung and Robinson, 1981.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from itertools import chain
from typing import Any, Final, TypeAlias, TypeVar

from swarmpy.store.table import Table
from swarmpy.store.tables import Schema

M = TypeVar("M")

Reads: TypeAlias = defaultdict[str, set[str]]
"""What was asked of one table: an index, or one of the following -> the values."""
ID: Final = "id"
ALL: Final = "all"


class NotedTable(Table[M]):
    """A table as it is, and what was read of it."""

    def __init__(self, table: Table[M]) -> None:
        vars(self).update(vars(table))
        self.reads: Reads = defaultdict(set)

    def __iter__(self) -> Iterator[M]:
        self.reads[ALL].add(ALL)
        return super().__iter__()

    def __len__(self) -> int:
        self.reads[ALL].add(ALL)
        return super().__len__()

    def __contains__(self, row_id: object) -> bool:
        self.reads[ID].add(str(row_id))
        return row_id in self._rows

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

    def groups(self, index: str) -> Iterator[list[M]]:
        self.reads[ALL].add(ALL)
        return super().groups(index)


class Places:
    """Where readers of one table find what a transaction changes."""

    def __init__(self, schema: Schema, ids: Collection[str], rows: Sequence[Any]) -> None:
        """`rows` are those of the ids, as they are and as they are to be."""
        self.schema = schema
        self._rows = rows
        self._values = {ALL: {ALL}, ID: set(ids)}

    def meet(self, reads: Reads) -> bool:
        """Say whether any of them was read."""
        return any(not self._of(index).isdisjoint(values) for index, values in reads.items())

    def _of(self, index: str) -> set[str]:
        if index not in self._values:
            values = map(self.schema.indexes[index], self._rows)
            self._values[index] = set(chain.from_iterable(values))
        return self._values[index]
