"""Decides the writes and deletions of Kubernetes objects in one request.

The native objects of a write are derived in the same transaction, so that they are admitted as a
direct write would be and a refusal changes nothing. What cannot be derived yet is left to the
controller.
"""

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, NamedTuple

from swarmpy.core.auth.rbac import SYSTEM_NAMESPACE, Authorizer
from swarmpy.core.auth.resources import object_permission
from swarmpy.core.model.kubernetes.kubernetes_events import is_event
from swarmpy.core.model.kubernetes.kubernetes_index import section_at
from swarmpy.core.model.kubernetes.kubernetes_object import (
    FORMAT,
    REPLICAS_PATH,
    Object,
    display_name,
    encode_object,
    is_gateway_route,
    is_secret,
    key_of,
    object_of,
    redact,
    with_field,
)
from swarmpy.core.model.service import NO_STACK
from swarmpy.errors import AlreadyExists, InUse, InvalidInput, NotFound, StateConflict
from swarmpy.manager.api.objects import remove_objects
from swarmpy.manager.auth.admission import admit
from swarmpy.manager.auth.rbac import required_permissions
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.stack_changes import StackChanges
from swarmpy.manager.kubernetes.apply import (
    NativeChanges,
    has_finalizers,
    needs_apply,
    record_format,
    set_waiting,
    warn_of_lost_fields,
)
from swarmpy.manager.kubernetes.authors import add_author, current_author
from swarmpy.manager.kubernetes.derived import has_lost_main_part
from swarmpy.manager.kubernetes.endpoints import check_endpoints
from swarmpy.manager.kubernetes.events import drop_excess_events
from swarmpy.manager.kubernetes.interface import Derivation, KubernetesBackend, ObjectSet
from swarmpy.manager.kubernetes.orphans import adopt_orphans, orphan_workload
from swarmpy.manager.kubernetes.permissions import (
    caller_rights,
    derivation_permissions,
    require_verb,
    require_webhook_rights,
)
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import (
    DeleteObjectsRequest,
    KubernetesWrite,
    ObjectName,
    WriteKubernetesObjectsRequest,
    WriteKubernetesObjectsResponse,
)
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction

NAME: Final = re.compile(r"(?!\.\.?$)[^/%\s\x00-\x1f]{1,253}")
"""A valid path segment. Most kinds have stricter rules, which the backend checks."""
NAMESPACE: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")
"""Any stack can be used as a namespace."""
GOVERNING_KINDS: Final = frozenset(
    {"Namespace", "CustomResourceDefinition", "IngressClass", "LimitRange", "ResourceQuota"}
)


class NotYetDerivable(Exception):
    """Some native object of a request has to wait for another one to appear or to go."""


class Reviewed(NamedTuple):
    """An object as webhooks left it, and the one that it replaces, both in the stored version."""

    object: Object
    old: Object | None


class Batch:
    """Decides the writes of one request in one transaction."""

    def __init__(
        self,
        ctx: ManagerContext,
        backend: KubernetesBackend,
        tx: Transaction,
        request: WriteKubernetesObjectsRequest,
        reviewed: Mapping[str, Reviewed],
    ) -> None:
        """`reviewed` replaces the content of the writes with these keys."""
        self._reviewed = reviewed
        self._ctx = ctx
        self._backend = backend
        self._tx = tx
        self._request = request
        self._rights = caller_rights(tx.view)
        self._objects = ObjectSet(tx.view)
        self._changes = StackChanges(ctx, tx, request.reason)
        self._native = NativeChanges(self._changes)

    def run(self, *, separately: bool) -> WriteKubernetesObjectsResponse:
        """With `separately`, each derivation is tried on its own, and may be left waiting."""
        writes = self._request.writes
        reject_duplicates(self._request)
        if any(not write.delete for write in writes):
            record_format(self._tx)
        outcomes: dict[int, tuple[str, KubernetesObject | None]] = {}
        for index in sorted(range(len(writes)), key=lambda index: write_order(writes[index])):
            write = writes[index]
            outcomes[index] = self._delete(write) if write.delete else self._put(write)
        for row in filter(None, self._objects.written.values()):
            self._derive(row, separately=separately)
        try:
            self._native.write()
        except (NotFound, InUse) as error:
            if separately:
                raise
            raise NotYetDerivable from error
        response = WriteKubernetesObjectsResponse()
        self._delete_native(response)
        for index, write in enumerate(writes):
            self._add_result(response, write, *outcomes[index])
        drop_excess_events(self._tx)
        return response

    def _stored(self, write: KubernetesWrite) -> KubernetesObject | None:
        return self._objects.get(write.group, write.kind, write.namespace, write.name)

    def _put(self, write: KubernetesWrite) -> tuple[str, KubernetesObject | None]:
        identity, old = identify(self._backend, write, self._objects), self._stored(write)
        authorize(self._rights, write, identity, exists=old is not None)
        check_version(write, old)
        before = None if old is None else object_of(old)
        if write.subresource == "scale" and before is not None:
            self._check_replicas_path(write, before)
        obj, before = self._reviewed.get(key_of(write)) or (written_object(write, before), before)
        obj = self._backend.admit(obj, before, self._objects, lenient=write.lenient)
        require_webhook_rights(self._rights, self._backend, identity, obj, before)
        is_new_status = (obj.get("status") or None) != ((before or {}).get("status") or None)
        if is_new_status and self._backend.has_status_subresource(obj, self._objects):
            require_verb(self._rights, "update", identity, "status")
        data = encode_object(obj)
        may_proceed = old is not None and old.waiting and write.lenient and not old.lenient
        if old is not None and data == old.json and not may_proceed:
            return "unchanged", old
        check_endpoints(self._tx.view, self._rights, identity, obj, before)
        self._ensure_namespace(identity)
        row = self._create(identity) if old is None else self._edit(old)
        if before is None or _content(before) != _content(obj):
            row.generation += 1
        row.json = data
        self._set_owners(row, obj, is_new=old is None)
        if not write.subresource:
            add_author(row, current_author())
            row.lenient = write.lenient
        self._objects.written[key_of(row)] = row
        if before is not None and row.deleted_at_ms:
            _reject_new_finalizers(row, before, obj)
            if not has_finalizers(row):
                self._remove(row)
        return ("created" if old is None else "updated"), row

    def _check_replicas_path(self, write: KubernetesWrite, obj: Object) -> None:
        """The right to scale must not allow a change to any other field."""
        path = write.replicas_path or REPLICAS_PATH
        if path not in self._backend.replicas_paths(obj, self._objects):
            raise InvalidInput(f"{display_name(write)}: {path} is not its replica count")

    def _create(self, row: KubernetesObject) -> KubernetesObject:
        """Add a row. It takes over the native objects of a deleted one with its name."""
        for tombstone in self._tx.view.kubernetes_objects.by("key", key_of(row)):
            if not has_lost_main_part(self._tx.view, tombstone):
                row.derived.extend(tombstone.derived)
                adopt_orphans(self._tx, tombstone, row)
            self._tx.kubernetes_objects.delete(tombstone.id)
        row.id = self._ctx.ids.new_id()
        return self._tx.kubernetes_objects.create(row)

    def _edit(self, stored: KubernetesObject) -> KubernetesObject:
        with self._tx.kubernetes_objects.edit(stored.id) as row:
            return row

    def _set_owners(self, row: KubernetesObject, obj: Object, *, is_new: bool) -> None:
        """An object is deleted with its owners, so changing them needs the right to delete it."""
        references = obj["metadata"].get("ownerReferences") or ()
        owner_ids = sorted({str(reference.get("uid") or "") for reference in references})
        if "" in owner_ids:
            raise InvalidInput(
                f"{display_name(row)}: metadata.ownerReferences: uid is missing",
                remedy="set it to the owner's metadata.uid",
            )
        if not is_new and owner_ids != list(row.owner_ids):
            require_verb(self._rights, "delete", row)
        row.owner_ids[:] = owner_ids

    def _ensure_namespace(self, row: KubernetesObject) -> None:
        """An Event creates no namespace: it may be about an object that was deleted with one."""
        name = row.namespace
        if not name:
            return
        is_known = self._changes.find_stack(name) or self._objects.get("", "Namespace", "", name)
        is_implicit = name in {NO_STACK, SYSTEM_NAMESPACE}
        if not is_known and is_event(row):
            if not is_implicit:
                raise NotFound(f'namespaces "{name}" not found')
        elif not is_known:
            if self._rights is not None:
                question = AccessQuestion(verb="create", resource="namespaces", name=name)
                self._rights.require([question])
            if not is_implicit:
                warn(f"namespace {name!r} did not exist and was created")
        self._changes.ensure_stack(name)

    def _delete(self, write: KubernetesWrite) -> tuple[str, KubernetesObject | None]:
        old = self._stored(write)
        row = old or identify(self._backend, write, self._objects)
        authorize(self._rights, write, row, exists=old is not None)
        if old is None:
            return "missing", None
        require_webhook_rights(self._rights, self._backend, old, None, None)
        check_version(write, old)
        if write.orphan:
            self._orphan_dependents(old)
        if write.orphan_workload:
            orphan_workload(self._tx, old)
        row = self._edit(old)
        if has_finalizers(row):
            row.deleted_at_ms = row.deleted_at_ms or self._ctx.now_ms
        else:
            self._remove(row)
        return "removed", old

    def _remove(self, row: KubernetesObject) -> None:
        self._objects.written[key_of(row)] = None
        self._native.delete(row)

    def _orphan_dependents(self, owner: KubernetesObject) -> None:
        for stored in self._tx.view.kubernetes_objects.by("owner_id", owner.id):
            if stored.tombstone or self._tx.kubernetes_objects.find(stored.id) is None:
                continue
            row = self._edit(stored)
            obj = object_of(row)
            references = obj["metadata"].pop("ownerReferences", ())
            if others := [one for one in references if one["uid"] != owner.id]:
                obj["metadata"]["ownerReferences"] = others
            row.json = encode_object(obj)
            row.owner_ids[:] = sorted({one["uid"] for one in others})

    def _derive(self, row: KubernetesObject, *, separately: bool) -> None:
        view = self._tx.view
        derivation = self._backend.derive(row, self._objects)
        for text in derivation.warnings:
            warn(text)
        waiting, reason = derivation.waiting, derivation.reason
        if list(row.authors) != [current_author()]:
            if row.waiting or needs_apply(view, row, derivation):
                return  # the controller applies it with the permissions of all its authors
        elif self._rights is not None:
            self._rights.require(derivation_permissions(view, row, derivation))
        # The controller creates a StatefulSet's claims, so that a refused one blocks no update.
        self._native.change_volumes(row, replace(derivation.volumes, create=[]))
        if not needs_apply(view, row, derivation):
            if derivation.request is not None or not waiting:
                row.observed_generation = row.generation
        elif separately and (obstacle := self._obstacle(row, derivation)):
            waiting, reason = obstacle, "Waiting"
        else:
            warn_of_lost_fields(self._backend, view, row, derivation)
            self._native.derive(row, derivation)
        set_waiting(self._ctx, self._tx, row, waiting, reason)

    def _obstacle(self, row: KubernetesObject, derivation: Derivation) -> str:
        """Return what a derivation has to wait for, or "". Raises if it is refused."""

        def decide(tx: Transaction) -> None:
            for other_id in self._replaced_ids():
                tx.kubernetes_objects.delete(other_id)
            native = NativeChanges(StackChanges(self._ctx, tx))
            native.derive(KubernetesObject.FromString(row.SerializeToString()), derivation)
            native.write()

        try:
            admit(Transaction(self._tx.view), decide)
        except (NotFound, InUse) as error:
            return error.message
        return ""

    def _replaced_ids(self) -> list[str]:
        """Return the stored rows that this request deletes or replaces."""
        return [
            stored.id
            for key, row in self._objects.written.items()
            for stored in self._tx.view.kubernetes_objects.by("key", key)
            if row is None or row.id != stored.id
        ]

    def _delete_native(self, response: WriteKubernetesObjectsResponse) -> None:
        request = DeleteObjectsRequest(objects=self._request.native_deletes)
        if self._rights is not None:
            self._rights.require(required_permissions(self._tx.view, "DeleteObjects", request))
        # Removals are planned against the stored state, in which these still use their files.
        workloads = [ObjectName(kind=kind, name=name) for kind, name in self._native.workloads]
        if request.objects:
            changes = remove_objects(self._changes, [*request.objects, *workloads])
            named = {(item.kind, item.name) for item in request.objects}
            response.native_changes.extend(one for one in changes if (one.kind, one.name) in named)

    def _add_result(
        self,
        response: WriteKubernetesObjectsResponse,
        write: KubernetesWrite,
        action: str,
        row: KubernetesObject | None,
    ) -> None:
        if row is not None and write.delete:
            left = self._tx.kubernetes_objects.find(row.id)
            if left is not None and not left.tombstone:
                action, row = "terminating", left
            row = redact(row)
        result = response.results.add(action=action, object=row)
        rights = self._rights
        if (
            row
            and write.subresource
            and rights
            and not rights.allows(object_permission("get", row))
        ):
            result.object.json = encode_object(_subresource_only(object_of(row), write))
            result.object.redacted = True


def identify(
    backend: KubernetesBackend, write: KubernetesWrite, objects: ObjectSet
) -> KubernetesObject:
    """Return a new row with the identity of a write. Raises InvalidInput."""
    resource, is_namespaced = backend.resource_of(write.group, write.kind, objects)
    if not NAME.fullmatch(write.name):
        raise InvalidInput(f"invalid {write.kind} name {write.name!r}", remedy="rename it")
    if is_namespaced and not NAMESPACE.fullmatch(write.namespace):
        raise InvalidInput(f"{display_name(write)}: invalid namespace {write.namespace!r}")
    if write.namespace and not is_namespaced:
        raise InvalidInput(f"{display_name(write)}: a {write.kind} has no namespace")
    return KubernetesObject(
        format=FORMAT,
        group=write.group,
        kind=write.kind,
        resource=resource,
        namespace=write.namespace,
        name=write.name,
    )


def authorize(
    rights: Authorizer | None, write: KubernetesWrite, row: KubernetesObject, *, exists: bool
) -> None:
    """Raise PermissionDenied unless the caller may make this kind of write to `row`."""
    is_update = exists or write.version or write.subresource
    verb = "delete" if write.delete else "update" if is_update else "create"
    require_verb(rights, verb, row, "" if write.delete else write.subresource)


def write_order(write: KubernetesWrite) -> tuple[bool, bool, bool]:
    """Sort key: deletions free names and quota, and some kinds govern the admission of others."""
    is_route = is_gateway_route(write.group, write.kind)
    return not write.delete, write.kind not in GOVERNING_KINDS, is_route


def reject_duplicates(request: WriteKubernetesObjectsRequest) -> None:
    seen: set[str] = set()
    for write in request.writes:
        if key_of(write) in seen:
            raise InvalidInput(f"{display_name(write)} is written twice in one request")
        seen.add(key_of(write))


def check_version(write: KubernetesWrite, old: KubernetesObject | None) -> None:
    name = display_name(write)
    if old is None and (write.version or write.subresource):
        raise NotFound(f"{name} does not exist")
    if old is None or not write.HasField("version") or write.version == old.version:
        return
    if not write.version:
        raise AlreadyExists(f"{name} already exists")
    raise StateConflict(
        f"{name} has been modified",
        remedy="apply your changes to the latest version and try again",
    )


def written_object(write: KubernetesWrite, old: Object | None) -> Object:
    """Return the object that a write asks for. Raises InvalidInput."""
    obj: Any = None
    with suppress(ValueError, RecursionError):
        obj = json.loads(write.json, parse_constant=int, parse_float=_finite)
    if not isinstance(obj, dict) or not isinstance(obj.get("metadata"), dict):
        raise InvalidInput(f"{display_name(write)}: expected a JSON object with metadata")
    metadata = obj["metadata"]
    if write.subresource:
        assert old is not None, "check_version comes first"
        return with_subresource(write, old, obj)
    group = str(obj.get("apiVersion")).rpartition("/")[0]
    found = (group, obj.get("kind"), metadata.get("namespace") or "", metadata.get("name"))
    if found != (write.group, write.kind, write.namespace, write.name):
        raise InvalidInput(
            f"{display_name(write)}: the object has another group, kind, namespace or name"
        )
    if is_secret(write) and isinstance(obj.get("data"), dict) and None in obj["data"].values():
        raise InvalidInput(
            f"{display_name(write)}: data: a value is redacted",
            remedy="give the value of every key",
        )
    return obj


def _finite(text: str) -> float:
    if abs(value := float(text)) == float("inf"):
        raise ValueError(text)
    return value


def with_subresource(write: KubernetesWrite, old: Object, obj: Object) -> Object:
    """Return the stored object with only the written subresource, and its managed fields."""
    path = write.replicas_path or REPLICAS_PATH
    if write.subresource == "status" and not is_secret(write):
        merged = {**old, "status": obj.get("status") or {}}
    elif write.subresource == "scale" and isinstance(obj.get("spec"), dict):
        merged = with_field(old, path, _replicas(obj, path))
    else:
        raise InvalidInput(f"{display_name(write)}: invalid subresource {write.subresource!r}")
    if "managedFields" in obj["metadata"]:
        merged["metadata"] = {**old["metadata"], "managedFields": obj["metadata"]["managedFields"]}
    return merged


def _replicas(obj: Object, path: str) -> Any:
    *parents, name = path.split(".")
    return section_at(obj, tuple(parents)).get(name, 0)


def _subresource_only(obj: Object, write: KubernetesWrite) -> Object:
    metadata = {
        key: obj["metadata"][key] for key in ("name", "namespace") if key in obj["metadata"]
    }
    shown = {"apiVersion": obj["apiVersion"], "kind": obj["kind"], "metadata": metadata}
    if write.subresource == "scale":
        path = write.replicas_path or REPLICAS_PATH
        return with_field(shown, path, _replicas(obj, path))
    return {**shown, "status": obj.get("status")}


def _content(obj: Object) -> Object:
    """Return the fields whose changes count as a new generation."""
    return {key: value for key, value in obj.items() if key not in {"metadata", "status"}}


def _reject_new_finalizers(row: KubernetesObject, old: Object, new: Object) -> None:
    before, after = (set(obj["metadata"].get("finalizers") or ()) for obj in (old, new))
    if added := sorted(after - before):
        raise InvalidInput(
            f"{display_name(row)} is being deleted, so finalizer {added[0]!r} cannot be added"
        )
