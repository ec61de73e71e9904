"""Handlers for registry credentials.

Passwords are sent to the nodes that pull from the registry and are never returned by these
handlers.
"""

from __future__ import annotations

import asyncio

from swarmpy.core.container.images import registry_name, registry_of
from swarmpy.core.model.pod import all_containers
from swarmpy.core.validation.access import validate_login
from swarmpy.errors import NotFound, Unavailable
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.storage.users import all_workloads
from swarmpy.pb.access_pb2 import AccessQuestion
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
from swarmpy.store.view import View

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
            _warn_of_replacement(tx.view, existing[0], request)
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


def _warn_of_replacement(view: View, old: RegistryCredential, new: LoginRegistryRequest) -> None:
    """Name the workloads that use a login. A new token for the images of one project is routine."""
    names, projects, namespaces = set[str](), set[str](), Namespaces(view)
    for row in all_workloads(view):
        images = (one.image for one in all_containers(row.spec.task))
        if used := {one.rpartition("/")[0] for one in images if registry_of(one) == old.registry}:
            projects |= used
            namespace = namespaces.of_object(row)
            question = AccessQuestion(verb="list", resource="deployments", namespace=namespace)
            names.add(row.spec.name if caller_may(view, question) else "other services")
    is_routine = old.password == new.password or len(projects) == 1
    if names and not (is_routine and old.username == new.username):
        call_warnings.warn(
            f"this replaces the login of {old.username} for {old.registry}, which the whole swarm "
            f"shares; the new one must allow the images of {', '.join(sorted(names))}"
        )


def without_password(row: RegistryCredential) -> RegistryCredential:
    """Return a copy of a credential without its password."""
    redacted = RegistryCredential()
    redacted.CopyFrom(row)
    redacted.ClearField("password")
    return redacted
