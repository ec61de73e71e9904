"""The handler that stores and deletes Kubernetes objects."""

from __future__ import annotations

import json

from swarmpy.core.model.kubernetes_object import FORMAT, encode_object, key_of
from swarmpy.errors import Clash
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import WriteKubernetesObjectsRequest, WriteKubernetesObjectsResponse
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.store.transaction import Transaction


class KubernetesObjects:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def write_kubernetes_objects(
        self, request: WriteKubernetesObjectsRequest
    ) -> WriteKubernetesObjectsResponse:
        def decide(tx: Transaction) -> WriteKubernetesObjectsResponse:
            response = WriteKubernetesObjectsResponse()
            for write in request.writes:
                old = next(iter(tx.view.kubernetes_objects.by("key", key_of(write))), None)
                if write.HasField("version") and write.version != (old.version if old else 0):
                    raise Clash(f"{key_of(write)} has been modified")
                if write.delete:
                    if old is not None:
                        tx.kubernetes_objects.delete(old.id)
                    response.results.add(action="removed" if old else "missing", object=old)
                    continue
                row = old or tx.kubernetes_objects.create(
                    KubernetesObject(
                        id=self._ctx.ids.new_id(),
                        format=FORMAT,
                        group=write.group,
                        kind=write.kind,
                        namespace=write.namespace,
                        name=write.name,
                    )
                )
                with tx.kubernetes_objects.edit(row.id) as edited:
                    edited.json = encode_object(json.loads(write.json))
                    edited.generation += 1
                response.results.add(action="updated" if old else "created", object=edited)
            return response

        return await (self._ctx.dry_run if request.dry_run else self._ctx.write)(decide)
