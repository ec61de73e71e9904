# ruff: noqa: N802  gRPC names its methods
"""Fake RPCs for swarm settings, the unlock key and backups."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

from swarmpy.core.cluster.settings import merge_settings
from swarmpy.errors import WrongState
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.dashboard_pb2 import DashboardLink, RevokeDashboardTicketResponse
from swarmpy.pb.keys_pb2 import BackupContent
from swarmpy.pb.metric_history_pb2 import MetricHistory
from swarmpy.pb.monitoring_pb2 import Health
from swarmpy.pb.objects_pb2 import Cluster
from swarmpy.pb.sso_pb2 import RemoveSsoResponse, SsoStatus
from swarmpy.pb.transaction_pb2 import Changes, StoreSnapshot
from tests.client.fake_swarm import FakeSwarm


class FakeCluster(FakeSwarm):
    def __init__(self) -> None:
        super().__init__()
        self.cluster = Cluster(id="c00000000000001", version=1)
        self.key = ""

    async def GetCluster(self, request: Any, context: Any) -> Cluster:
        self.called("GetCluster")
        return self.cluster

    async def UpdateCluster(self, request: Any, context: Any) -> Cluster:
        self.called("UpdateCluster")
        if request.HasField("autolock"):
            self.cluster.spec.autolock = request.autolock
            self.key = request.unlock_key if request.autolock else ""
        if request.HasField("acme_external_account"):
            self.cluster.acme_external_account.CopyFrom(request.acme_external_account)
        merge_settings(self.cluster.spec, request.settings)
        return self.cluster

    async def GetUnlockKey(self, request: Any, context: Any) -> api.UnlockKey:
        self.called("GetUnlockKey")
        return api.UnlockKey(key=self.key)

    async def RotateUnlockKey(self, request: Any, context: Any) -> api.UnlockKey:
        self.called("RotateUnlockKey")
        if not self.cluster.spec.autolock:
            raise WrongState("autolock is off")
        self.key = request.key or "SWMKEY-1-ours"
        return api.UnlockKey(key=self.key)

    async def GetHealth(self, request: Any, context: Any) -> Health:
        self.called("GetHealth")
        return Health(totals={"nodes": 1})

    async def GetMetricHistory(self, request: Any, context: Any) -> MetricHistory:
        self.called("GetMetricHistory")
        return MetricHistory(series=[{"service_id": request.service}])

    async def CreateDashboardLink(self, request: Any, context: Any) -> DashboardLink:
        self.called("CreateDashboardLink")
        return DashboardLink(user=request.token)

    async def RevokeDashboardTicket(self, request: Any, context: Any) -> Any:
        self.called("RevokeDashboardTicket")
        return RevokeDashboardTicketResponse()

    async def SetSso(self, request: Any, context: Any) -> SsoStatus:
        self.called("SetSso")
        self.cluster.sso.CopyFrom(request.settings)
        return SsoStatus(settings=self.cluster.sso)

    async def GetSso(self, request: Any, context: Any) -> SsoStatus:
        self.called("GetSso")
        return SsoStatus(settings=self.cluster.sso if self.cluster.HasField("sso") else None)

    async def RemoveSso(self, request: Any, context: Any) -> RemoveSsoResponse:
        self.called("RemoveSso")
        self.cluster.ClearField("sso")
        return RemoveSsoResponse()

    async def RotateCa(self, request: Any, context: Any) -> Cluster:
        self.called("RotateCa")
        return Cluster(id=self.cluster.id, ca_rotation={"paused": request.pause})

    async def GetBackup(self, request: Any, context: Any) -> AsyncIterator[api.BackupChunk]:
        self.called("GetBackup")
        rows = StoreSnapshot(index=7, rows=Changes(cluster=[self.cluster]))
        whole = BackupContent(index=7, term=2, state=rows.SerializeToString()).SerializeToString()
        yield api.BackupChunk(data=whole[:5])
        yield api.BackupChunk(data=whole[5:])
