"""Keeps the most recent commits while they are in use, so that a watch can start in the past.

Changes are tracked by topic: a table's name, and for stored Kubernetes objects also their kind.
"""

import asyncio
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from swarmpy.core.model.kubernetes.kubernetes_object import TABLE
from swarmpy.store.store import Store
from swarmpy.store.watch import Commit

CHANGES_MAX = 5000
BYTES_MAX = 16 << 20
"""The limits on the changed rows that are kept. The oldest commits are dropped first."""
IDLE_S = 300.0
"""How long commits are still recorded after the last use."""


def kind_topic(kind: str) -> str:
    return f"{TABLE}/{kind}"


def topics_of(commit: Commit) -> set[str]:
    stored = commit.by_table.get(TABLE, ())
    return {*commit.by_table, *(kind_topic((change.new or change.old).kind) for change in stored)}


class _Entry(NamedTuple):
    commit: Commit
    topics: set[str]
    size_bytes: int


class RecentCommits:
    """Its queries are only valid inside `recording`."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._users = 0
        self._release: asyncio.TimerHandle | None = None
        self._clear()

    def _clear(self) -> None:
        self._started_at = self._store.index
        self._entries: deque[_Entry] = deque()
        self._changes = self._size_bytes = 0
        self._changed_at: dict[str, int] = {}
        self._dropped_at: dict[str, int] = {}

    @contextmanager
    def recording(self) -> Iterator[None]:
        """Record commits during the block, and for `IDLE_S` after it."""
        if self._release is not None:
            self._release.cancel()
            self._release = None
        elif not self._users:
            self._clear()
            self._store.observers.append(self._record)
        self._users += 1
        loop = asyncio.get_running_loop()
        try:
            yield
        finally:
            self._users -= 1
            if not self._users:
                self._release = loop.call_later(IDLE_S, self._stop)

    def changed_at(self, topics: Iterable[str]) -> int:
        """Return an index after which none of the topics has changed."""
        return max(self._changed_at.get(topic, self._started_at) for topic in topics)

    def replay(self, topics: set[str]) -> tuple[int, list[Commit]]:
        """Return the lowest index after which all commits of the topics are known, and those."""
        index = max(self._dropped_at.get(topic, self._started_at) for topic in topics)
        return index, [one.commit for one in self._entries if not topics.isdisjoint(one.topics)]

    def _stop(self) -> None:
        self._release = None
        self._store.observers.remove(self._record)
        self._clear()

    def _record(self, commit: Commit) -> None:
        if commit.resync:
            self._clear()
            return
        # A new row is either still in the store or the old row of a later change.
        size_bytes = sum(one.old.ByteSize() for one in commit.changes if one.old is not None)
        entry = _Entry(commit, topics_of(commit), size_bytes)
        self._entries.append(entry)
        self._changed_at.update(dict.fromkeys(entry.topics, commit.index))
        self._changes += len(commit.changes) or 1
        self._size_bytes += size_bytes
        while self._changes > CHANGES_MAX or self._size_bytes > BYTES_MAX:
            oldest = self._entries.popleft()
            self._dropped_at.update(dict.fromkeys(oldest.topics, oldest.commit.index))
            self._changes -= len(oldest.commit.changes) or 1
            self._size_bytes -= oldest.size_bytes
