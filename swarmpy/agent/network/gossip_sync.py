"""Announces local task endpoints through gossip, and applies those of other nodes."""

from __future__ import annotations

from collections.abc import Collection, Mapping

import structlog

from swarmpy.agent.network.dns import Names
from swarmpy.agent.network.overlays import Overlays
from swarmpy.agent.network.routes import Routes
from swarmpy.agent.tasks.worker import Worker
from swarmpy.core.cluster.keyring import preshared_keys
from swarmpy.core.network.gossip_endpoints import MESH, endpoint_of
from swarmpy.interfaces import GossipPicture, Neighbours
from swarmpy.pb.gossip_pb2 import (
    GOSSIP_STATE_DEAD,
    GOSSIP_STATE_LEFT,
    GossipEndpoint,
)
from swarmpy.pb.objects_pb2 import Task
from swarmpy.rpc.address import split_address
from swarmpy.task_group import TaskGroup

log = structlog.get_logger()

AWAY = frozenset({GOSSIP_STATE_DEAD, GOSSIP_STATE_LEFT})


class Neighbourhood:
    """Connects gossip to the node's routes and overlay networks. Works without managers."""

    def __init__(
        self,
        neighbours: Neighbours,
        worker: Worker,
        routes: Routes,
        overlays: Overlays,
        names: Names | None = None,
        itself: Collection[GossipEndpoint] = (),
    ) -> None:
        """`node_endpoints` describe the node itself, and are announced whatever tasks it runs."""
        self._neighbours = neighbours
        self._worker = worker
        self._hearing = Hearing(routes, overlays)
        self._overlays = overlays
        self._names = names
        self._itself = itself
        self._task_ports = routes.task_ports
        if self._task_ports is not None:
            self._task_ports.on_ready = lambda: self._announce(worker.tasks())

    async def run(self) -> None:
        """Send and receive updates until cancelled."""
        async with TaskGroup() as group:
            group.create_task(self._tell())
            group.create_task(self._hear())

    async def _tell(self) -> None:
        while True:
            tasks = await self._worker.tasks_changed()
            if self._names is not None:
                self._names.take(tasks)
            if self._task_ports is not None:
                self._task_ports.take(tasks)
            self._announce(tasks)

    def _announce(self, tasks: Collection[Task]) -> None:
        told = [endpoint for task in tasks if (endpoint := endpoint_of(task)) is not None]
        if self._task_ports is not None:
            told += self._task_ports.endpoints(tasks)
        self._neighbours.put_all([*self._itself, *told, *self._overlays.told(tasks)])

    async def _hear(self) -> None:
        async for picture in self._neighbours.watch():
            members = (one.member for one in picture.members.values())
            preshared = preshared_keys(self._neighbours.keys, members)
            self._overlays.share(preshared)
            if self._task_ports is not None:
                self._task_ports.hear(picture, preshared)
            self._hearing.hear(picture)
            self._worker.take_live_nodes(picture.members.keys() - _away(picture))


class Hearing:
    """Applies gossip snapshots to the routes and overlay networks."""

    def __init__(self, routes: Routes, overlays: Overlays) -> None:
        self._routes = routes
        self._overlays = overlays
        self._away: set[str] = set()
        self._ends: Mapping[str, str] = {}

    def hear(self, picture: GossipPicture) -> None:
        self._log(picture)
        hosts = {
            node_id: split_address(one.member.address)[0]
            for node_id, one in picture.members.items()
            if one.member.address
        }
        self._routes.corrections.hear(picture.endpoints, hosts, self._away)
        self._routes.nodes = frozenset(self._reached(picture).values())
        self._routes.refresh()
        self._overlays.hear(picture)

    def _log(self, picture: GossipPicture) -> None:
        """Log the nodes that were removed from routing or have returned to it."""
        before, self._away = self._away, _away(picture)
        for node_id in sorted(self._away - before):
            log.info(
                "gossip_member_down", node=node_id, ago_s=round(picture.members[node_id].age_s, 3)
            )
        for node_id in sorted(before - self._away):
            log.info("gossip_member_up", node=node_id)

    def _reached(self, picture: GossipPicture) -> Mapping[str, str]:
        """Return the routing mesh tunnel address of each node, by node id.

        Nodes whose daemon is down are included: their kernels still forward client traffic, which
        needs a return path.
        """
        down = {node for node, one in picture.members.items() if one.state == GOSSIP_STATE_DEAD}
        self._ends = {node: end for node, end in self._ends.items() if node in down} | {
            node: one.vxlan_address
            for node in picture.members
            if (one := picture.endpoints.get((MESH, node))) is not None and one.vxlan_address
        }
        return self._ends


def _away(picture: GossipPicture) -> set[str]:
    return {node_id for node_id, one in picture.members.items() if one.state in AWAY}
