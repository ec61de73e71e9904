"""Client methods for registry credentials."""

from __future__ import annotations

from swarmpy.client.calls import Calls
from swarmpy.pb.control_pb2 import (
    ListRegistriesRequest,
    LoginRegistryRequest,
    LogoutRegistryRequest,
)
from swarmpy.pb.objects_pb2 import RegistryCredential


class RegistryCalls(Calls):
    """A registry is referenced by its host, with the port if that is not the default."""

    async def login_registry(
        self, registry: str, username: str, password: str, *, verify: bool = True
    ) -> RegistryCredential:
        """Store the credentials that nodes use to pull from a registry.

        With `verify`, the leader tries them first; an unreachable registry gives only a warning.
        The API never returns the password.

        Raises:
            InvalidInput: an argument is invalid, or the registry refuses the credentials.
        """
        request = LoginRegistryRequest(
            registry=registry, username=username, password=password.encode(), skip_verify=not verify
        )
        return await self._connection.write(lambda c: c.LoginRegistry, request)

    async def registries(self) -> list[RegistryCredential]:
        """List registry credentials, without passwords."""
        response = await self._connection.read(lambda c: c.ListRegistries, ListRegistriesRequest())
        return list(response.registries)

    async def logout_registry(self, registry: str) -> None:
        """Remove the credentials of a registry. Raises NotFound."""
        request = LogoutRegistryRequest(registry=registry)
        await self._connection.write(lambda c: c.LogoutRegistry, request)
