"""Builds this node's routing table from the assigned load balancers and installs it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import replace

import structlog

from swarmpy.agent.network.corrections import Corrections
from swarmpy.agent.network.dns import Names
from swarmpy.agent.network.http_routes import HttpRoutes
from swarmpy.agent.network.task_ports import TaskPortRoutes
from swarmpy.core.container.step import DRAIN_MAX_S
from swarmpy.core.model.protocol import PROTOCOLS, UDP
from swarmpy.core.network.dual_stack import DualStack
from swarmpy.core.network.ports import CLIENTS, tried
from swarmpy.core.network.routing import Endpoint, Here, Listener, RoutingTables
from swarmpy.interfaces import DataPlane
from swarmpy.pb.dispatcher_pb2 import ClosedPorts, Guard, PortProbe, ServiceEndpoints
from swarmpy.pb.objects_pb2 import ClosedPort, Network
from swarmpy.task_group import TaskGroup

log = structlog.get_logger()

RETRY_S = 5.0
"""The delay before retrying a port that is in use."""
NAMES_PORT = 53


class Routes:
    """The desired state of the data plane. It stays in effect without managers."""

    def __init__(
        self,
        data_plane: DataPlane,
        node_id: str = "",
        networks: Mapping[str, Network] | None = None,
        names: Names | None = None,
        http: HttpRoutes | None = None,
        *,
        makes_overlays: bool = True,
    ) -> None:
        """`networks` are those of the node's tasks, by id, kept up to date by the worker."""
        self._node_id = node_id
        self._makes_overlays = makes_overlays
        self._networks: Mapping[str, Network] = {} if networks is None else networks
        self.balancers: dict[str, ServiceEndpoints] = {}
        """Changed by the worker, which then calls `refresh`."""
        self.guards: dict[str, Guard] = {}
        """Network policies. Also changed by the worker."""
        self.corrections = Corrections()
        """Updated from gossip; `refresh` is called afterwards."""
        self.nodes: frozenset[str] = frozenset()
        """As in `RoutingTable`. Also updated from gossip."""
        self.told = False
        """A full assignment set has arrived. Until then, the previous daemon's rules stay."""
        self.told_index = 0
        """The store index of the latest assignments. Set by the worker."""
        self._index = 0
        """The store index of the installed table."""
        self._data_plane = data_plane
        self._names = names
        self.task_ports: TaskPortRoutes | None = None
        """Set by the agent before `run`."""
        self.http = http or HttpRoutes(None, node_id)
        self._tables = RoutingTables()
        self._changed = asyncio.Event()
        self._installed = asyncio.Condition()
        self._closed_ports: Mapping[tuple[str, int], str] | None = None
        """None before anything was installed."""
        self._endpoints: Mapping[Listener, Sequence[Endpoint]] = {}
        if names is not None:
            names.on_faults = self.refresh
        self.http.on_closed = self.refresh

    def refresh(self) -> None:
        """Schedule an update of the routing table."""
        self._changed.set()

    @property
    def open_ports(self) -> Mapping[Listener, Sequence[Endpoint]]:
        """The open listeners of this node, with their backends."""
        closed = self._closed_ports or {}
        return {
            one: behind
            for one, behind in self._endpoints.items()
            if (one.protocol, one.port) not in closed
        }

    async def try_nodes(self) -> dict[str, PortProbe]:
        """Ping the nodes that client traffic is forwarded to; return results by node id."""
        took = await self._data_plane.try_nodes()
        return {
            node_id: tried(CLIENTS, address, took[address])
            for node_id, address in self.corrections.hosts.items()
            if address in took
        }

    async def closed_ports(self, told: ClosedPorts | None) -> ClosedPorts:
        """Return the ports that could not be opened, once they differ from `last_sent`."""
        async with self._installed:
            await self._installed.wait_for(lambda: self._in_words() not in (None, told))
        now = self._in_words()
        assert now is not None
        return now

    async def followed(self, told: int) -> int:
        """Return the store index of the installed routes, once it exceeds `last_sent`.

        First waits up to DRAIN_MAX_S for requests in flight to removed tasks.
        """
        async with self._installed:
            await self._installed.wait_for(lambda: self._index > told)
        index = self._index
        await self.http.until(index)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(DRAIN_MAX_S), TaskGroup() as tasks:
                tasks.create_task(self._data_plane.answered())
                tasks.create_task(self.http.answered())
        return index

    async def run(self) -> None:
        """Install every change and retry failed ports, until cancelled."""
        while True:
            try:
                async with asyncio.timeout(RETRY_S if self._closed_ports else None):
                    await self._changed.wait()
            except TimeoutError:
                pass
            self._changed.clear()
            if not self.told:
                continue
            balancers, index = self.corrections.of(self.balancers), self.told_index
            here = Here(self._node_id, dict(self._networks), self._makes_overlays)
            if self._names is not None:
                self._names.follow(balancers, self.corrections.hosts)
            if self.task_ports is not None:
                await self.task_ports.follow(balancers)  # before anything connects to them
            self.http.follow(balancers.values(), index)
            both = DualStack.of(self._networks.values())
            guards = tuple(both.guarded(self.guards[key]) for key in sorted(self.guards))
            table = replace(self._tables.next(balancers, here), guards=guards, nodes=self.nodes)
            closed = await self._data_plane.install(table)
            closed = {**self.http.closed, **closed, **self._closed_to_names()}
            self._log(closed, self._closed_ports or {})
            self._closed_ports, self._index = closed, index
            self._endpoints = table.endpoints
            async with self._installed:
                self._installed.notify_all()

    def _closed_to_names(self) -> dict[tuple[str, int], str]:
        """Return DNS listener errors as a closed port 53."""
        faults = {} if self._names is None else self._names.faults
        if not faults:
            return {}
        why = "; ".join(dict.fromkeys(faults.values()))
        return {
            (
                UDP,
                NAMES_PORT,
            ): f"{why}: containers on that network resolve service names through the engine's DNS"
        }

    def _in_words(self) -> ClosedPorts | None:
        if self._closed_ports is None:
            return None
        return ClosedPorts(
            ports=[
                ClosedPort(protocol=PROTOCOLS[protocol], port=port, reason=why)
                for (protocol, port), why in sorted(self._closed_ports.items())
            ]
        )

    @staticmethod
    def _log(closed: Mapping[tuple[str, int], str], before: Mapping[tuple[str, int], str]) -> None:
        """Log only changes, because port conflicts tend to persist."""
        for (protocol, port), why in closed.items():
            if before.get((protocol, port)) != why:
                log.error("port_not_opened", protocol=protocol, port=port, error=why)
        for protocol, port in sorted(before.keys() - closed.keys()):
            log.info("port_opened_on_retry", protocol=protocol, port=port)
