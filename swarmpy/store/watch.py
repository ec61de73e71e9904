"""Delivers commits to watchers. A watcher that falls behind gets a resync instead."""

import asyncio
from collections import deque
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import chain, groupby
from operator import attrgetter
from typing import Any, NamedTuple

LIMIT = 1000
"""Maximum commits queued for one watcher. Beyond that, they collapse into one resync."""


class RowChange(NamedTuple):
    """One row before and after; `old` is None for a new row, `new` for a removed one."""

    table: str
    id: str
    old: Any
    new: Any


@dataclass(frozen=True)
class Commit:
    """One applied transaction or, with `resync`, a notice that the state must be read again."""

    index: int
    changes: tuple[RowChange, ...] = ()
    resync: bool = False

    @cached_property
    def by_table(self) -> Mapping[str, Sequence[RowChange]]:
        """The changes grouped by table name, computed once for all watchers."""
        return _grouped_by(attrgetter("table"), self.changes)

    @cached_property
    def tasks_of(self) -> Mapping[str, Sequence[RowChange]]:
        """The task changes grouped by service id."""
        tasks = self.by_table.get("tasks", ())
        return _grouped_by(lambda change: (change.new or change.old).service_id, tasks)

    @cached_property
    def others(self) -> Sequence[RowChange]:
        """The changes to all tables except tasks."""
        return self.of(self.by_table.keys() - {"tasks"})

    @cached_property
    def _restricted(self) -> dict[frozenset[str], Commit]:
        return {}

    def restricted_to(self, tables: frozenset[str]) -> Commit:
        """Return the commit with only the changes to these tables, shared between watchers."""
        kept = tables.intersection(self.by_table)
        if len(kept) == len(self.by_table):
            return self
        if kept not in self._restricted:
            self._restricted[kept] = Commit(self.index, self.of(kept))
        return self._restricted[kept]

    def of(self, tables: Container[str]) -> tuple[RowChange, ...]:
        """Return the changes to the given tables."""
        return tuple(chain(*(changes for name, changes in self.by_table.items() if name in tables)))


def changes_of(commits: Iterable[Commit], *tables: str) -> list[RowChange]:
    """Return the commits' changes to the given tables, in commit order."""
    return list(chain.from_iterable(commit.of(tables) for commit in commits))


def _grouped_by(
    key: Callable[[RowChange], str], changes: Iterable[RowChange]
) -> dict[str, list[RowChange]]:
    found: dict[str, list[RowChange]] = {}
    for value, run in groupby(changes, key):
        found.setdefault(value, []).extend(run)
    return found


class Watch:
    """An endless async iterator over the commits that change the watched tables.

    The first item is always a resync: read the full state, then follow the changes.
    """

    def __init__(self, tables: Iterable[str], index: int, limit: int = LIMIT) -> None:
        self.tables = frozenset(tables)
        self._limit = limit
        self._queue: deque[Commit] = deque([Commit(index, resync=True)])
        self._wake = asyncio.Event()
        self._wake.set()

    def __aiter__(self) -> Watch:
        return self

    async def __anext__(self) -> Commit:
        await self.ready()
        return self._queue.popleft()

    def __len__(self) -> int:
        """Return the number of queued commits."""
        return len(self._queue)

    async def ready(self) -> None:
        """Wait until at least one commit is queued."""
        while not self._queue:
            self._wake.clear()
            await self._wake.wait()

    def take(self) -> list[Commit]:
        """Remove and return all queued commits, oldest first, without waiting."""
        taken = list(self._queue)
        self._queue.clear()
        return taken

    def push(self, commit: Commit) -> None:
        """Queue a commit. For the store only."""
        if self.tables and not commit.resync:
            if self.tables.isdisjoint(commit.by_table):
                return
            commit = commit.restricted_to(self.tables)
        if commit.resync or len(self._queue) >= self._limit:
            self._queue.clear()
            commit = Commit(commit.index, resync=True)
        self._queue.append(commit)
        self._wake.set()
