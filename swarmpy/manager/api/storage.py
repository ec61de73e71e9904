"""Handlers for the disk usage and the pools of nodes, and for pruning them."""

from collections.abc import Callable, Sequence

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.node import is_ready
from swarmpy.core.storage.standby.leftovers import classify_pool, find_orphan
from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.manager.api.lookup import find_node
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.leader import LeaderState
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.storage_pb2 import (
    GetDiskUsageRequest,
    GetDiskUsageResponse,
    ListPoolsRequest,
    ListPoolsResponse,
    PruneNodesRequest,
    PruneNodesResponse,
    RemovePoolRequest,
    StorageRequest,
    StoredPool,
)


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

    async def list_pools(self, request: ListPoolsRequest) -> ListPoolsResponse:
        nodes, response = await self._nodes(request.nodes), ListPoolsResponse()
        reports = await self._leader_state().storage.pools(nodes, StorageRequest(list_pools=True))
        view = await self._ctx.read()
        for node in nodes:
            name, report = node_display_name(node), reports[node.id]
            response.errors.extend(f"{name}: {error}" for error in report.errors)
            for pool in report.pools:
                owner = view.nodes.find(pool.owner_node_id)
                if owner is None or owner.id == node.id or not is_ready(owner):  # else it lists it
                    pool.node_id, pool.hostname = node.id, name
                    classify_pool(pool, view.volumes, view.nodes.by_id())
                    response.pools.append(pool)
        return response

    async def remove_pool(self, request: RemovePoolRequest) -> StoredPool:
        """Raises as `find_orphan`, and WrongState if the node does not respond or refuses."""
        [node] = await self._nodes([request.node])
        listed = await self.list_pools(ListPoolsRequest(nodes=[node.id]))
        if not (errors := listed.errors[:]):
            pool = find_orphan(listed.pools, request.name)
            removal = StorageRequest(remove_pool=pool)
            errors += (await self._leader_state().storage.pools([node], removal))[node.id].errors
            if not errors:
                return pool
        raise WrongState(
            f"cannot remove pool {request.name!r}: {errors[0]}",
            remedy="check that node and its pools: swarmpy node ls, swarmpy volume pools",
        )

    async def _nodes(self, references: Sequence[str]) -> list[Node]:
        """Return the named nodes, or else all, sorted by name. Raises NotFound."""
        view = await self._ctx.read()
        nodes = [find_node(view, name) for name in references] if references else view.nodes
        unique = {node.id: node for node in nodes}
        return sorted(unique.values(), key=lambda node: (node_display_name(node), node.id))
