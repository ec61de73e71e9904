"""Publishes the current leader and every leadership change to watchers."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator

from swarmpy.interfaces import Leadership

QUEUE_MAX = 64
"""Changes queued for a slow watcher. Beyond that, the oldest are dropped, never the newest."""


class LeadershipWatch:
    """Holds the current leadership and a queue for each watcher."""

    def __init__(self, term: int) -> None:
        self.current = Leadership(term=term, leader_id=None, is_self=False)
        self._watchers: dict[asyncio.Event, deque[Leadership]] = {}

    def publish(self, leadership: Leadership) -> bool:
        """Notify all watchers. Returns False if nothing has changed."""
        if leadership == self.current:
            return False
        self.current = leadership
        for event, changes in self._watchers.items():
            changes.append(leadership)
            event.set()
        return True

    async def watch(self) -> AsyncIterator[Leadership]:
        """Yield the current leadership, then every change."""
        event = asyncio.Event()
        changes = deque([self.current], maxlen=QUEUE_MAX)
        self._watchers[event] = changes
        try:
            while True:
                while changes:
                    yield changes.popleft()
                event.clear()
                await event.wait()
        finally:
            del self._watchers[event]
