"""Tells who watches what was committed. A watcher that lags is told to look at everything again."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import chain, groupby
from operator import attrgetter
from typing import Any, NamedTuple

LIMIT = 1000
"""Commits that may wait for one watcher; past it they become one resync."""


class RowChange(NamedTuple):
    """One row before and after; `old` is None for a new row, `new` for a removed one."""

    table: str
    id: str
    old: Any
    new: Any


@dataclass(frozen=True)
class Commit:
    """One applied transaction, or (resync) the news that some were missed."""

    index: int
    changes: tuple[RowChange, ...] = ()
    resync: bool = False

    @cached_property
    def by_table(self) -> Mapping[str, Sequence[RowChange]]:
        """The changes by the names of their tables: sorted once for all who watch."""
        return _sorted_by(attrgetter("table"), self.changes)

    @cached_property
    def tasks_of(self) -> Mapping[str, Sequence[RowChange]]:
        """The changes of tasks, by the ids of their services."""
        tasks = self.by_table.get("tasks", ())
        return _sorted_by(lambda change: (change.new or change.old).service_id, tasks)

    @cached_property
    def others(self) -> Sequence[RowChange]:
        """The changes of anything but tasks."""
        return self.of(self.by_table.keys() - {"tasks"})

    def of(self, tables: Container[str]) -> tuple[RowChange, ...]:
        """Return the changes of some tables."""
        return tuple(chain(*(changes for name, changes in self.by_table.items() if name in tables)))


def changes_of(commits: Iterable[Commit], *tables: str) -> list[RowChange]:
    """Return what commits have changed in some tables, in their order."""
    return list(chain.from_iterable(commit.of(tables) for commit in commits))


def _sorted_by(
    key: Callable[[RowChange], str], changes: Iterable[RowChange]
) -> dict[str, list[RowChange]]:
    found: dict[str, list[RowChange]] = {}
    for value, run in groupby(changes, key):
        found.setdefault(value, []).extend(run)
    return found


class Watch:
    """Commits that touch the tables asked for; `async for` never ends by itself.

    The first item is always a resync: look at everything, then follow.
    """

    def __init__(self, tables: Iterable[str], index: int, limit: int = LIMIT) -> None:
        self.tables = frozenset(tables)
        self._limit = limit
        self._waiting: deque[Commit] = deque([Commit(index, resync=True)])
        self._wake = asyncio.Event()
        self._wake.set()

    def __aiter__(self) -> Watch:
        return self

    async def __anext__(self) -> Commit:
        await self.ready()
        return self._waiting.popleft()

    def __len__(self) -> int:
        """Return how many commits wait."""
        return len(self._waiting)

    async def ready(self) -> None:
        """Return once something waits."""
        while not self._waiting:
            self._wake.clear()
            await self._wake.wait()

    def take(self) -> list[Commit]:
        """Return everything that waits now, oldest first, without waiting."""
        taken = list(self._waiting)
        self._waiting.clear()
        return taken

    def push(self, commit: Commit) -> None:
        """Hand over a commit. For the store only."""
        if self.tables and not commit.resync:
            if self.tables.isdisjoint(commit.by_table):
                return
            if not self.tables.issuperset(commit.by_table):
                commit = Commit(commit.index, commit.of(self.tables))
        if commit.resync or len(self._waiting) >= self._limit:
            self._waiting.clear()
            commit = Commit(commit.index, resync=True)
        self._waiting.append(commit)
        self._wake.set()
