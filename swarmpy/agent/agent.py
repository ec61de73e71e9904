"""Assembles the agent's components and maintains its session with the leader.

Tasks and routes keep working while no manager is reachable. Stopping the agent stops no task.
"""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import structlog

from swarmpy.agent.description import Description
from swarmpy.agent.disk_watch import DiskWatch
from swarmpy.agent.engine_watch import EngineWatch
from swarmpy.agent.network.diagnostics import Trials
from swarmpy.agent.network.dns import Names
from swarmpy.agent.network.gossip_sync import Neighbourhood
from swarmpy.agent.network.http_routes import HttpRoutes
from swarmpy.agent.network.overlays import Overlays
from swarmpy.agent.network.routes import Routes
from swarmpy.agent.network.task_ports import TaskPortRoutes
from swarmpy.agent.reporter import Reporter
from swarmpy.agent.session import Parts, Session, SessionState
from swarmpy.agent.swarm_time import SwarmTime
from swarmpy.agent.tasks.address_change import fail_tasks_on_old_address
from swarmpy.agent.tasks.checkpoint import LocalTasks
from swarmpy.agent.tasks.dependencies import HeldDependencies
from swarmpy.agent.tasks.live_files import LiveFiles
from swarmpy.agent.tasks.pull_reports import PullReports
from swarmpy.agent.tasks.task_runner import Bench
from swarmpy.agent.tasks.worker import Worker
from swarmpy.agent.volumes import Volumes
from swarmpy.core.dns.zone import DOMAIN
from swarmpy.core.network.gossip_endpoints import itself
from swarmpy.errors import NotLeader, SwarmPyError
from swarmpy.interfaces import (
    Asking,
    Clock,
    DataPlane,
    Disk,
    Ingress,
    NameServer,
    Neighbours,
    Overlay,
    Runtime,
    Transport,
    Ways,
)
from swarmpy.pb.dispatcher_pb2 import CaUpdate, GossipAccess, Hello
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.gossip_pb2 import GossipEndpoint
from swarmpy.pb.objects_pb2 import ManagerStatus
from swarmpy.pb.types_pb2 import NodeRole
from swarmpy.security.sealed import Seal
from swarmpy.task_group import TaskGroup

log = structlog.get_logger()

RECONNECT_MIN_S = 0.1
RECONNECT_MAX_S = 3.0


@dataclass(kw_only=True, slots=True)
class Agent:
    """A node's agent. All dependencies are injected, and `run` lasts until it is cancelled."""

    node_id: str
    runtime: Runtime
    """The caller closes it."""
    data_plane: DataPlane
    """Started and closed by `run`."""
    overlay: Overlay
    neighbours: Neighbours
    transport: Transport
    disk: Disk
    directory: Path
    """The directory for task checkpoints; created if it is missing."""
    seal: Seal
    """Encrypts the checkpoints."""
    clock: Clock
    rng: random.Random
    address: str
    """The advertised address, at which other nodes reach this one."""
    data_address: str = ""
    """The address for overlay traffic; defaults to `address`."""
    hostname: str = ""
    """Defaults to the hostname that the runtime reports."""
    generic_resources: Mapping[str, int] = field(default_factory=dict)
    """Resources that the engine does not report, such as {"gpu": 2}."""
    managers: Callable[[], Sequence[str]]
    """Returns the managers' API addresses, likely leader first. Called before every attempt."""
    manager_status: Callable[[], ManagerStatus | None]
    """Returns None unless this node is a manager."""
    on_managers: Callable[[Sequence[str]], Awaitable[None]]
    on_role: Callable[[NodeRole.ValueType], Awaitable[None]]
    gossip_address: str = ""
    """host:port; empty if this node does not take part in gossip."""
    on_gossip: Callable[[GossipAccess], None] = lambda _access: None
    """Called with the gossip keys and the addresses to join."""
    on_ca: Callable[[CaUpdate], None] = lambda _update: None
    """Called for each phase of a CA rotation."""
    name_server: NameServer | None = None
    """None if the runtime has no containers that could query it."""
    ingress: Ingress | None = None
    """None disables HTTP ingress. `run` starts and closes it as routes are added and removed."""
    cluster_domain: str = DOMAIN
    ways: Ways | None = None
    """If None, network diagnostics test only gossip connectivity to other nodes."""
    asking: Asking | None = None
    """If None, network diagnostics skip the checks from containers and to published ports."""
    published_address: str = ""
    """The address that published ports listen on; empty for all addresses."""
    missing_addresses: Callable[[], Sequence[str]] = tuple
    """Returns the configured addresses that the host has lost."""
    session_state: SessionState = field(default_factory=SessionState)
    """Kept up to date by `run`."""

    def apply_address_change(self) -> None:
        """Have the tasks replaced that depend on the node's previous address. Call before `run`.

        Raises:
            OSError: the disk fails; calling again is safe.
        """
        local = LocalTasks(self.disk, self.directory / "tasks", self.seal)
        fail_tasks_on_old_address(local, int(self.clock.now() * 1000))

    async def run(self) -> None:
        """Run tasks, maintain routes, and keep a session with the leader."""
        reporter, time, needs = Reporter(), SwarmTime(self.clock), HeldDependencies(self.address)
        data_address = self.data_address or self.address
        overlays = Overlays(
            self.overlay, needs.networks, self.node_id, data_address, self.clock, self._hosts
        )
        bench = Bench(
            runtime=self.runtime,
            local=LocalTasks(self.disk, self.directory / "tasks", self.seal),
            reporter=reporter,
            needs=needs,
            overlays=overlays,
            clock=self.clock,
            time=time,
            host=self.address,
        )
        names, http = self._names(needs), HttpRoutes(self.ingress, self.node_id)
        task_ports = TaskPortRoutes(
            self.overlay, needs.networks, self.node_id, self.address, data_address, self.clock
        )
        routes = Routes(
            self.data_plane,
            self.node_id,
            needs.networks,
            names,
            http,
            makes_overlays=not self.overlay.unable,
        )
        routes.task_ports = task_ports
        volumes = Volumes(bench.needs, self.runtime, self.clock)
        worker = Worker(bench, routes, volumes)
        parts = Parts(
            worker=worker,
            reporter=reporter,
            routes=routes,
            overlays=overlays,
            volumes=volumes,
            disk=DiskWatch(self.runtime, self.clock),
            engine=EngineWatch(self.runtime, self.clock),
            description=Description(
                self.runtime,
                self.clock,
                self.hostname,
                self.generic_resources,
                self.overlay,
                has_ingress=self.ingress is not None,
                missing_addresses=self.missing_addresses,
            ),
            runtime=self.runtime,
            neighbours=self.neighbours,
            clock=self.clock,
            time=time,
            on_managers=self.on_managers,
            on_role=self.on_role,
            on_gossip=self.on_gossip,
            on_ca=self.on_ca,
            ways=self.ways,
            trials=self._trials(routes, names, needs),
        )
        live_files, pull_reports = LiveFiles(bench, worker), PullReports(bench, worker)
        await task_ports.start()
        await self.data_plane.start()
        if names is not None:
            names.has_virtual_addresses = self.data_plane.carries_virtual_addresses
            names.has_virtual_ports = self.data_plane.carries_virtual_ports
            names.makes_overlays = not self.overlay.unable
        try:
            async with TaskGroup() as group:
                group.create_task(worker.run(), name="worker")
                group.create_task(overlays.run(), name="overlays")
                group.create_task(live_files.run(), name="live files")
                group.create_task(pull_reports.run(), name="pull reports")
                group.create_task(routes.run(), name="routes")
                group.create_task(task_ports.run(), name="task ports")
                group.create_task(http.run(), name="http routes")
                group.create_task(self.data_plane.keep(), name="data plane")
                group.create_task(volumes.run(), name="volumes")
                neighbourhood = Neighbourhood(
                    self.neighbours, worker, routes, overlays, names, self._itself()
                )
                group.create_task(neighbourhood.run(), name="gossip sync")
                if names is not None:
                    group.create_task(names.run(), name="dns")
                group.create_task(self._keep_session(parts, needs), name="session")
        finally:
            await self.data_plane.close()

    def _hosts(self) -> list[str]:
        """Return the addresses of this node and of the managers, which must stay reachable."""
        managers = (address.rpartition(":")[0] for address in self.managers())
        return [self.address, self.data_address, *managers]

    def _itself(self) -> list[GossipEndpoint]:
        """Return the gossip endpoints that describe the node itself."""
        return [itself(self.node_id, self.address)] if self.data_plane.keeps_clients else []

    def _names(self, needs: HeldDependencies) -> Names | None:
        if self.name_server is None:
            return None
        return Names(
            self.name_server,
            self.node_id,
            self.address,
            needs.networks,
            domain=self.cluster_domain,
        )

    def _trials(
        self, routes: Routes, names: Names | None, needs: HeldDependencies
    ) -> Trials | None:
        if self.asking is None:
            return None
        host = self.published_address or self.address
        return Trials(self.asking, self.runtime, routes, names, needs.networks, host)

    async def _keep_session(self, parts: Parts, needs: HeldDependencies) -> None:
        """Connect to each manager in turn, following redirects to the leader."""
        leader, address, turn, failures = "", "", 0, 0
        while True:
            needs.node = await parts.description.first()
            hello = Hello(
                description=needs.node,
                address=self.address,
                manager=self.manager_status(),
                gossip_address=self.gossip_address,
            )
            last, address, leader = address, leader, ""
            if not address and (addresses := self.managers()):
                if addresses[turn % len(addresses)] == last:  # that manager may be hung
                    turn += 1
                address, turn = addresses[turn % len(addresses)], turn + 1
            was_welcome = False
            if address:
                leader, was_welcome = await self._speak(address, hello, parts)
            failures = 0 if was_welcome else failures + 1
            # Follow the first redirect without back-off. Later ones back off, as they may loop.
            await self.clock.sleep(self._pause_s(failures - 1 if leader else failures))

    def _pause_s(self, failures: int) -> float:
        """Return a jittered back-off, so that agents do not all reconnect to a new leader
        at once.
        """
        longest_s = min(RECONNECT_MAX_S, RECONNECT_MIN_S * 2.0 ** min(max(failures, 0) + 1, 10))
        return self.rng.uniform(RECONNECT_MIN_S, longest_s)

    async def _speak(self, address: str, hello: Hello, parts: Parts) -> tuple[str, bool]:
        """Run one session. Return the leader's address if redirected, and whether it was
        accepted.
        """
        channel = self.transport.channel(address)
        session = Session(DispatcherStub(channel), parts)
        try:
            with self.session_state.tracking(session, address):
                await session.run(hello)
        except NotLeader as error:
            return error.leader, session.was_welcome
        except SwarmPyError as error:
            log.info("session_ended", manager=address, reason=error.message)
            return "", session.was_welcome
        finally:
            await channel.close(None)
        raise AssertionError("a session ends with an error")
