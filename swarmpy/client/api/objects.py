"""Client methods that apply or delete individual objects atomically, across stacks."""

from collections.abc import Iterable, Sequence

from swarmpy.client.api.calls import Calls
from swarmpy.core.findings.catalogue import accepted_codes
from swarmpy.pb.control_pb2 import (
    ApplyObjectsRequest,
    ApplyObjectsResponse,
    ConvertKubernetesObjectsRequest,
    DeleteObjectsRequest,
    KubernetesWrite,
    ObjectName,
    StackChange,
    WriteKubernetesObjectsRequest,
    WriteKubernetesObjectsResponse,
)

WEBHOOKS_S = 40.0
"""Added to the deadline of a call, for which the leader may wait a minute for webhooks."""


class ObjectCalls(Calls):
    """Operations on the objects of Kubernetes manifests."""

    async def apply_objects(self, request: ApplyObjectsRequest) -> ApplyObjectsResponse:
        """Create or update the objects in the request. Other objects are not changed.

        Returns the outcome for each object. Raises AlreadyExists, NotFound, InvalidInput or InUse.
        """
        return await self.connection.write(lambda c: c.ApplyObjects, request)

    async def delete_objects(
        self, objects: Iterable[ObjectName], *, dry_run: bool = False, accept: Sequence[str] = ()
    ) -> list[StackChange]:
        """Delete objects, and return for each whether it was "removed" or "missing".

        Raises InUse, and removes nothing, if a remaining object depends on one of them.
        """
        request = DeleteObjectsRequest(
            objects=objects, dry_run=dry_run, accept=accepted_codes(accept)
        )
        response = await self.connection.write(lambda c: c.DeleteObjects, request)
        return list(response.changes)

    async def write_kubernetes_objects(
        self,
        writes: Iterable[KubernetesWrite],
        *,
        dry_run: bool = False,
        reason: str = "",
        native_deletes: Iterable[ObjectName] = (),
    ) -> WriteKubernetesObjectsResponse:
        """Store and delete Kubernetes objects, all or none, and return a result for each write.

        Raises:
            StateConflict: an object does not have the expected version; read it again and retry.
            AlreadyExists: version 0 was expected, or another object has the same native name.
            InvalidInput, PermissionDenied: an object is refused, possibly by a webhook.
            WrongState: a manager runs a version that cannot store Kubernetes objects.
        """
        request = WriteKubernetesObjectsRequest(
            writes=writes, dry_run=dry_run, reason=reason, native_deletes=native_deletes
        )
        return await self.connection.write(
            lambda c: c.WriteKubernetesObjects, request, extra_s=WEBHOOKS_S
        )

    async def convert_kubernetes_objects(
        self, kind: str, api_version: str, objects: Iterable[bytes]
    ) -> list[bytes]:
        """Convert custom resources, given as JSON, with the webhook of their definition.

        Raises:
            PermissionDenied: the caller may neither read nor write one of them.
            SwarmPyError: the webhook failed.
        """
        request = ConvertKubernetesObjectsRequest(
            kind=kind, api_version=api_version, objects=objects
        )
        response = await self.connection.read(
            lambda c: c.ConvertKubernetesObjects, request, extra_s=WEBHOOKS_S
        )
        return list(response.objects)
