"""Client methods that apply or delete individual objects atomically, across stacks."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.client.calls import Calls
from swarmpy.pb.control_pb2 import (
    ApplyObjectsRequest,
    ApplyObjectsResponse,
    DeleteObjectsRequest,
    ObjectName,
    StackChange,
)


class ObjectCalls(Calls):
    """Operations on the objects of Kubernetes manifests."""

    async def apply_objects(self, request: ApplyObjectsRequest) -> ApplyObjectsResponse:
        """Create or update the objects in the request. Other objects are not changed.

        Returns the outcome for each object. Raises AlreadyExists, NotFound, InvalidInput or InUse.
        """
        return await self._connection.write(lambda c: c.ApplyObjects, request)

    async def delete_objects(
        self, objects: Iterable[ObjectName], *, dry_run: bool = False
    ) -> list[StackChange]:
        """Delete objects, and return for each whether it was "removed" or "missing".

        Raises InUse, and removes nothing, if a remaining object depends on one of them.
        """
        request = DeleteObjectsRequest(objects=objects, dry_run=dry_run)
        response = await self._connection.write(lambda c: c.DeleteObjects, request)
        return list(response.changes)
