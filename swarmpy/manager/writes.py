"""Writes that are agreed on together, as long as none of them reads what another one changes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TypeVar

from swarmpy.store.places import Places
from swarmpy.store.store import Store
from swarmpy.store.transaction import Editor
from swarmpy.store.view import NotedView

T = TypeVar("T")


@dataclass(eq=False, frozen=True, slots=True)
class UnderWay:
    """A write that was proposed, and where it changes the store."""

    places: Sequence[Places]
    ended: asyncio.Event = field(default_factory=asyncio.Event)


class Writes:
    """Decides one write after the other, in the order of the calls."""

    def __init__(self) -> None:
        self._deciding = asyncio.Lock()
        self._under_way: set[UnderWay] = set()

    async def write(self, store: Store, decide: Callable[[Editor], T]) -> T:
        """Commit what `decide` writes and return what it returned. Raises as `Store.update`."""
        async with self._deciding:
            tx, result = await self._decide(store, decide)
            write = UnderWay(tx.places())
            self._under_way.add(write)
        try:
            await store.commit(tx)
        finally:
            self._under_way.remove(write)
            write.ended.set()
        return result

    async def _decide(self, store: Store, decide: Callable[[Editor], T]) -> tuple[Editor, T]:
        """Decide anew until nothing that was read is about to change; so it is with a refusal."""
        while True:
            view = NotedView(store.view)
            tx = Editor(view)
            try:
                result = decide(tx)
            except Exception:
                if not self._changing(view):
                    raise
            else:
                if not self._changing(view):
                    return tx, result
            for write in self._changing(view):
                await write.ended.wait()

    def _changing(self, view: NotedView) -> list[UnderWay]:
        return [write for write in self._under_way if view.was_read_at(write.places)]
