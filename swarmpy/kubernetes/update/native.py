"""Writes to objects that are only views of what Compose, the CLI or the SDK made.

An edit is applied to the native spec, which keeps the fields that the view does not show.
Kubernetes' rules apply, so each write accepts all risks.
"""

import copy
import json
import re
from collections.abc import Awaitable, Callable
from typing import Any

from swarmpy.client.client import Client
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.findings.risks import RISKS
from swarmpy.core.model.file_versions import family_of
from swarmpy.core.model.kubernetes.kubernetes_object import LAST_APPLIED, resource_version
from swarmpy.core.model.service import can_be_scaled
from swarmpy.errors import InvalidInput, InvalidManifest
from swarmpy.kubernetes.decode.kinds import KINDS as MANIFEST_KINDS
from swarmpy.kubernetes.decode.load import UNKNOWN_FIELD, LoadedObjects, UnknownFields, load_objects
from swarmpy.kubernetes.decode.restrictions import refuse_restrictions
from swarmpy.kubernetes.encode.built_in import is_built_in
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.kind import Entry, ResourceType
from swarmpy.kubernetes.update.conversion import from_current
from swarmpy.kubernetes.update.merge import merge_changes
from swarmpy.kubernetes.update.node_change import change_node
from swarmpy.kubernetes.update.prepare import WriteOptions, last_applied
from swarmpy.kubernetes.update.resource import ResourcePath, fetch_snapshot
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import (
    APPLY_MODE_REPLACE,
    ApplyObjectsRequest,
)
from swarmpy.pb.objects_pb2 import Config
from swarmpy.pb.specs_pb2 import StackSpec

STACK_FIELDS = {
    "services": "services",
    "cron_jobs": "cron_jobs",
    "configs": "configs",
    "load_balancers": "load_balancers",
    "network_policies": "network_policies",
}
"""Store table -> the StackSpec field that holds its specs."""
EDITED_FIELDS = {**STACK_FIELDS, "volumes": "volumes"}
"""A client-side apply stores a claim, but any other edit changes the volume behind it."""
RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"
"""The template annotation that `kubectl rollout restart` sets to replace all pods."""
PART_OF_SERVICE = frozenset({"HorizontalPodAutoscaler", "PodDisruptionBudget"})
"""Kinds that are settings of a service and share its ID."""
STORED_ONLY = frozenset({"IngressClass", "LimitRange", "ResourceQuota", "StorageClass"})
"""Kinds that have no effect unless they are stored."""
_SOURCE = "request"
_POSITION_PREFIX = re.compile(rf"^{_SOURCE}:\d+(:\d+)? ", re.MULTILINE)

RolloutAction = Callable[[Client, str], Awaitable[object]]


def _has_decoder(kind: ResourceType) -> bool:
    """Return whether objects of a kind can be decoded into native specs."""
    return kind.name in MANIFEST_KINDS.keys() - STORED_ONLY and not kind.custom_versions


def is_replaced_by_apply(cache: ObjectCache, entry: Entry, after: Object) -> bool:
    """Return whether a client-side apply should store a new object instead of editing the view."""
    if last_applied(after) is None:
        return False
    is_editable = any(entry.native_id in cache.tables[table] for table in STACK_FIELDS)
    is_outside = "namespace" in after["metadata"] and ClusterView(cache).has_no_stack(entry.object)
    if "deletionTimestamp" in entry.object["metadata"]:
        return True
    return not (is_editable or is_outside or after["kind"] in {"Node", "Pod"})


async def _replace(client: Client, obj: Object, options: WriteOptions) -> list[str]:
    """Replace the native objects behind a view. Return any warnings."""
    loaded = _load(obj, options)
    request = loaded.builder.request()
    request.mode, request.dry_run = APPLY_MODE_REPLACE, options.dry_run
    request.accept[:] = RISKS
    await client.apply_objects(request)
    return [_POSITION_PREFIX.sub("", warning) for warning in loaded.warnings]


async def change(
    client: Client, resource: ResourcePath, entry: Entry, after: Object, options: WriteOptions
) -> list[str]:
    """Apply the differences between a view and its edited copy. Return any warnings.

    Raises:
        InvalidInput: the object cannot be changed, or the change is invalid.
        Conflict: the object was changed concurrently.
    """
    kind, before = resource.kind, from_current(entry.object, resource.api_version)
    after = copy.deepcopy(after)
    annotations = after["metadata"].get("annotations") or {}
    if annotations.pop(LAST_APPLIED, None) and not annotations:
        del after["metadata"]["annotations"]
    if is_built_in(before) or (kind.name != "Node" and not _has_decoder(kind)):
        raise InvalidInput(f"this {kind.name} is computed by the swarm and cannot be changed")
    warnings = [] if kind.name == "Node" else _load(after, options).warnings
    if options.dry_run:
        await client.check_access(resource.permission("patch"), enforce=True)
    if kind.name == "Node":
        if not options.dry_run:
            await change_node(client, before, after)
        return []
    actions = _extract_rollout_actions(before, after)
    if after != before:
        tables = EDITED_FIELDS if kind.name == "PersistentVolumeClaim" else STACK_FIELDS
        cache = await fetch_snapshot(client, resource, "get", tables)
        is_editable = any(entry.native_id in cache.tables[table] for table in tables)
        if kind.name == "Pod" or (is_editable and kind.name not in PART_OF_SERVICE):
            await _write_back(client, cache, before, json.dumps(after), options)
        else:
            return await _replace(client, after, options)
    for action in () if options.dry_run else actions:
        await action(client, entry.native_id)
    return [_POSITION_PREFIX.sub("", text) for text in warnings if UNKNOWN_FIELD in text]


async def scale(
    client: Client, cache: ObjectCache, entry: Entry, replicas: int, options: WriteOptions
) -> str:
    """Scale the service behind an object and return its new version. Raises InvalidInput."""
    service, obj = cache.services.get(entry.native_id), entry.object
    if service is None or not can_be_scaled(service):
        raise InvalidInput(
            f"{obj['kind']} {obj['metadata']['name']} cannot be scaled",
            remedy="scale a Deployment, a StatefulSet or a ReplicaSet that has no owner",
        )
    if not options.dry_run:
        return resource_version(
            (await client.scale(service.id, replicas, accept=list(RISKS))).version
        )
    question = AccessQuestion(
        verb="patch",
        resource=f"{obj['kind'].lower()}s/scale",
        namespace=obj["metadata"]["namespace"],
        name=obj["metadata"]["name"],
    )
    await client.check_access(question, enforce=True)
    return resource_version(service.version)


def _load(obj: Object, options: WriteOptions) -> LoadedObjects:
    """Decode one object, without positions in error messages. Raises InvalidManifest."""
    try:
        loaded = load_objects([(_SOURCE, json.dumps(obj))], unknown_fields=options.unknown_fields)
    except InvalidManifest as error:
        message = _POSITION_PREFIX.sub("", error.message)
        raise InvalidManifest(message, remedy=error.remedy) from error
    refuse_restrictions(obj["kind"], loaded.unenforced)
    return loaded


def _extract_rollout_actions(before: Object, after: Object) -> list[RolloutAction]:
    """Convert changes to `paused` and `restartedAt` into client calls, and undo them in `after`."""
    actions: list[RolloutAction] = []
    old_spec, new_spec = before.get("spec", {}), after.get("spec", {})
    if old_spec.get("paused", False) != new_spec.get("paused", False):
        actions.append(Client.pause if new_spec.pop("paused", False) else Client.resume)
        if "paused" in old_spec:
            new_spec["paused"] = old_spec["paused"]
    metadata = new_spec.get("template", {}).get("metadata", {})
    if RESTARTED_AT in metadata.get("annotations", {}):
        actions.append(Client.restart)
        del metadata["annotations"][RESTARTED_AT]
        if not metadata["annotations"]:
            del metadata["annotations"]
    return actions


async def _write_back(
    client: Client, cache: ObjectCache, before: Object, after: str, options: WriteOptions
) -> None:
    """Merge the differences between `before` and the manifest `after` into the native spec."""
    reason, dry_run, unknown_fields = options.reason, options.dry_run, options.unknown_fields
    uid = before["metadata"]["uid"]
    table = next((one for one in EDITED_FIELDS if uid in cache.tables[one]), None)
    is_owned = before["kind"] == "Pod" or (before["kind"] == "Service" and table == "services")
    if table is None or is_owned:
        raise InvalidInput(
            f"a {before['kind']} cannot be changed", remedy="change the object that owns it"
        )
    row = cache.tables[table][uid]
    spec = type(row.spec)()
    spec.CopyFrom(row.spec)
    name = before["metadata"]["name"]
    old, new = (
        _decode_spec(name, text, table, unknown_fields) for text in (json.dumps(before), after)
    )
    merge_changes(old, new, spec)
    spec.name = family_of(row) if isinstance(row, Config) else row.spec.name
    if table in {"configs", "network_policies", "volumes"}:
        if not row.stack_id:
            raise InvalidInput(
                f"{spec.name} is not in a stack", remedy="change it with its swarmpy command"
            )
        stack = StackSpec(name=cache.tables["stacks"][row.stack_id].name)
        getattr(stack, EDITED_FIELDS[table]).append(spec)
        request = ApplyObjectsRequest(stacks=[stack], reason=reason, dry_run=dry_run, accept=RISKS)
        await client.apply_objects(request)
    elif dry_run:
        return
    elif table == "services":
        await client.update_service(
            uid, spec, version=row.version, reason=reason, accept=list(RISKS)
        )
    elif table == "cron_jobs":
        await client.update_cron_job(uid, spec, version=row.version)
    else:
        await client.update_load_balancer(spec, version=row.version)


def _decode_spec(name: str, manifest: str, table: str, unknown_fields: UnknownFields) -> Any:
    """Decode a manifest with one object into its spec. Raises InvalidManifest."""
    [stack] = load_objects(
        [(name, manifest)], unknown_fields=unknown_fields
    ).builder.stacks.values()
    [spec] = getattr(stack, EDITED_FIELDS[table])
    return spec
