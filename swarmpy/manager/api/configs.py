"""Configs: files that tasks are shown. What is in one never changes: it gets versions."""

from __future__ import annotations

from swarmpy.core.validation.stack import validate_config, validate_configs
from swarmpy.manager.api.files import VersionedFiles
from swarmpy.manager.context import Seat
from swarmpy.pb.control_pb2 import (
    BatchCreateConfigsRequest,
    BatchCreateResponse,
    CreateConfigRequest,
    GetConfigRequest,
    ListConfigsRequest,
    ListConfigsResponse,
    RemoveConfigRequest,
    RemoveConfigResponse,
    UpdateConfigRequest,
)
from swarmpy.pb.objects_pb2 import Config


class Configs:
    def __init__(self, seat: Seat) -> None:
        self._files: VersionedFiles[Config] = VersionedFiles(
            seat,
            Config,
            lambda view: view.configs,
            lambda tx: tx.configs,
        )

    async def create_config(self, request: CreateConfigRequest) -> Config:
        validate_config(request.spec)
        return await self._files.create(request.spec)

    async def batch_create_configs(self, request: BatchCreateConfigsRequest) -> BatchCreateResponse:
        specs = request.specs[:]
        validate_configs(specs)
        return BatchCreateResponse(ids=await self._files.create_all(specs))

    async def update_config(self, request: UpdateConfigRequest) -> Config:
        validate_config(request.spec)
        return await self._files.update(request.spec)

    async def get_config(self, request: GetConfigRequest) -> Config:
        return await self._files.newest(request.config)

    async def list_configs(self, _request: ListConfigsRequest) -> ListConfigsResponse:
        return ListConfigsResponse(configs=await self._files.every())

    async def remove_config(self, request: RemoveConfigRequest) -> RemoveConfigResponse:
        await self._files.remove(request.config)
        return RemoveConfigResponse()
