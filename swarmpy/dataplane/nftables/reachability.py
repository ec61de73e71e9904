"""Tracks which nodes are reachable through the tunnel that preserves client addresses.

A firewall may block the tunnel. The node then falls back to SNAT, which does not need it.
"""

import asyncio
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Final

import structlog

from swarmpy.dataplane.nftables.tunnel_routes import probe_nodes
from swarmpy.errors import Unavailable
from swarmpy.interfaces import Clock

log = structlog.get_logger()

PROBE_UNREACHABLE_INTERVAL_S: Final = 1.0
PROBE_ALL_INTERVAL_S: Final = 30.0
"""The longest time for which traffic is still sent through a tunnel that has become blocked."""


class Reachability:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.nodes: frozenset[str] = frozenset()
        """Addresses of all candidate nodes."""
        self.reachable: frozenset[str] = frozenset()
        """Addresses of the nodes that responded to their last probe."""
        self._changed = asyncio.Event()

    def set_nodes(self, nodes: frozenset[str]) -> None:
        """Replace the candidate nodes."""
        if nodes != self.nodes:
            self.nodes = nodes
            self._changed.set()

    async def wait_for_change(self) -> None:
        """Wait until the set of reachable nodes changes."""
        probed_all_s, before = self._clock.monotonic(), self.reachable
        while self.reachable == before:
            due_s = probed_all_s + PROBE_ALL_INTERVAL_S
            if self.nodes <= self.reachable:  # nothing to retry until the last interval
                self._changed.clear()
                with suppress(TimeoutError):
                    idle_s = due_s - PROBE_UNREACHABLE_INTERVAL_S - self._clock.monotonic()
                    async with asyncio.timeout(idle_s):
                        await self._changed.wait()
            await self._clock.sleep(PROBE_UNREACHABLE_INTERVAL_S)
            if self._clock.monotonic() < due_s:
                await self.probe(self.nodes - self.reachable)
            else:
                probed_all_s = self._clock.monotonic()
                await self.probe(self.nodes)

    async def probe(self, nodes: Collection[str]) -> Mapping[str, float | None]:
        """Probe nodes, and return each round-trip time in seconds, or None if there was
        no reply.
        """
        if not nodes:
            return {}
        try:
            round_trips = await asyncio.to_thread(probe_nodes, nodes)
        except (Unavailable, OSError) as error:
            log.warning("node_probe_failed", error=str(error))
            return {}
        responded = {node for node, seconds in round_trips.items() if seconds is not None}
        reachable = (self.reachable - round_trips.keys() | responded) & self.nodes
        if reachable != self.reachable:
            log.info("reachable_nodes_changed", nodes=sorted(reachable))
            self.reachable = reachable
            self._changed.set()
        return round_trips
