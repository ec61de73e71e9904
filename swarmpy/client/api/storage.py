"""Client methods for the disk usage of nodes."""

from collections.abc import Iterable

from swarmpy.client.api.calls import Calls
from swarmpy.pb.storage_pb2 import (
    GetDiskUsageRequest,
    ListPoolsRequest,
    ListPoolsResponse,
    NodeDiskUsage,
    PrunedNode,
    PruneNodesRequest,
    RemovePoolRequest,
    StoredPool,
)


class StorageCalls(Calls):
    """`nodes` are ids, id prefixes or hostnames; the default is all nodes. A node that cannot be
    queried is returned with `errors`.
    """

    async def disk_usage(self, nodes: Iterable[str] = ()) -> list[NodeDiskUsage]:
        """Return the space that images, containers, logs and volumes use. Raises NotFound."""
        request = GetDiskUsageRequest(nodes=nodes)
        return list((await self.connection.read(lambda c: c.GetDiskUsage, request)).nodes)

    async def pools(self, nodes: Iterable[str] = ()) -> ListPoolsResponse:
        """Return the btrfs pools on the nodes' disks, with those that are orphaned."""
        return await self.connection.read(lambda c: c.ListPools, ListPoolsRequest(nodes=nodes))

    async def remove_pool(self, name: str, *, node: str) -> StoredPool:
        """Remove an orphaned pool with all its data. Raises NotFound, InUse and WrongState."""
        request = RemovePoolRequest(node=node, name=name)
        return await self.connection.write(lambda c: c.RemovePool, request)

    async def prune(
        self, nodes: Iterable[str] = (), *, dry_run: bool = False, keep_containers: bool = False
    ) -> list[PrunedNode]:
        """Remove the containers of terminated tasks, and the unused images that SwarmPy pulled.

        Images that a service, cron job or revision needs are kept, and so are all volumes.
        Raises NotFound.
        """
        request = PruneNodesRequest(nodes=nodes, dry_run=dry_run, keep_containers=keep_containers)
        totals: dict[str, PrunedNode] = {}
        while True:
            pruned = (await self.connection.write(lambda c: c.PruneNodes, request)).nodes
            for node in pruned:
                total = totals.setdefault(node.node_id, PrunedNode())
                reclaimed_bytes = total.reclaimed_bytes + node.reclaimed_bytes
                total.ClearField("errors")  # the node has retried those removals
                total.MergeFrom(node)
                total.reclaimed_bytes, total.incomplete = reclaimed_bytes, node.incomplete
            request.nodes[:] = [
                node.node_id
                for node in pruned
                if node.incomplete and (node.images or node.task_ids)
            ]
            if not request.nodes:
                return list(totals.values())
