"""Handlers for the disk usage of nodes and for pruning them."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from swarmpy.core.model.events import node_display_name
from swarmpy.errors import SwarmPyError
from swarmpy.manager.api.lookup import find_node
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.leader import LeaderState
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.storage_pb2 import (
    GetDiskUsageRequest,
    GetDiskUsageResponse,
    PruneNodesRequest,
    PruneNodesResponse,
)
from swarmpy.task_group import TaskGroup


class Storage:
    """A node that cannot be queried is listed with an error, and does not fail the call."""

    def __init__(self, ctx: ManagerContext, leader_state: Callable[[], LeaderState]) -> None:
        self._ctx = ctx
        self._leader_state = leader_state

    async def get_disk_usage(self, request: GetDiskUsageRequest) -> GetDiskUsageResponse:
        nodes = await self._nodes(request.nodes)
        state = self._leader_state()
        async with TaskGroup() as group:
            sweeping = group.create_task(state.images.prune(nodes, dry_run=True))
            usages = await state.storage.disk_usage(nodes)
        for usage in usages:
            report = sweeping.result().get(usage.node_id)
            if isinstance(report, SwarmPyError):
                usage.errors.append(report.message)
            elif report is not None and usage.HasField("images"):
                usage.images.size_bytes += report.stored_bytes
                usage.images.reclaimable_bytes += report.reclaimed_bytes
        return GetDiskUsageResponse(nodes=usages)

    async def prune_nodes(self, request: PruneNodesRequest) -> PruneNodesResponse:
        nodes = await self._nodes(request.nodes)
        pruned = await self._leader_state().storage.prune(
            nodes, dry_run=request.dry_run, keep_containers=request.keep_containers
        )
        reports = await self._leader_state().images.prune(nodes, dry_run=request.dry_run)
        for node in pruned:
            report = reports.get(node.node_id)
            if isinstance(report, SwarmPyError):
                node.errors.append(report.message)
            elif report is not None:
                node.images.extend(report.removed)
                node.reclaimed_bytes += report.reclaimed_bytes
        return PruneNodesResponse(nodes=pruned)

    async def _nodes(self, references: Sequence[str]) -> list[Node]:
        """Return the named nodes, or else all, sorted by name. Raises NotFound."""
        view = await self._ctx.read()
        nodes = [find_node(view, name) for name in references] if references else view.nodes
        unique = {node.id: node for node in nodes}
        return sorted(unique.values(), key=lambda node: (node_display_name(node), node.id))
