"""Handlers for registry credentials.

Passwords are sent to the nodes that pull from the registry and are never returned by these
handlers.
"""

from __future__ import annotations

import asyncio

from swarmpy.core.container.images import registry_name
from swarmpy.core.validation.access import validate_login
from swarmpy.errors import NotFound, Unavailable
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import (
    ListRegistriesRequest,
    ListRegistriesResponse,
    LoginRegistryRequest,
    LogoutRegistryRequest,
    LogoutRegistryResponse,
)
from swarmpy.pb.objects_pb2 import RegistryCredential
from swarmpy.rpc import call_warnings
from swarmpy.store.transaction import Transaction

VERIFY_TIMEOUT_S = 10.0


class Registries:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def login_registry(self, request: LoginRegistryRequest) -> RegistryCredential:
        """Store or replace the credentials for a registry.

        Raises:
            InvalidInput: the request is invalid, or the registry refuses the credentials.
        """
        validate_login(request)
        name = registry_name(request.registry)
        if not request.skip_verify:
            await self._verify(
                RegistryCredential(
                    registry=name, username=request.username, password=request.password
                )
            )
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

    async def _verify(self, credential: RegistryCredential) -> None:
        """Only warn if there is no verdict: nodes may reach a registry that the leader cannot."""
        reason = "the leader runs without a container engine"
        if self._ctx.images is not None:
            try:
                async with asyncio.timeout(VERIFY_TIMEOUT_S):
                    await self._ctx.images.verify_login(credential)
            except TimeoutError:
                reason = f"no response within {VERIFY_TIMEOUT_S:g} s"
            except Unavailable as error:
                reason = error.message
            else:
                return
        call_warnings.warn(f"the login for {credential.registry} was not verified: {reason}")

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
