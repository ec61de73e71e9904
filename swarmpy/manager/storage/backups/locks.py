"""Keeps a swarm's own backups and its maintenance of a repository from colliding.

restic has locks too, but a command that meets one fails instead of waiting.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager


class RepositoryLock:
    """A readers-writer lock. Maintenance waits for a gap, and lets backups start until then."""

    def __init__(self) -> None:
        self._backups = 0
        self._waiting = 0
        self._is_exclusive = False
        self._changed = asyncio.Event()

    @asynccontextmanager
    async def shared(self) -> AsyncIterator[None]:
        """Hold the lock for a backup."""
        await self._until(
            lambda: not self._is_exclusive and (self._backups > 0 or not self._waiting)
        )
        self._backups += 1
        try:
            yield
        finally:
            self._backups -= 1
            self._notify()

    @asynccontextmanager
    async def exclusive(self, wait_s: float | None = None) -> AsyncIterator[None]:
        """Hold the lock to remove or check snapshots. Raises TimeoutError after `wait_s`."""
        self._waiting += 1
        try:
            async with asyncio.timeout(wait_s):
                await self._until(lambda: not self._is_exclusive and not self._backups)
        finally:
            self._waiting -= 1
            self._notify()
        self._is_exclusive = True
        try:
            yield
        finally:
            self._is_exclusive = False
            self._notify()

    async def _until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            await self._changed.wait()

    def _notify(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()
