"""Tracks which nodes are reachable through the tunnel that preserves client addresses.

A firewall may block the tunnel. The node then falls back to SNAT, which does not need it.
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
"""The longest time for which traffic is still sent through a tunnel that has become blocked."""


class Reach:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.nodes: frozenset[str] = frozenset()
        """Addresses of all candidate nodes. Set by the router."""
        self.answering: frozenset[str] = frozenset()
        """Addresses of the nodes that responded to their last probe."""

    async def changed(self) -> None:
        """Wait until the set of reachable nodes changes."""
        asked_all_s, before = self._clock.monotonic(), self.answering
        while self.answering == before:
            await self._clock.sleep(ASK_NEW_EVERY_S)
            if self._clock.monotonic() < asked_all_s + ASK_ALL_EVERY_S:
                await self.ask(self.nodes - self.answering)
            else:
                asked_all_s = self._clock.monotonic()
                await self.ask(self.nodes)

    async def ask(self, nodes: Collection[str]) -> Mapping[str, float | None]:
        """Probe nodes, and return each round-trip time in seconds, or None if there was
        no reply.
        """
        if not nodes:
            return {}
        try:
            took = await asyncio.to_thread(try_nodes, nodes)
        except (Unavailable, OSError) as error:
            log.warning("node_probe_failed", error=str(error))
            return {}
        answer = {node for node, seconds in took.items() if seconds is not None}
        now = (self.answering - took.keys() | answer) & self.nodes
        if now != self.answering:
            log.info("reachable_nodes_changed", nodes=sorted(now))
            self.answering = now
        return took
