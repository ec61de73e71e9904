"""Passes the writes of a request through webhooks, before the transaction that stores them.

    authorize ─► mutating webhooks ─► our validation ─► validating webhooks ─► conversion

Each write is then made conditional on the version that the webhooks saw. The transaction
authorizes, validates and admits the result again, so nothing here has to be trusted.
"""

from dataclasses import replace
from itertools import groupby

from swarmpy.core.auth.resources import RESOURCES
from swarmpy.core.model.kubernetes.kubernetes_object import (
    DEFINITION,
    SERVER_SET_METADATA,
    WEBHOOK_GROUP,
    Object,
    encode_object,
    key_of,
    object_of,
)
from swarmpy.manager.kubernetes.interface import AdmissionRequest, KubernetesBackend, ObjectSet
from swarmpy.manager.kubernetes.permissions import caller_rights, require_webhook_rights
from swarmpy.manager.kubernetes.webhooks import has_admission_webhooks, review_each, user_info
from swarmpy.manager.kubernetes.write import (
    GOVERNING_KINDS,
    Reviewed,
    authorize,
    check_version,
    identify,
    reject_duplicates,
    with_subresource,
    write_order,
    written_object,
)
from swarmpy.pb.control_pb2 import KubernetesWrite, WriteKubernetesObjectsRequest
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.rpc import call_warnings
from swarmpy.store.view import View

_BUILT_IN_GROUPS = frozenset(group for one in RESOURCES.values() for group in one.groups)


def needs_review(view: View, request: WriteKubernetesObjectsRequest) -> bool:
    """Return whether a webhook may apply, or a custom resource may have to be converted."""
    return has_admission_webhooks(view) or any(
        write.api_version and write.group not in _BUILT_IN_GROUPS for write in request.writes
    )


class Review:
    """One attempt at a request. `request` is a copy whose writes all have a version."""

    def __init__(
        self, backend: KubernetesBackend, view: View, request: WriteKubernetesObjectsRequest
    ) -> None:
        self._backend = backend
        self._webhooks = backend.webhooks
        self._objects = ObjectSet(view)
        self._rights = caller_rights(view)
        self._user = user_info(view)
        self.request = WriteKubernetesObjectsRequest()
        self.request.CopyFrom(request)
        self.results: dict[str, Reviewed] = {}

    async def run(self, deadline_s: float) -> None:
        """Raises what the transaction would, and as `KubernetesWebhooks`."""
        reject_duplicates(self.request)
        writes = sorted(self.request.writes, key=write_order)
        for (is_put, *_), step in groupby(writes, key=write_order):
            if is_put:  # deletions free quota
                self._objects.written |= {key_of(one): None for one in writes if one.delete}
            # Namespaces and definitions come first, because the reviews of others depend on them.
            prepared = [self._prepare(write) for write in step]
            await review_each(prepared, lambda one: self._review(*one), deadline_s)

    def is_outdated(self, view: View) -> bool:
        """Return whether an object has been written since it was reviewed."""
        objects = ObjectSet(view)
        return any(
            write.version
            != getattr(
                objects.get(write.group, write.kind, write.namespace, write.name), "version", 0
            )
            for write in self.request.writes
        )

    def _prepare(
        self, write: KubernetesWrite
    ) -> tuple[KubernetesWrite, KubernetesObject, KubernetesObject | None]:
        """Check a write, so that no webhook hears of one that the caller may not make."""
        old = self._objects.get(write.group, write.kind, write.namespace, write.name)
        target = old or identify(self._backend, write, self._objects)
        authorize(self._rights, write, target, exists=old is not None)
        if old is not None or not write.delete:
            check_version(write, old)
        write.version = 0 if old is None else old.version
        if write.delete and old is not None:
            require_webhook_rights(self._rights, self._backend, old, None, None)
            if old.group == WEBHOOK_GROUP:
                self._objects.written[key_of(old)] = None
        return write, target, old

    async def _review(
        self, write: KubernetesWrite, target: KubernetesObject, old: KubernetesObject | None
    ) -> None:
        stored = None if old is None else object_of(old)
        if write.delete:
            if stored is not None:
                await self._review_deletion(write, target, stored)
            return
        if old is not None and write.lenient and write.json == old.json:
            return  # as with kubectl apply, an unchanged manifest is not a request
        served = self._webhooks.served_versions(target, self._objects)
        is_custom = self._objects.get(*DEFINITION, "", f"{target.resource}.{target.group}")
        obj, before = written_object(write, stored), stored
        version = write.api_version or obj["apiVersion"]
        if is_custom:  # it is validated, and its subresources are defined, in the client's version
            if stored is not None:
                before = await self._convert(target, stored, version)
            obj = await self._convert(target, written_object(write, before), version)
        obj = _with_server_metadata(obj, before)
        request = self._request(
            write, target, version if version in served else served[0], obj, before
        )
        mutated = await self._webhooks.mutate(request, self._objects) or obj
        if write.subresource and before is not None:
            mutated = with_subresource(write, before, mutated)
        obj = _with_server_metadata(mutated, before)
        with call_warnings.handled_by(lambda _: None):  # the transaction repeats them
            admitted = self._backend.admit(obj, before, self._objects, lenient=write.lenient)
        require_webhook_rights(self._rights, self._backend, target, admitted, before)
        await self._webhooks.validate(replace(request, object=admitted), self._objects)
        if is_custom:
            obj = await self._convert(target, obj, served[0])
            stored = stored and await self._convert(target, stored, served[0])
        self.results[key_of(write)] = Reviewed(obj, stored)
        if write.kind in GOVERNING_KINDS:
            row = identify(self._backend, write, self._objects)
            row.json = encode_object(obj)
            self._objects.written[key_of(row)] = row

    async def _review_deletion(
        self, write: KubernetesWrite, target: KubernetesObject, stored: Object
    ) -> None:
        served = self._webhooks.served_versions(target, self._objects)
        version = write.api_version if write.api_version in served else served[0]
        request = self._request(write, target, version, None, stored)
        await self._webhooks.mutate(request, self._objects)
        await self._webhooks.validate(request, self._objects)

    def _request(
        self,
        write: KubernetesWrite,
        target: KubernetesObject,
        version: str,
        obj: Object | None,
        old: Object | None,
    ) -> AdmissionRequest:
        subresource = "" if write.delete else write.subresource
        return AdmissionRequest(
            target, version, obj, old, *self._user, self.request.dry_run, subresource
        )

    async def _convert(self, target: KubernetesObject, obj: Object, version: str) -> Object:
        return (await self._webhooks.convert(target, [obj], version, self._objects))[0]


def _with_server_metadata(obj: Object, old: Object | None) -> Object:
    """Neither a client nor a webhook can set the uid, or claim that an object is being deleted."""
    own = {key: value for key, value in obj["metadata"].items() if key not in SERVER_SET_METADATA}
    kept = (old or {}).get("metadata", {})
    return {**obj, "metadata": own | {key: kept[key] for key in SERVER_SET_METADATA & kept.keys()}}
