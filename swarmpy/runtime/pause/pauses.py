"""Orders the pauses of a node's volumes with each other, and with the starts and stops of tasks.

A node holds one pause at a time, because a container may use the volumes of several. A container
that started during a pause would write to the volume, and a paused one could not act on its stop
signal, so these operations and a pause wait for each other.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager

from swarmpy.core.model.volumes import data_kind, engine_name
from swarmpy.errors import TimedOut
from swarmpy.pb.objects_pb2 import Volume

type Hold = Callable[[frozenset[str], float], AbstractAsyncContextManager[Collection[str]]]
"""Pauses the users of the volumes with these engine names, with a limit; yields their task ids."""


def volume_keys(volumes: Sequence[Volume]) -> frozenset[str]:
    """Return the engine names. A host path adds its users' sources, and "PATH/" for all below."""
    paths = [one.host_path for one in volumes if data_kind(one).is_host_path]
    sources = (user.source for one in paths for user in one.users)
    return frozenset((*map(engine_name, volumes), *sources, *(f"{one.path}/" for one in paths)))


def limit_passed(limit_s: float) -> TimedOut:
    return TimedOut(
        f"the containers were resumed, because their pause reached its limit of {limit_s:g} s"
    )


@asynccontextmanager
async def _limited(limit_s: float) -> AsyncIterator[None]:
    limit = asyncio.timeout(limit_s)
    try:
        async with limit:
            yield
    except TimeoutError:
        if limit.expired():
            raise limit_passed(limit_s) from None
        raise


class Pauses:
    def __init__(self, hold: Hold, volumes_of: Callable[[str], Awaitable[Collection[str]]]) -> None:
        """`volumes_of` returns the engine names of a task's volumes."""
        self._hold = hold
        self._holding = asyncio.Lock()
        self._volumes_of = volumes_of
        self._pauses: dict[asyncio.Event, frozenset[str]] = {}
        """The volumes of each pause, by the event that is set when it ends."""
        self._changes: dict[asyncio.Event, str] = {}
        """Likewise, the task of each start or stop."""
        self._counts: Counter[str] = Counter()

    @asynccontextmanager
    async def paused(
        self,
        volumes: Sequence[Volume],
        limit_s: float,
        on_ready: Callable[[], Awaitable[None]] | None = None,
    ) -> AsyncIterator[None]:
        """Implements `Runtime.paused`."""
        names = volume_keys(volumes)
        await self._wait_for_pauses(names)
        ended = asyncio.Event()
        self._pauses[ended] = names
        try:
            for done, task_id in list(self._changes.items()):
                if not names.isdisjoint(await self._volumes_of(task_id)):
                    await done.wait()
            async with self._holding:
                if on_ready is not None:
                    await on_ready()
                async with self._hold(names, limit_s) as task_ids, _limited(limit_s):
                    self._counts.update(task_ids)
                    yield
        finally:
            del self._pauses[ended]
            ended.set()

    async def resumed(self, task_id: str) -> int:
        """Implements `Runtime.resumed`."""
        if self._pauses:
            await self._wait_for_pauses(await self._volumes_of(task_id))
        return self._counts[task_id]

    @asynccontextmanager
    async def changing(self, task_id: str) -> AsyncIterator[None]:
        """Start or stop a task's containers in the block, while none of its volumes is paused."""
        await self.resumed(task_id)
        done = asyncio.Event()
        self._changes[done] = task_id
        try:
            yield
        finally:
            del self._changes[done]
            done.set()

    def forget(self, task_id: str) -> None:
        del self._counts[task_id]

    async def _wait_for_pauses(self, names: Collection[str]) -> None:
        while ends := [end for end, held in self._pauses.items() if not held.isdisjoint(names)]:
            await ends[0].wait()
