# ruff: noqa: N802  gRPC names its methods
"""Fake RPCs for disk usage and pruning."""

from __future__ import annotations

from swarmpy.pb import storage_pb2 as api
from tests.client.fake_swarm import FakeSwarm


class FakeStorage(FakeSwarm):
    """Node n1 needs two calls to be pruned, and n2 is down."""

    async def GetDiskUsage(self, request, context):
        self.called("GetDiskUsage")
        response = api.GetDiskUsageResponse()
        images = api.UsageTotal(count=3, size_bytes=1_500_000, reclaimable_bytes=999_900)
        first = response.nodes.add(node_id="n1", hostname="one", images=images)
        first.file_systems.add(path="/data", total_bytes=10**11, free_bytes=25 * 10**9)
        if not request.nodes:
            response.nodes.add(node_id="n2", hostname="two", errors=["the node is down"])
        return response

    async def PruneNodes(self, request, context):
        self.called("PruneNodes")
        is_first = not request.nodes
        pruned = api.PrunedNode(
            node_id="n1",
            hostname="one",
            images=["app:1" if is_first else "app:2"],
            reclaimed_bytes=1000,
            incomplete=is_first,
        )
        return api.PruneNodesResponse(nodes=[pruned])
