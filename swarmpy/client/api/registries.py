"""Client methods for registry credentials."""

from swarmpy.client.api.calls import Calls
from swarmpy.pb.control_pb2 import (
    ListRegistriesRequest,
    LoginRegistryRequest,
    LogoutRegistryRequest,
)
from swarmpy.pb.objects_pb2 import RegistryCredential


class RegistryCalls(Calls):
    """A login is referenced by its prefix, HOST[:PORT][/PATH], and its namespace if it has one."""

    async def login_registry(
        self,
        registry: str,
        username: str,
        password: str,
        *,
        verify: bool = True,
        namespace: str = "",
    ) -> RegistryCredential:
        """Store the credentials that nodes use to pull the images with a prefix.

        The longest matching prefix is used. With `namespace`, only that namespace uses them.
        With `verify`, the leader tries them first; an unreachable registry gives only a warning.
        The API never returns the password.

        Raises:
            InvalidInput: an argument is invalid, or the registry refuses the credentials.
        """
        request = LoginRegistryRequest(
            registry=registry,
            username=username,
            password=password.encode(),
            skip_verify=not verify,
            namespace=namespace,
        )
        return await self.connection.write(lambda c: c.LoginRegistry, request)

    async def registries(self, *, namespace: str = "") -> list[RegistryCredential]:
        """List all registry credentials, or those of a namespace, without passwords."""
        request = ListRegistriesRequest(namespace=namespace)
        response = await self.connection.read(lambda c: c.ListRegistries, request)
        return list(response.registries)

    async def logout_registry(self, registry: str, *, namespace: str = "") -> None:
        """Remove the credentials of a registry. Raises NotFound."""
        request = LogoutRegistryRequest(registry=registry, namespace=namespace)
        await self.connection.write(lambda c: c.LogoutRegistry, request)
