"""Client methods that change objects with Docker's semantics, where those differ from SwarmPy's.

Each takes the object as it was read. An update raises Conflict if the object has changed since.
"""

from collections.abc import Mapping

from swarmpy.client.api.calls import Calls
from swarmpy.core.model.file_versions import family_of
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    RelabelFileRequest,
    RemoveConfigRequest,
    RemoveNetworkRequest,
    RemoveSecretRequest,
    RemoveServiceRequest,
    RollbackServiceRequest,
    UpdateNodeRequest,
    UpdateServiceRequest,
)
from swarmpy.pb.objects_pb2 import Config, Network, Node, Secret, Service
from swarmpy.pb.specs_pb2 import NodeSpec, ServiceSpec


class DockerSemanticsCalls(Calls):
    async def replace_service(
        self, service: Service, spec: ServiceSpec, image_digests: Mapping[str, str] | None = None
    ) -> Service:
        """Like `update_service`, but the replaced spec always becomes the previous one."""
        request = UpdateServiceRequest(
            service=service.id,
            version=service.version,
            spec=spec,
            image_digests=image_digests,
            always_keep_previous=True,
        )
        return await self.connection.write(lambda c: c.UpdateService, request)

    async def check_service(self, spec: ServiceSpec, replaced: Service | None = None) -> None:
        """Raise as `create_service`, or as `replace_service` for `replaced`. Writes nothing."""
        if replaced is None:
            create = CreateServiceRequest(spec=spec, dry_run=True)
            await self.connection.read(lambda c: c.CreateService, create)
            return
        update = UpdateServiceRequest(
            service=replaced.id,
            version=replaced.version,
            spec=spec,
            always_keep_previous=True,
            dry_run=True,
        )
        await self.connection.read(lambda c: c.UpdateService, update)

    async def swap_service(self, service: Service) -> Service:
        """Roll back by exchanging the spec with the previous one, including the replica count."""
        request = RollbackServiceRequest(service=service.id, version=service.version, swap=True)
        return await self.connection.write(lambda c: c.RollbackService, request)

    async def replace_node_spec(self, node: Node, spec: NodeSpec) -> Node:
        """Set a node's name, labels, role and availability. Taints and maintenance are kept."""
        request = UpdateNodeRequest(
            node=node.id,
            version=node.version,
            name=spec.name,
            labels_add=spec.labels,
            labels_remove=sorted(set(node.spec.labels) - set(spec.labels)),
        )
        if spec.role != node.spec.role:
            request.role = spec.role
        if spec.availability != node.spec.availability:
            request.availability = spec.availability
        return await self.connection.write(lambda c: c.UpdateNode, request)

    async def relabel_file(
        self, file: Config | Secret, labels: Mapping[str, str], *, expected_data: bytes = b""
    ) -> None:
        """Replace the labels of a config or secret without creating a version.

        Raises:
            InvalidInput: `expected_data` is given and is not its content.
        """
        request = RelabelFileRequest(
            version=file.version, labels=labels, expected_data=expected_data
        )
        setattr(request, "secret" if isinstance(file, Secret) else "config", file.id)
        await self.connection.write(lambda c: c.RelabelFile, request)

    async def remove_and_prune(self, row: Service | Network | Config | Secret) -> None:
        """Remove an object, and its stack if that becomes empty. Raises InUse.

        The name of a service that was written through the Docker API is free at once.
        """
        write = self.connection.write
        match row:
            case Service():
                service = RemoveServiceRequest(service=row.id, prune_stack=True, release_name=True)
                await write(lambda c: c.RemoveService, service)
            case Network():
                network = RemoveNetworkRequest(network=row.id, prune_stack=True)
                await write(lambda c: c.RemoveNetwork, network)
            case Config():
                config = RemoveConfigRequest(config=family_of(row), prune_stack=True)
                await write(lambda c: c.RemoveConfig, config)
            case Secret():
                secret = RemoveSecretRequest(secret=family_of(row), prune_stack=True)
                await write(lambda c: c.RemoveSecret, secret)
