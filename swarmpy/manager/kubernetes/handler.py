"""The handlers that write and convert Kubernetes objects."""

import json
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final

from swarmpy.core.auth.rbac import READ
from swarmpy.core.auth.resources import object_permission
from swarmpy.core.model.kubernetes.kubernetes_object import DEFINITION, Object
from swarmpy.errors import InvalidInput, NotFound, StateConflict, WrongState
from swarmpy.manager.context import ManagerContext, WriteGuard
from swarmpy.manager.kubernetes.interface import KubernetesBackend, ObjectSet
from swarmpy.manager.kubernetes.permissions import caller_rights
from swarmpy.manager.kubernetes.review import Review, needs_review
from swarmpy.manager.kubernetes.webhooks import new_deadline_s
from swarmpy.manager.kubernetes.write import Batch, NotYetDerivable, Reviewed
from swarmpy.pb.control_pb2 import (
    ConvertKubernetesObjectsRequest,
    ConvertKubernetesObjectsResponse,
    WriteKubernetesObjectsRequest,
    WriteKubernetesObjectsResponse,
)
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.store.transaction import Transaction

REVIEW_ATTEMPTS: Final = 5
"""For an unconditional write whose object changes while webhooks review it."""


class KubernetesObjects:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    @property
    def _backend(self) -> KubernetesBackend:
        if self._ctx.kubernetes is None:
            raise WrongState("this manager was started without Kubernetes support")
        return self._ctx.kubernetes

    async def write_kubernetes_objects(
        self, request: WriteKubernetesObjectsRequest, guard: WriteGuard | None = None
    ) -> WriteKubernetesObjectsResponse:
        """Store and delete objects, all or none. Raises as the SDK method documents."""
        ctx, backend = self._ctx, self._backend
        if not needs_review(ctx.store.view, request):
            return await self._write(request, {}, guard)
        deadline_s, attempts_left = new_deadline_s(), REVIEW_ATTEMPTS
        while True:
            review = Review(backend, await ctx.read(), request)
            await review.run(deadline_s)
            try:
                return await self._write(review.request, review.results, guard)
            except StateConflict, NotFound:
                attempts_left -= 1
                if not attempts_left or not review.is_outdated(ctx.store.view):
                    raise

    async def _write(
        self,
        request: WriteKubernetesObjectsRequest,
        reviewed: Mapping[str, Reviewed],
        guard: WriteGuard | None,
    ) -> WriteKubernetesObjectsResponse:
        ctx, backend = self._ctx, self._backend

        def decide(tx: Transaction, *, separately: bool) -> WriteKubernetesObjectsResponse:
            return Batch(ctx, backend, tx, request, reviewed).run(separately=separately)

        run = ctx.dry_run if request.dry_run else ctx.write
        try:
            response = await run(partial(decide, separately=False), guard)
        except NotYetDerivable:
            response = await run(partial(decide, separately=True), guard)
        if not request.dry_run:
            for result in response.results:
                stored = ctx.store.view.kubernetes_objects.find(result.object.id)
                if stored is not None:
                    _set_version(result.object, stored)
        return response

    async def convert_kubernetes_objects(
        self, request: ConvertKubernetesObjectsRequest
    ) -> ConvertKubernetesObjectsResponse:
        """Convert custom resources that the caller may read or write."""
        backend, view = self._backend, await self._ctx.read()
        objects, rights = ObjectSet(view), caller_rights(view)
        group = request.api_version.rpartition("/")[0]
        resource, _ = backend.resource_of(group, request.kind, objects)
        if objects.get(*DEFINITION, "", f"{resource}.{group}") is None:
            raise InvalidInput(f"a {request.kind} is not a custom resource")
        target = KubernetesObject(group=group, kind=request.kind, resource=resource)
        items = [_parsed(data, target) for data in request.objects]
        for obj in items:
            target.namespace, target.name = (
                obj["metadata"].get("namespace", ""),
                obj["metadata"]["name"],
            )
            questions = [object_permission(verb, target) for verb in (*READ, "create")]
            if rights is not None and not any(map(rights.allows, questions)):
                rights.require(questions[:1])
        converted = await backend.webhooks.convert(target, items, request.api_version, objects)
        return ConvertKubernetesObjectsResponse(
            objects=[json.dumps(one).encode() for one in converted]
        )


def _parsed(data: bytes, target: KubernetesObject) -> Object:
    with suppress(ValueError, RecursionError, LookupError, TypeError, AttributeError):
        obj: Any = json.loads(data, parse_constant=int)
        names = obj["metadata"]["name"], obj["metadata"].get("namespace", "")
        kind = obj["apiVersion"].rpartition("/")[0], obj["kind"]
        if kind == (target.group, target.kind) and all(name.isprintable() for name in names):
            return dict(obj)
    raise InvalidInput(f"expected the JSON of a {target.kind} with metadata.name")


def _set_version(result: KubernetesObject, stored: KubernetesObject) -> None:
    """Copy what the store has set, unless a later write has already changed the object."""
    result.created_at_ms = stored.created_at_ms
    if result.redacted or result.json == stored.json:
        result.version, result.updated_at_ms = stored.version, stored.updated_at_ms
