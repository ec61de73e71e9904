"""Client methods for the objects that services refer to: configs, secrets and networks."""

from collections.abc import Iterable, Mapping, Sequence

from swarmpy.client.api.calls import Calls
from swarmpy.core.findings.catalogue import accepted_codes
from swarmpy.pb.control_pb2 import (
    BatchCreateConfigsRequest,
    BatchCreateSecretsRequest,
    CreateConfigRequest,
    CreateNetworkRequest,
    CreateSecretRequest,
    GetConfigRequest,
    GetSecretRequest,
    ListConfigsRequest,
    ListNetworksRequest,
    ListSecretsRequest,
    RemoveConfigRequest,
    RemoveNetworkRequest,
    RemoveSecretRequest,
    UpdateConfigRequest,
    UpdateSecretRequest,
)
from swarmpy.pb.objects_pb2 import Config, Network, Secret
from swarmpy.pb.specs_pb2 import ConfigSpec, NetworkSpec, SecretSpec


class DependencyCalls(Calls):
    """Objects are referenced by ID, unique ID prefix or name. Removing a used one raises InUse."""

    async def create_config(  # one parameter per option of `config create`
        self,
        name: str,
        data: bytes = b"",
        *,
        entries: Mapping[str, bytes] | None = None,
        template: bool = False,
        labels: Mapping[str, str] | None = None,
        stack: str = "",
    ) -> Config:
        """Create a config from one file's `data`, or from keyed `entries`. Raises AlreadyExists.

        A template is expanded for each task: see docs/guides/configs-and-secrets.md.
        With `stack`, it is named STACK_NAME and belongs to that stack, whose deployments keep it.
        """
        name = _in_stack(name, stack)
        spec = ConfigSpec(
            name=name, data=data, entries=entries or {}, template=template, labels=labels or {}
        )
        return await self.connection.write(
            lambda c: c.CreateConfig, CreateConfigRequest(spec=spec, in_stack=bool(stack))
        )

    async def create_configs(self, specs: Iterable[ConfigSpec]) -> list[str]:
        """Create several configs atomically and return their IDs.

        Raises:
            AlreadyExists: one of the names is taken.
            InvalidInput: a spec is invalid, or the batch exceeds 1,000 configs or 1.5 MB.
        """
        request = BatchCreateConfigsRequest(specs=specs)
        return (await self.connection.write(lambda c: c.BatchCreateConfigs, request)).ids[:]

    async def update_config(  # noqa: PLR0913  as `create_config`
        self,
        name: str,
        data: bytes = b"",
        *,
        entries: Mapping[str, bytes] | None = None,
        template: bool = False,
        labels: Mapping[str, str] | None = None,
        stack: str = "",
        accept: Sequence[str] = (),
    ) -> Config:
        """Create the next version of a config, replacing all of its content.

        Services that track the latest version get a rolling update, or their files change in place.
        Unchanged content creates no version. With `stack`, its name is STACK_NAME.

        Raises:
            NotFound: no config has this name.
            InUse: the config belongs to a stack.
            InvalidInput: a service refers to a key that the new version lacks.
        """
        name = _in_stack(name, stack)
        spec = ConfigSpec(
            name=name, data=data, entries=entries or {}, template=template, labels=labels or {}
        )
        request = UpdateConfigRequest(spec=spec, accept=accepted_codes(accept))
        return await self.connection.write(lambda c: c.UpdateConfig, request)

    async def config(self, ref: str) -> Config:
        """Return the newest version of a config. Raises NotFound."""
        return await self.connection.read(lambda c: c.GetConfig, GetConfigRequest(config=ref))

    async def configs(self) -> list[Config]:
        """Return every version of every config, with its data."""
        response = await self.connection.read(lambda c: c.ListConfigs, ListConfigsRequest())
        return list(response.configs)

    async def remove_config(self, ref: str) -> None:
        """Remove a config with all its versions. Raises InUse."""
        await self.connection.write(lambda c: c.RemoveConfig, RemoveConfigRequest(config=ref))

    async def create_secret(  # one parameter per option of `secret create`
        self,
        name: str,
        data: bytes = b"",
        *,
        entries: Mapping[str, bytes] | None = None,
        template: bool = False,
        labels: Mapping[str, str] | None = None,
        stack: str = "",
    ) -> Secret:
        """Create a secret from one file's `data`, or from keyed `entries`.

        The API never returns the data. A template is expanded for each task: see
        docs/guides/configs-and-secrets.md.
        With `stack`, it is named STACK_NAME and belongs to that stack, whose deployments keep it.

        Raises:
            AlreadyExists: the name is taken.
        """
        name = _in_stack(name, stack)
        spec = SecretSpec(
            name=name, data=data, entries=entries or {}, template=template, labels=labels or {}
        )
        return await self.connection.write(
            lambda c: c.CreateSecret, CreateSecretRequest(spec=spec, in_stack=bool(stack))
        )

    async def create_secrets(self, specs: Iterable[SecretSpec]) -> list[str]:
        """Create several secrets atomically and return their IDs; see `create_configs`."""
        request = BatchCreateSecretsRequest(specs=specs)
        return (await self.connection.write(lambda c: c.BatchCreateSecrets, request)).ids[:]

    async def update_secret(  # noqa: PLR0913  as `create_secret`
        self,
        name: str,
        data: bytes = b"",
        *,
        entries: Mapping[str, bytes] | None = None,
        template: bool = False,
        labels: Mapping[str, str] | None = None,
        stack: str = "",
        allow_empty_secrets: bool = False,
        accept: Sequence[str] = (),
    ) -> Secret:
        """Create the next version of a secret, replacing all of its content.

        Services that track the latest version get a rolling update, or their files change in place.
        Unchanged content creates no version. With `stack`, its name is STACK_NAME.

        Raises:
            NotFound: no secret has this name.
            InUse: a stack's manifest declares the secret.
            InvalidInput: a service refers to a key that the new version lacks, or a value would
                become empty without `allow_empty_secrets`.
        """
        name = _in_stack(name, stack)
        spec = SecretSpec(
            name=name, data=data, entries=entries or {}, template=template, labels=labels or {}
        )
        return await self.connection.write(
            lambda c: c.UpdateSecret,
            UpdateSecretRequest(
                spec=spec,
                refuse_emptied_secrets=not allow_empty_secrets,
                accept=accepted_codes(accept),
            ),
        )

    async def secret(self, ref: str) -> Secret:
        """Return a secret's newest version, with sizes instead of data. Raises NotFound."""
        return await self.connection.read(lambda c: c.GetSecret, GetSecretRequest(secret=ref))

    async def secrets(self) -> list[Secret]:
        """Return every version of every secret, without its data."""
        response = await self.connection.read(lambda c: c.ListSecrets, ListSecretsRequest())
        return list(response.secrets)

    async def remove_secret(self, ref: str) -> None:
        """Remove a secret with all its versions. Raises InUse."""
        await self.connection.write(lambda c: c.RemoveSecret, RemoveSecretRequest(secret=ref))

    async def create_network(self, spec: NetworkSpec) -> Network:
        """Create a network. A subnet is allocated if the spec has none."""
        return await self.connection.write(
            lambda c: c.CreateNetwork, CreateNetworkRequest(spec=spec)
        )

    async def networks(self) -> list[Network]:
        """Return every network."""
        response = await self.connection.read(lambda c: c.ListNetworks, ListNetworksRequest())
        return list(response.networks)

    async def remove_network(self, ref: str) -> None:
        """Remove a network. Raises InUse."""
        await self.connection.write(lambda c: c.RemoveNetwork, RemoveNetworkRequest(network=ref))


def _in_stack(name: str, stack: str) -> str:
    return f"{stack}_{name.removeprefix(f'{stack}_')}" if stack else name
