"""Handlers for registry credentials.

Passwords are sent to the nodes that pull from the registry and are never returned by these
handlers.
"""

from __future__ import annotations

from swarmpy.core.container.images import registry_name
from swarmpy.core.validation.access import validate_login
from swarmpy.errors import NotFound
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import (
    ListRegistriesRequest,
    ListRegistriesResponse,
    LoginRegistryRequest,
    LogoutRegistryRequest,
    LogoutRegistryResponse,
)
from swarmpy.pb.objects_pb2 import RegistryCredential
from swarmpy.store.transaction import Transaction


class Registries:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def login_registry(self, request: LoginRegistryRequest) -> RegistryCredential:
        """Store or replace the credentials for a registry.

        They are not verified until a node pulls an image, because managers may be unable to reach
        the registry.
        """
        validate_login(request)
        name = registry_name(request.registry)
        new_id = self._ctx.ids.new_id()

        def decide(tx: Transaction) -> str:
            existing = tx.view.registry_credentials.by("registry", name)
            if not existing:
                tx.registry_credentials.create(
                    RegistryCredential(
                        id=new_id,
                        registry=name,
                        username=request.username,
                        password=request.password,
                    )
                )
                return new_id
            with tx.registry_credentials.edit(existing[0].id) as row:
                row.username, row.password = request.username, request.password
            return existing[0].id

        row_id = await self._ctx.write(decide)
        return without_password(self._ctx.store.view.registry_credentials.get(row_id))

    async def list_registries(self, _request: ListRegistriesRequest) -> ListRegistriesResponse:
        rows = (await self._ctx.read()).registry_credentials
        return ListRegistriesResponse(registries=[without_password(row) for row in rows])

    async def logout_registry(self, request: LogoutRegistryRequest) -> LogoutRegistryResponse:
        """Delete the credentials for a registry. Images that were already pulled are kept."""

        def decide(tx: Transaction) -> None:
            name = registry_name(request.registry)
            existing = tx.view.registry_credentials.by("registry", name)
            if not existing:
                raise NotFound.named("registry", request.registry)
            tx.registry_credentials.delete(existing[0].id)

        await self._ctx.write(decide)
        return LogoutRegistryResponse()


def without_password(row: RegistryCredential) -> RegistryCredential:
    """Return a copy of a credential without its password."""
    redacted = RegistryCredential()
    redacted.CopyFrom(row)
    redacted.ClearField("password")
    return redacted
