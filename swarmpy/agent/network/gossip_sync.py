"""Announces local task endpoints through gossip, and applies those of other nodes."""

import asyncio
from collections.abc import Callable, Collection, Mapping

import structlog

from swarmpy.agent.network.dns import DnsSync
from swarmpy.agent.network.overlays import OverlaySync
from swarmpy.agent.network.routes import RouteSync
from swarmpy.agent.offline.keeper import AssignmentKeeper
from swarmpy.agent.tasks.worker import Worker
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.cluster.keyring import preshared_keys
from swarmpy.core.network.gossip_endpoints import MESH, endpoint_of
from swarmpy.interfaces import GossipMembership, GossipSnapshot
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_DEAD,
    GOSSIP_STATE_LEFT,
    GossipEndpoint,
)
from swarmpy.pb.objects_pb2 import Task
from swarmpy.rpc.address import split_address

log = structlog.get_logger()

DOWN_STATES = frozenset({GOSSIP_STATE_DEAD, GOSSIP_STATE_LEFT})
TASKS_PER_PAUSE = 20
PAUSE_S, PAUSE_MAX_S = 0.02, 0.1
"""Each update visits all tasks, so a node with many tasks pauses to batch their changes."""


class GossipSync:
    """Connects gossip to the node's routes and overlay networks. Works without managers."""

    def __init__(  # noqa: PLR0913
        self,
        membership: GossipMembership,
        worker: Worker,
        routes: RouteSync,
        overlays: OverlaySync,
        keeper: AssignmentKeeper,
        dns: DnsSync | None = None,
        *,
        node_endpoints: Callable[[], Collection[GossipEndpoint]],
    ) -> None:
        """`node_endpoints` returns what the node announces besides the endpoints of its tasks."""
        self._membership = membership
        self._worker = worker
        self._keeper = keeper
        self._applier = SnapshotApplier(routes, overlays)
        self._overlays = overlays
        self._dns = dns
        self._routes = routes
        self._node_endpoints = node_endpoints
        self._task_ports = routes.task_ports
        if self._task_ports is not None:
            self._task_ports.on_ready = lambda: self._announce(worker.recent_tasks())

    async def run(self) -> None:
        """Send and receive updates until cancelled."""
        async with TaskGroup() as group:
            group.create_task(self._announce_changes())
            group.create_task(self._apply_snapshots())

    async def _announce_changes(self) -> None:
        while True:
            tasks = await self._worker.tasks_changed()
            self._routes.set_tasks(tasks)
            if self._dns is not None:
                self._dns.set_tasks(tasks)
            if self._task_ports is not None:
                self._task_ports.set_tasks(tasks)
            self._announce(tasks)
            if pauses := len(tasks) // TASKS_PER_PAUSE:
                await asyncio.sleep(min(pauses * PAUSE_S, PAUSE_MAX_S))

    def _announce(self, tasks: Collection[Task]) -> None:
        endpoints = [endpoint for task in tasks if (endpoint := endpoint_of(task)) is not None]
        if self._task_ports is not None:
            endpoints += self._task_ports.endpoints(tasks)
        endpoints += self._keeper.announcements()
        self._membership.put_all(
            [*self._node_endpoints(), *endpoints, *self._overlays.announcements(tasks)]
        )

    async def _apply_snapshots(self) -> None:
        async for snapshot in self._membership.watch():
            members = (entry.member for entry in snapshot.members.values())
            preshared = preshared_keys(self._membership.keys, members)
            self._overlays.set_preshared_keys(preshared)
            if self._task_ports is not None:
                self._task_ports.apply_gossip(snapshot, preshared)
            self._applier.apply(snapshot)
            self._keeper.apply_gossip(snapshot)
            self._worker.set_live_nodes(snapshot.members.keys() - _down_nodes(snapshot))


class SnapshotApplier:
    """Applies gossip snapshots to the routes and overlay networks."""

    def __init__(self, routes: RouteSync, overlays: OverlaySync) -> None:
        self._routes = routes
        self._overlays = overlays
        self._down: set[str] = set()
        self._addresses: Mapping[str, str] = {}

    def apply(self, snapshot: GossipSnapshot) -> None:
        self._log(snapshot)
        hosts = {
            node_id: split_address(entry.member.address)[0]
            for node_id, entry in snapshot.members.items()
            if entry.member.address
        }
        self._routes.merger.apply_gossip(snapshot.endpoints, hosts, self._down)
        self._routes.nodes = frozenset(self._tunnel_addresses(snapshot).values())
        self._routes.refresh()
        self._overlays.apply_gossip(snapshot)

    def _log(self, snapshot: GossipSnapshot) -> None:
        """Log the nodes that were removed from routing or have returned to it."""
        before, self._down = self._down, _down_nodes(snapshot)
        for node_id in sorted(self._down - before):
            log.info(
                "gossip_member_down", node=node_id, ago_s=round(snapshot.members[node_id].age_s, 3)
            )
        for node_id in sorted(before - self._down):
            log.info("gossip_member_up", node=node_id)

    def _tunnel_addresses(self, snapshot: GossipSnapshot) -> Mapping[str, str]:
        """Return the routing mesh tunnel address of each node, by node id.

        Nodes whose daemon is down are included: their kernels still forward client traffic, which
        needs a return path.
        """
        down = {
            node for node, entry in snapshot.members.items() if entry.state == GOSSIP_STATE_DEAD
        }
        self._addresses = {
            node: address for node, address in self._addresses.items() if node in down
        } | {
            node: entry.vxlan_address
            for node in snapshot.members
            if (entry := snapshot.endpoints.get((MESH, node))) is not None and entry.vxlan_address
        }
        return self._addresses


def _down_nodes(snapshot: GossipSnapshot) -> set[str]:
    return {node_id for node_id, entry in snapshot.members.items() if entry.state in DOWN_STATES}
