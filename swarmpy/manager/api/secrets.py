"""Secrets: what goes in never comes out of this API, only to the nodes that need it."""

from __future__ import annotations

from swarmpy.core.model.file_versions import sizes
from swarmpy.core.validation.stack import validate_config, validate_configs
from swarmpy.manager.api.files import VersionedFiles
from swarmpy.manager.context import Seat
from swarmpy.pb.control_pb2 import (
    BatchCreateResponse,
    BatchCreateSecretsRequest,
    CreateSecretRequest,
    GetSecretRequest,
    ListSecretsRequest,
    ListSecretsResponse,
    RemoveSecretRequest,
    RemoveSecretResponse,
    UpdateSecretRequest,
)
from swarmpy.pb.objects_pb2 import Secret


class Secrets:
    def __init__(self, seat: Seat) -> None:
        self._files: VersionedFiles[Secret] = VersionedFiles(
            seat,
            Secret,
            lambda view: view.secrets,
            lambda tx: tx.secrets,
        )

    async def create_secret(self, request: CreateSecretRequest) -> Secret:
        validate_config(request.spec)
        return without_data(await self._files.create(request.spec))

    async def batch_create_secrets(self, request: BatchCreateSecretsRequest) -> BatchCreateResponse:
        specs = request.specs[:]
        validate_configs(specs)
        return BatchCreateResponse(ids=await self._files.create_all(specs))

    async def update_secret(self, request: UpdateSecretRequest) -> Secret:
        validate_config(request.spec)
        return without_data(await self._files.update(request.spec))

    async def get_secret(self, request: GetSecretRequest) -> Secret:
        return without_data(await self._files.newest(request.secret))

    async def list_secrets(self, _request: ListSecretsRequest) -> ListSecretsResponse:
        return ListSecretsResponse(secrets=map(without_data, await self._files.every()))

    async def remove_secret(self, request: RemoveSecretRequest) -> RemoveSecretResponse:
        await self._files.remove(request.secret)
        return RemoveSecretResponse()


def without_data(secret: Secret) -> Secret:
    """Return what may be shown of a secret: how long it is, and not what."""
    shown = Secret()
    shown.CopyFrom(secret)
    shown.sizes.update(sizes(secret.spec))
    shown.spec.ClearField("data")
    shown.spec.ClearField("entries")
    return shown
