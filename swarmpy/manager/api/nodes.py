"""Handlers that list, update and remove nodes, check connectivity and rebalance tasks."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress

from swarmpy.core.model.actions import EndReboot, Evict
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.volumes import local_data_warnings
from swarmpy.core.network.policy import restricted_services
from swarmpy.core.network.ports import probe_targets
from swarmpy.core.orchestrator.rebalance import (
    REBALANCE_REASON,
    Move,
    first_moves,
    plan_data_moves,
    plan_rebalance,
)
from swarmpy.core.scheduler.taint import updated_taints
from swarmpy.core.storage.volumes.failover import check_not_last_copy
from swarmpy.core.storage.volumes.move import begin
from swarmpy.core.validation.stack import validate_node_update
from swarmpy.errors import WrongState
from swarmpy.manager.api.lookup import find_node, reject_stale
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.controllers.quorum import require_quorum_without
from swarmpy.manager.dispatcher.attachments import remove_attachments
from swarmpy.manager.events import record_node_event
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.queries.selectors import scheduling_context
from swarmpy.manager.removal import record_node_removal, remember_node
from swarmpy.manager.storage.quorum_warnings import warn_of_node_update
from swarmpy.manager.storage.volumes.controllers import cluster_state
from swarmpy.manager.storage.volumes.inventory import awaiting, declare_lost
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
from swarmpy.pb.reboot_pb2 import AdvanceRebootRequest, AdvanceRebootResponse
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_DRAIN,
    NODE_ROLE_MANAGER,
    NODE_ROLE_WORKER,
    NODE_STATE_DOWN,
    MaintenanceWindow,
    NodeRole,
)
from swarmpy.pb.what_if_pb2 import NodeLoss, NodeWhatIfRequest
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

DEFAULT_MAX_MOVES = 100
"""Default limit on the number of tasks that one request moves."""
DEMOTION_WAIT_S = 10.0
"""How long a removal waits for a demoted manager to leave the quorum."""


class Rebalance:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def rebalance(self, request: RebalanceRequest) -> RebalanceResponse:
        """Evict tasks to even out their spread, or on a dry run only list them.

        The controllers replace the evicted tasks within their disruption budgets.
        """
        await self._ctx.read()

        def decide(tx: Transaction) -> RebalanceResponse:
            view, now_ms = tx.view, self._ctx.now_ms
            moves = first_moves(
                plan_rebalance(view.nodes, view.tasks, scheduling_context(view), now_ms),
                request.most or DEFAULT_MAX_MOVES,
            )
            if not request.dry_run:
                evictions = [Evict(move.task.id, REBALANCE_REASON) for move in moves]
                apply_actions(tx, evictions, self._ctx.ids, now_ms)
            state, ids = cluster_state(view, now_ms), self._ctx.ids
            for plan, tasks in plan_data_moves(state):
                if len(moves) + len(tasks) <= (request.most or DEFAULT_MAX_MOVES):
                    moves += (Move(task, plan.target_id) for task in tasks)
                    if not request.dry_run:
                        apply_actions(tx, begin(plan, ids.new_id(), state)[1], ids, now_ms)
            return RebalanceResponse(
                moves=[TaskMove(task=move.task, to_node_id=move.to_node_id) for move in moves]
            )

        return await self._ctx.write(decide)


class Nodes:
    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def list_nodes(self, _request: ListNodesRequest) -> ListNodesResponse:
        view = await self._ctx.read()
        consensus = self._ctx.consensus
        return ListNodesResponse(
            nodes=list(view.nodes),
            leader_id=consensus.leadership.leader_id or "",
            manager_ids_reachable=sorted(consensus.reachable() | {self._ctx.node_id}),
            gossip=self._gossip(view),
        )

    def _gossip(self, view: View) -> Iterator[NodeGossip]:
        """Yield the gossip state of each node, as this manager sees it."""
        hashes = self._leader_state().liveness.table_hashes
        for node_id, member in self._ctx.neighbours.picture.members.items():
            if node_id in view.nodes:
                yield NodeGossip(
                    node_id=node_id,
                    state=member.state,
                    age_s=member.age_s,
                    certain=member.certain,
                    table_hash=hashes.get(node_id, 0),
                )

    async def explain_network(self, _request: ExplainNetworkRequest) -> ExplainNetworkResponse:
        """Have every node that is not down probe the other nodes and its own data plane."""
        view = await self._ctx.read()
        up = [node for node in view.nodes if node.status.state != NODE_STATE_DOWN]
        return await self._leader_state().connectivity.run(
            {node.id: list(probe_targets(node, view.nodes)) for node in up},
            list(restricted_services(view.network_policies, view.services)),
        )

    async def get_node(self, request: GetNodeRequest) -> Node:
        return find_node(await self._ctx.read(), request.node)

    async def node_what_if(self, request: NodeWhatIfRequest) -> NodeLoss:
        from swarmpy.manager.storage.what_if import predict_loss  # noqa: PLC0415  seldom used

        return await predict_loss(self._ctx, self._leader_state().storage, request)

    async def advance_reboot(self, request: AdvanceRebootRequest) -> AdvanceRebootResponse:
        from swarmpy.manager.reboots import advance  # noqa: PLC0415  seldom used

        await self._ctx.read()
        return await self._ctx.write(
            lambda tx: advance(self._ctx, self._leader_state(), request, tx)
        )

    async def update_node(self, request: UpdateNodeRequest) -> Node:
        """Apply the fields that the request sets. After a role change, the node's certificate is
        renewed shortly afterwards.
        """
        validate_node_update(request)

        def decide(tx: Transaction) -> str:
            found = find_node(tx.view, request.node)
            reject_stale(f"node {node_display_name(found)}", found.version, request.version)
            if request.role == NODE_ROLE_WORKER:
                require_quorum_without(self._ctx, tx.view, found)
            with tx.nodes.edit(found.id) as node:
                if request.availability:
                    node.spec.availability = request.availability
                    if request.availability == AVAILABILITY_DRAIN:
                        volumes = tx.view.volumes.by("node_id", node.id)
                        events = local_data_warnings(
                            node, volumes, tx.view.tasks.by("node_id", node.id), tx.view.services
                        )
                        apply_actions(tx, events, self._ctx.ids, self._ctx.now_ms)
                _set_role(node, request.role or node.spec.role, self._ctx.now_ms)
                node.spec.name = request.name if request.HasField("name") else node.spec.name
                if request.HasField("public_address"):
                    node.spec.public_address = request.public_address.lower()
                node.spec.labels.update(request.labels_add)
                for name in request.labels_remove:
                    node.spec.labels.pop(name, None)
                taints = updated_taints(node.spec.taints, request, self._ctx.now_ms)
                del node.spec.taints[:]
                node.spec.taints.extend(taints)
                if request.HasField("maintenance"):
                    node.spec.maintenance.CopyFrom(request.maintenance)
                if node.spec.maintenance == MaintenanceWindow():
                    node.spec.ClearField("maintenance")
            if request.HasField("maintenance") and not request.maintenance.ends_at_ms:
                apply_actions(tx, [EndReboot(found.id)], self._ctx.ids, self._ctx.now_ms)
            return found.id

        node_id = await self._ctx.write(decide)
        warn_of_node_update(self._ctx.store.view, node_id, request)
        return self._ctx.store.view.nodes.get(node_id)

    async def remove_node(self, request: RemoveNodeRequest) -> RemoveNodeResponse:
        """Delete a node. From then on its certificate is rejected and its gossip is ignored.

        For a former manager that volumes wait for after a restore, declare its data lost.
        """
        view = await self._ctx.read()
        if awaiting(view, request.node):
            await self._ctx.write(lambda tx: declare_lost(tx, request.node))
            return RemoveNodeResponse()
        node_id = find_node(view, request.node).id

        def is_settled(view: View) -> bool:
            row = view.nodes.find(node_id)
            return row is None or row.spec.role == NODE_ROLE_MANAGER or not row.HasField("manager")

        with suppress(TimeoutError):
            async with asyncio.timeout(DEMOTION_WAIT_S):
                await self._ctx.store.until(is_settled, ("nodes",))

        def decide(tx: Transaction) -> None:
            node = find_node(tx.view, request.node)
            self._check_removable(node, force=request.force)
            if not request.force:
                check_not_last_copy(node, tx.view.volumes, tx.view.nodes.by_id())
            record_node_event(
                self._ctx, tx, node, "NodeRemoved", f"{node_display_name(node)} was removed"
            )
            tx.nodes.delete(node.id)
            remove_attachments(tx, node.id)
            with tx.clusters.edit(tx.view.cluster.id) as cluster:
                record_node_removal(cluster, node.id)
                remember_node(cluster, node)

        await self._ctx.write(decide)
        return RemoveNodeResponse()

    def _check_removable(self, node: Node, *, force: bool) -> None:
        name = node_display_name(node)
        is_member = node.HasField("manager") or node.id in self._ctx.consensus.members()
        if is_member or node.spec.role == NODE_ROLE_MANAGER:
            raise WrongState(
                f"{name} is a manager", remedy=f"demote it first: swarmpy node demote {name}"
            )
        if node.status.state != NODE_STATE_DOWN and not force:
            raise WrongState(
                f"{name} is not down, and its tasks would keep running unmanaged",
                remedy="drain it and run swarmpy leave on it; or, leaving its containers and the "
                f"data of its volumes behind, as swarmpy node what-if {name} shows: "
                f"swarmpy node rm --force {name}",
            )


def _set_role(node: Node, role: NodeRole.ValueType, now_ms: int) -> None:
    if node.spec.role == NODE_ROLE_MANAGER and role == NODE_ROLE_WORKER:
        node.demoted_at_ms = now_ms
    node.spec.role = role
