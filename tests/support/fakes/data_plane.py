"""A fake data plane that records the installed tables and forwards no traffic."""

import asyncio
from collections.abc import Mapping, Sequence
from itertools import pairwise

from swarmpy.core.model.protocol import TCP
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable
from swarmpy.pb.http_pb2 import TaskTraffic


class FakeDataPlane:
    """Implements `interfaces.DataPlane` for one node."""

    def __init__(self) -> None:
        self.tables: list[RoutingTable] = []
        """Every table installed, oldest first."""
        self.taken: dict[tuple[str, int], str] = {}
        """Ports that cannot be opened, with the reason. Set by tests."""
        self.has_answered = asyncio.Event()
        """Tests clear it to simulate requests still in flight to a removed task."""
        self.has_answered.set()
        self.running = False
        self.carries_virtual_addresses = self.carries_virtual_ports = True
        self.keeps_clients = False
        self.policy_error = ""

    async def start(self) -> None:
        self.running = True

    async def try_nodes(self) -> Mapping[str, float | None]:
        """Return no results, because the fake sends no probes."""
        return {}

    async def install(self, table: RoutingTable) -> Mapping[tuple[str, int], str]:
        assert self.running, "a table was installed before start() or after close()"
        self.tables.append(table)
        return {
            (listener.protocol, listener.port): self.taken[listener.protocol, listener.port]
            for listener in table.endpoints
            if (listener.protocol, listener.port) in self.taken
        }

    async def answered(self) -> None:
        await self.has_answered.wait()

    async def draining(self) -> Sequence[TaskTraffic]:
        if self.has_answered.is_set() or not self.tables:
            return ()
        routed = (
            {one.task_id for endpoints in table.endpoints.values() for one in endpoints}
            for table in self.tables
        )
        removed = sorted({key for before, after in pairwise(routed) for key in before - after})
        return [TaskTraffic(task_id=task_id, has_requests=True) for task_id in removed]

    async def keep(self) -> None:
        """Return immediately, because nothing can alter the fake's rules."""

    async def close(self) -> None:
        self.running = False

    def reachable(self, port: int, protocol: str = TCP) -> tuple[Endpoint, ...]:
        """Return the endpoints that currently serve a port of this node, if any."""
        if not self.running or not self.tables or (protocol, port) in self.taken:
            return ()
        return self.tables[-1].endpoints.get(Listener(protocol, port), ())
