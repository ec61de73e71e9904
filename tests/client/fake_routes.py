# ruff: noqa: N802  gRPC names its methods
"""Fake RPCs for routes: there is one route, to a service with one task."""

from __future__ import annotations

from typing import Any

from swarmpy.core.routes.explain import explain_url
from swarmpy.core.routes.table import ingress_table
from swarmpy.errors import NotFound
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.dispatcher_pb2 import Backend, Frontend, ServiceEndpoints
from swarmpy.pb.http_pb2 import HttpMatch, IngressReport, RouteBackend, RouteSpec, UpstreamReport
from swarmpy.pb.objects_pb2 import Route, Task
from swarmpy.pb.types_pb2 import PortConfig
from tests.client.fake_swarm import FakeSwarm

SHOP = Route(
    id="r1",
    spec=RouteSpec(
        name="shop_web",
        matches=[HttpMatch(hosts=["shop.example"], path="/cart")],
        backends=[RouteBackend(service="shop_web", port=80)],
    ),
)
TASK = Task(id="t1", service_name="shop_web", slot=1)
ENDPOINTS = ServiceEndpoints(
    id="s1",
    name="shop_web",
    frontends=[
        Frontend(port=PortConfig(target=80), backends=[Backend(task_id="t1", host="h", port=9)])
    ],
)


class FakeRoutes(FakeSwarm):
    requests = 0

    async def ListRoutes(self, request: Any, context: Any) -> api.ListRoutesResponse:
        self.called("ListRoutes")
        return api.ListRoutesResponse(routes=[self._route()])

    async def GetRoute(self, request: Any, context: Any) -> api.RouteSummary:
        self.called("GetRoute")
        if request.route != SHOP.spec.name:
            raise NotFound.named("route", request.route)
        return self._route()

    async def GetIngress(self, request: Any, context: Any) -> api.GetIngressResponse:
        """Report ten more requests on each call."""
        self.called("GetIngress")
        self.requests += 10
        report = IngressReport(upstreams=[self._upstream()])
        nodes = [api.NodeIngress(node_id=node_id, report=report) for node_id in ("a", "b")]
        return api.GetIngressResponse(nodes=nodes, tasks=[TASK])

    async def ExplainUrl(self, request: Any, context: Any) -> api.UrlExplanation:
        self.called("ExplainUrl")
        explanation = explain_url(request, ingress_table([SHOP], [ENDPOINTS]))
        explanation.upstreams.append(self._upstream())
        explanation.tasks.append(TASK)
        return explanation

    def _upstream(self) -> UpstreamReport:
        return UpstreamReport(
            upstream_id="t1:9", requests=self.requests, latency_s=0.002, score=0.5
        )

    def _route(self) -> api.RouteSummary:
        return api.RouteSummary(route=SHOP, tasks_ready=1, troubles=["no backends"])
