"""Handlers that list, update and remove nodes, check connectivity and rebalance tasks."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from swarmpy.core.model.actions import Evict
from swarmpy.core.model.volumes import what_stays
from swarmpy.core.network.policy import limited
from swarmpy.core.network.ports import targets_of
from swarmpy.core.orchestrator.rebalance import REASON, first, plan
from swarmpy.core.scheduler.taint import tainted
from swarmpy.core.validation.stack import validate_node_update
from swarmpy.errors import WrongState
from swarmpy.manager.api.lookup import find_node
from swarmpy.manager.context import Seat
from swarmpy.manager.controllers.apply_actions import perform
from swarmpy.manager.controllers.quorum import require_survival
from swarmpy.manager.events import name_of, tell_of_node
from swarmpy.manager.leader import Lead
from swarmpy.manager.queries.selectors import around
from swarmpy.manager.removal import remember_removed
from swarmpy.pb.control_pb2 import (
    ExplainNetworkRequest,
    ExplainNetworkResponse,
    GetNodeRequest,
    ListNodesRequest,
    ListNodesResponse,
    NodeGossip,
    RebalanceRequest,
    RebalanceResponse,
    RemoveNodeRequest,
    RemoveNodeResponse,
    TaskMove,
    UpdateNodeRequest,
)
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_DRAIN,
    NODE_ROLE_MANAGER,
    NODE_ROLE_WORKER,
    NODE_STATE_DOWN,
    MaintenanceWindow,
)
from swarmpy.store.transaction import Editor
from swarmpy.store.view import View

MOVES = 100
"""Default limit on the number of tasks that one request moves."""


class Rebalance:
    def __init__(self, seat: Seat) -> None:
        self._seat = seat

    async def rebalance(self, request: RebalanceRequest) -> RebalanceResponse:
        """Evict tasks to even out their spread, or on a dry run only list them.

        The controllers replace the evicted tasks within their disruption budgets.
        """
        await self._seat.read()

        def decide(tx: Editor) -> RebalanceResponse:
            view, now_ms = tx.view, self._seat.now_ms
            moves = first(plan(view.nodes, view.tasks, around(view), now_ms), request.most or MOVES)
            if not request.dry_run:
                evictions = [Evict(move.task.id, REASON) for move in moves]
                perform(tx, evictions, self._seat.ids, now_ms)
            return RebalanceResponse(
                moves=[TaskMove(task=move.task, to_node_id=move.to_node_id) for move in moves]
            )

        return await self._seat.write(decide)


class Nodes:
    def __init__(self, seat: Seat, lead: Callable[[], Lead]) -> None:
        self._seat = seat
        self._lead = lead

    async def list_nodes(self, _request: ListNodesRequest) -> ListNodesResponse:
        view = await self._seat.read()
        consensus = self._seat.consensus
        return ListNodesResponse(
            nodes=list(view.nodes),
            leader_id=consensus.leadership.leader_id or "",
            manager_ids_reachable=sorted(consensus.reachable() | {self._seat.node_id}),
            gossip=self._gossip(view),
        )

    def _gossip(self, view: View) -> Iterator[NodeGossip]:
        """Yield the gossip state of each node, as this manager sees it."""
        hashes = self._lead().liveness.table_hashes
        for node_id, one in self._seat.neighbours.picture.members.items():
            if node_id in view.nodes:
                yield NodeGossip(
                    node_id=node_id,
                    state=one.state,
                    age_s=one.age_s,
                    certain=one.certain,
                    table_hash=hashes.get(node_id, 0),
                )

    async def explain_network(self, _request: ExplainNetworkRequest) -> ExplainNetworkResponse:
        """Have every node that is not down probe the other nodes and its own data plane."""
        view = await self._seat.read()
        up = [node for node in view.nodes if node.status.state != NODE_STATE_DOWN]
        return await self._lead().probes.run(
            {node.id: list(targets_of(node, view.nodes)) for node in up},
            list(limited(view.network_policies, view.services)),
        )

    async def get_node(self, request: GetNodeRequest) -> Node:
        return find_node(await self._seat.read(), request.node)

    async def update_node(self, request: UpdateNodeRequest) -> Node:
        """Apply the fields that the request sets. After a role change, the node's certificate is
        renewed shortly afterwards.
        """
        validate_node_update(request)

        def decide(tx: Editor) -> str:
            found = find_node(tx.view, request.node)
            if request.role == NODE_ROLE_WORKER:
                require_survival(self._seat, tx.view, found)
            with tx.nodes.edit(found.id) as node:
                if request.availability:
                    node.spec.availability = request.availability
                    if request.availability == AVAILABILITY_DRAIN:
                        volumes = tx.view.volumes.by("node_id", node.id)
                        told = what_stays(node, volumes, tx.view.tasks.by("node_id", node.id))
                        perform(tx, told, self._seat.ids, self._seat.now_ms)
                if request.role:
                    node.spec.role = request.role
                node.spec.labels.update(request.labels_add)
                for name in request.labels_remove:
                    node.spec.labels.pop(name, None)
                taints = tainted(node.spec.taints, request, self._seat.now_ms)
                del node.spec.taints[:]
                node.spec.taints.extend(taints)
                if request.HasField("maintenance"):
                    node.spec.maintenance.CopyFrom(request.maintenance)
                if node.spec.maintenance == MaintenanceWindow():
                    node.spec.ClearField("maintenance")
            return found.id

        node_id = await self._seat.write(decide)
        return self._seat.store.view.nodes.get(node_id)

    async def remove_node(self, request: RemoveNodeRequest) -> RemoveNodeResponse:
        """Delete a node. From then on its certificate is rejected and its gossip is ignored."""

        def decide(tx: Editor) -> None:
            node = find_node(tx.view, request.node)
            self._refuse_removal(node, force=request.force)
            tell_of_node(self._seat, tx, node, "NodeRemoved", f"{name_of(node)} was removed")
            tx.nodes.delete(node.id)
            with tx.clusters.edit(tx.view.cluster.id) as cluster:
                remember_removed(cluster, node.id)

        await self._seat.write(decide)
        return RemoveNodeResponse()

    def _refuse_removal(self, node: Node, *, force: bool) -> None:
        name = name_of(node)
        is_member = node.HasField("manager") or node.id in self._seat.consensus.members()
        if is_member or node.spec.role == NODE_ROLE_MANAGER:
            raise WrongState(
                f"{name} is a manager", remedy=f"demote it first: swarmpy node demote {name}"
            )
        if node.status.state != NODE_STATE_DOWN and not force:
            raise WrongState(
                f"{name} is not down, and its tasks would keep running unmanaged",
                remedy=f"run swarmpy leave on it, or swarmpy node rm --force {name}",
            )
