"""Which other nodes answer by the way that clients are sent on with their own addresses.

A firewall may close it: then the node asks in its own name, which needs no such way.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from typing import Final

import structlog

from swarmpy.dataplane.nftables.tunnel_routes import try_nodes
from swarmpy.errors import Unavailable
from swarmpy.interfaces import Clock

log = structlog.get_logger()

ASK_NEW_EVERY_S: Final = 1.0
ASK_ALL_EVERY_S: Final = 30.0
"""How long clients are sent on by a way that somebody has closed meanwhile."""


class Reach:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.nodes: frozenset[str] = frozenset()
        """Addresses of all that may answer. Set by the router."""
        self.answering: frozenset[str] = frozenset()
        """Of those that did, when they were asked last."""

    async def changed(self) -> None:
        """Return once other nodes answer than before."""
        asked_all_s, before = self._clock.monotonic(), self.answering
        while self.answering == before:
            await self._clock.sleep(ASK_NEW_EVERY_S)
            if self._clock.monotonic() < asked_all_s + ASK_ALL_EVERY_S:
                await self.ask(self.nodes - self.answering)
            else:
                asked_all_s = self._clock.monotonic()
                await self.ask(self.nodes)

    async def ask(self, nodes: Collection[str]) -> Mapping[str, float | None]:
        """Ask these for an answer; return the seconds until it came, None where none did."""
        if not nodes:
            return {}
        try:
            took = await asyncio.to_thread(try_nodes, nodes)
        except (Unavailable, OSError) as error:
            log.warning("nodes_not_asked", error=str(error))
            return {}
        answer = {node for node, seconds in took.items() if seconds is not None}
        now = (self.answering - took.keys() | answer) & self.nodes
        if now != self.answering:
            log.info("nodes_answering", nodes=sorted(now))
            self.answering = now
        return took
