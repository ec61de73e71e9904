"""Handlers for configs and secrets, the files that are mounted into tasks.

Their content is immutable: an update creates a new version. Secret data is never returned by these
handlers and is sent only to the nodes that need it.
"""

from collections.abc import Callable, Sequence
from functools import partial
from hmac import compare_digest
from typing import Any

from swarmpy.core.model.file_versions import family_of, new_version, next_number, sizes
from swarmpy.core.stack.files import check_empty_secret
from swarmpy.core.validation.stack import validate_config, validate_configs
from swarmpy.errors import InvalidInput
from swarmpy.manager.api.file_versions import (
    newest,
    next_version,
    reject_taken_names,
    resolve_versions,
    update_followers,
)
from swarmpy.manager.api.lookup import (
    assign_namespace,
    prune_stack,
    reject_if_file_used,
    reject_stale,
)
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import (
    BatchCreateConfigsRequest,
    BatchCreateResponse,
    BatchCreateSecretsRequest,
    CreateConfigRequest,
    CreateSecretRequest,
    GetConfigRequest,
    GetSecretRequest,
    ListConfigsRequest,
    ListConfigsResponse,
    ListSecretsRequest,
    ListSecretsResponse,
    RelabelFileRequest,
    RelabelFileResponse,
    RemoveConfigRequest,
    RemoveConfigResponse,
    RemoveSecretRequest,
    RemoveSecretResponse,
    UpdateConfigRequest,
    UpdateSecretRequest,
)
from swarmpy.pb.objects_pb2 import Config, Secret
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.table import Table
from swarmpy.store.transaction import TableWriter, Transaction
from swarmpy.store.view import View

type Spec = ConfigSpec | SecretSpec


class VersionedFiles[R: (Config, Secret)]:
    """The operations that configs and secrets share. Specs must already be validated."""

    def __init__(
        self,
        ctx: ManagerContext,
        row_type: type[R],
        table: Callable[[View], Table[R]],
        tx: Callable[[Transaction], TableWriter[R]],
    ) -> None:
        self._ctx = ctx
        self._row_type: type[R] = row_type
        self._table: Callable[[View], Table[R]] = table
        self._editor: Callable[[Transaction], TableWriter[R]] = tx

    async def create(self, spec: Spec, *, in_stack: bool) -> R:
        """Store the first version. Raises AlreadyExists."""
        [row_id] = await self.create_all([spec], in_stack=in_stack)
        return self._table(self._ctx.store.view).get(row_id)

    async def create_all(self, specs: Sequence[Any], *, in_stack: bool = False) -> list[str]:
        """Atomically store the first version of each spec and return the ids. Raises
        AlreadyExists.
        """
        ids = [self._ctx.ids.new_id() for _ in specs]

        def decide(tx: Transaction) -> None:
            table, editor = self._table(tx.view), self._editor(tx)
            reject_taken_names(table, [spec.name for spec in specs])
            rows = [self._row_type() for _ in ids]
            for row, row_id, spec in zip(rows, ids, specs, strict=True):
                row.id = row_id  # keyword arguments take twice as long
                row.spec.CopyFrom(spec)
            assign_namespace(tx.view, rows, always=in_stack)
            for row, spec in zip(rows, specs, strict=True):
                _check_if_secret(spec, None, refuse=False)
                if row.stack_id:  # in a stack, the first version has a number too
                    row.number = next_number(row.spec.name, None, partial(_is_taken, table))
                    row.spec.name += f".{row.number}"
                editor.create(row)

        await self._ctx.write(decide)
        return ids

    async def update(self, spec: Spec, *, refuse_emptied: bool = False) -> R:
        """Store a new version and update the workloads that follow the newest one.

        Raises: as `next_version`, `check_empty_secret` and `update_followers`.
        """
        row_id = self._ctx.ids.new_id()

        def decide(tx: Transaction) -> str:
            before, number = next_version(self._table(tx.view), spec)
            if not number:
                return before.id
            _check_if_secret(spec, before, refuse=refuse_emptied)
            row = new_version(self._row_type, row_id, spec, number, before.stack_id)
            row.standalone = before.standalone
            update_followers(self._ctx, tx, [self._editor(tx).create(row)])
            return row_id

        version_id = await self._ctx.write(decide)
        return self._table(self._ctx.store.view).get(version_id)

    async def newest(self, reference: str) -> R:
        """Return the newest version for a name or id. Raises NotFound, Ambiguous."""
        return newest(self._table(await self._ctx.read()), reference)

    async def list_all(self) -> list[R]:
        """Return every version of every object."""
        return list(self._table(await self._ctx.read()))

    async def relabel(self, reference: str, request: RelabelFileRequest) -> None:
        """Replace the labels of the newest version. Raises Conflict, InvalidInput."""

        def decide(tx: Transaction) -> None:
            table = self._table(tx.view)
            found = newest(table, reference)
            what = f"{table.kind} {family_of(found)!r}"
            reject_stale(what, found.version, request.version)
            expected = request.expected_data
            if expected and not compare_digest(expected, found.spec.data):
                raise InvalidInput(f"{what} has other content", remedy="change only its labels")
            with self._editor(tx).edit(found.id) as row:
                row.spec.labels.clear()
                row.spec.labels.update(request.labels)

        await self._ctx.write(decide)

    async def remove(self, reference: str, *, prune: bool = False) -> None:
        """Delete all versions of an object. Raises InUse while it is referenced."""

        def decide(tx: Transaction) -> None:
            table = self._table(tx.view)
            rows = resolve_versions(table, reference)
            reject_if_file_used(tx.view, table.kind, rows)
            for row in rows:
                self._editor(tx).delete(row.id)
            if prune:
                prune_stack(tx, rows[0].stack_id)

        await self._ctx.write(decide)


def _check_if_secret(spec: Spec, stored: Any, *, refuse: bool) -> None:
    if isinstance(spec, SecretSpec):
        for finding in check_empty_secret(spec, stored, refuse=refuse):
            warn(finding)


def _is_taken(table: Table[Any], name: str) -> bool:
    return bool(table.by("name", name))


class Configs:
    def __init__(self, ctx: ManagerContext) -> None:
        self._files: VersionedFiles[Config] = VersionedFiles(
            ctx,
            Config,
            lambda view: view.configs,
            lambda tx: tx.configs,
        )

    async def create_config(self, request: CreateConfigRequest) -> Config:
        validate_config(request.spec)
        return await self._files.create(request.spec, in_stack=request.in_stack)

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
        return ListConfigsResponse(configs=await self._files.list_all())

    async def remove_config(self, request: RemoveConfigRequest) -> RemoveConfigResponse:
        await self._files.remove(request.config, prune=request.prune_stack)
        return RemoveConfigResponse()


class Secrets:
    def __init__(self, ctx: ManagerContext) -> None:
        self._files: VersionedFiles[Secret] = VersionedFiles(
            ctx,
            Secret,
            lambda view: view.secrets,
            lambda tx: tx.secrets,
        )

    async def create_secret(self, request: CreateSecretRequest) -> Secret:
        validate_config(request.spec)
        return without_data(await self._files.create(request.spec, in_stack=request.in_stack))

    async def batch_create_secrets(self, request: BatchCreateSecretsRequest) -> BatchCreateResponse:
        specs = request.specs[:]
        validate_configs(specs)
        return BatchCreateResponse(ids=await self._files.create_all(specs))

    async def update_secret(self, request: UpdateSecretRequest) -> Secret:
        validate_config(request.spec)
        refuse = request.refuse_emptied_secrets
        return without_data(await self._files.update(request.spec, refuse_emptied=refuse))

    async def get_secret(self, request: GetSecretRequest) -> Secret:
        return without_data(await self._files.newest(request.secret))

    async def list_secrets(self, _request: ListSecretsRequest) -> ListSecretsResponse:
        return ListSecretsResponse(secrets=map(without_data, await self._files.list_all()))

    async def remove_secret(self, request: RemoveSecretRequest) -> RemoveSecretResponse:
        await self._files.remove(request.secret, prune=request.prune_stack)
        return RemoveSecretResponse()


class FileLabels:
    def __init__(self, ctx: ManagerContext) -> None:
        self._configs = VersionedFiles(
            ctx, Config, lambda view: view.configs, lambda tx: tx.configs
        )
        self._secrets = VersionedFiles(
            ctx, Secret, lambda view: view.secrets, lambda tx: tx.secrets
        )

    async def relabel_file(self, request: RelabelFileRequest) -> RelabelFileResponse:
        if request.HasField("secret"):
            await self._secrets.relabel(request.secret, request)
        else:
            await self._configs.relabel(request.config, request)
        return RelabelFileResponse()


def without_data(secret: Secret) -> Secret:
    """Return a copy of a secret with the sizes of its data but not the data itself."""
    redacted = Secret()
    redacted.CopyFrom(secret)
    redacted.sizes.update(sizes(secret.spec))
    redacted.spec.ClearField("data")
    redacted.spec.ClearField("entries")
    return redacted
