# ruff: noqa: N802  gRPC names its methods
"""Fake RPCs for load balancers."""

from __future__ import annotations

from typing import Any

from swarmpy.pb import control_pb2 as api
from swarmpy.pb.objects_pb2 import LoadBalancer
from tests.client.fake_swarm import FakeSwarm


class FakeLoadBalancers(FakeSwarm):
    async def CreateLoadBalancer(self, request: Any, context: Any) -> LoadBalancer:
        self.called("CreateLoadBalancer")
        row = LoadBalancer(spec=request.spec, ports=request.spec.ports, allocated=True)
        return self.put("load_balancers", row)  # type: ignore[no-any-return]

    async def UpdateLoadBalancer(self, request: Any, context: Any) -> LoadBalancer:
        self.called("UpdateLoadBalancer")
        row = self.find("load_balancers", request.spec.name)
        row.spec.CopyFrom(request.spec)
        return row  # type: ignore[no-any-return]

    async def ListLoadBalancers(self, request: Any, context: Any) -> api.ListLoadBalancersResponse:
        self.called("ListLoadBalancers")
        rows = [_summary(row) for row in self.rows["load_balancers"].values()]
        return api.ListLoadBalancersResponse(load_balancers=rows)

    async def GetLoadBalancer(self, request: Any, context: Any) -> api.LoadBalancerSummary:
        self.called("GetLoadBalancer")
        return _summary(self.find("load_balancers", request.load_balancer))

    async def RemoveLoadBalancer(
        self, request: Any, context: Any
    ) -> api.RemoveLoadBalancerResponse:
        self.called("RemoveLoadBalancer")
        self.drop("load_balancers", self.find("load_balancers", request.load_balancer).id)
        return api.RemoveLoadBalancerResponse()


def _summary(row: LoadBalancer) -> api.LoadBalancerSummary:
    """A load balancer with any selector has two ready tasks."""
    return api.LoadBalancerSummary(
        load_balancer=row,
        tasks_ready=2 if row.spec.selector else 0,
        trouble="" if row.spec.selector else "no tasks are selected",
    )
