"""Builds stored objects from native ones: once to migrate them, and after a native change.

Both use the encoders, which cannot express every field. The manager therefore keeps each native
field until its derivation changes.
"""

from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any, Final

from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.model.kubernetes.kubernetes_object import LAST_APPLIED, Object
from swarmpy.core.model.service import is_bare, kind_of
from swarmpy.core.model.volumes import data_kind
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.built_in import is_built_in
from swarmpy.kubernetes.encode.cluster import ClusterView
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.metadata import metadata, omit_empty
from swarmpy.kubernetes.encode.stored import REVISION
from swarmpy.kubernetes.encode.workload import written_template
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.kubernetes.machinery.immutable import MIGRATED
from swarmpy.kubernetes.machinery.managed_fields import track_update
from swarmpy.kubernetes.machinery.patch import (
    encode_last_applied,
    strategic_merge_patch,
    three_way_patch,
)
from swarmpy.kubernetes.machinery.schema import get_path
from swarmpy.kubernetes.migration_candidates import KINDS_OF_TABLE, candidates
from swarmpy.pb.objects_pb2 import Service, Volume
from swarmpy.pb.specs_pb2 import VOLUME_RETENTION_DELETE
from swarmpy.store.view import View

FIELD_MANAGER: Final = "kubectl-client-side-apply"
"""kubectl moves this manager's fields to its own on the first server-side apply."""


def unmigrated(view: View, namespace: str) -> Iterator[Object]:
    """Yield an object for what ApplyObjects created in a namespace, or at cluster scope for ""."""
    stacks = view.stacks.by("name", namespace)
    for table, rows in candidates(view, namespace):
        swarm = _cluster_view({"stacks": stacks, table: rows})
        ids = {row.id: row for row in rows}
        for kind in KINDS_OF_TABLE[table]:
            for obj in _encoded(swarm, kind):
                if row := ids.get(obj["metadata"]["uid"]):  # not a built-in role
                    manifest = _manifest(obj)
                    if kind == "StatefulSet":
                        _restore_claim_templates(
                            manifest, row, view.volumes.by("stack_id", row.stack_id)
                        )
                    yield from _as_stored(manifest, row.created_at_ms)


def _cluster_view(tables: Mapping[str, Iterable[Any]]) -> ClusterView:
    cache = ObjectCache()
    for table, rows in tables.items():
        cache.tables[table] = {row.id: row for row in rows}
    return ClusterView(cache)


def _encoded(swarm: ClusterView, kind: str) -> Iterator[Object]:
    if kind != "Pod":
        yield from (obj for obj in find_kind(kind).objects(swarm) if not is_built_in(obj))
        return
    for service in filter(is_bare, swarm.rows("services")):  # the encoder of pods needs a task
        pod = swarm.template(service).to_object()
        name, namespace = (
            swarm.name(service.spec.name, service.stack_id),
            swarm.namespace(service.stack_id),
        )
        meta = {**pod["metadata"], **metadata(service, name, namespace=namespace)}
        yield {"apiVersion": "v1", "kind": kind_of(service), "metadata": meta, "spec": pod["spec"]}


def _manifest(encoded: Object) -> Object:
    """Return an encoded object without what the swarm computes."""
    obj = {key: value for key, value in encoded.items() if key != "status"}
    meta, spec = encoded["metadata"], obj.get("spec", {})
    annotations = {
        key: text for key, text in meta.get("annotations", {}).items() if key != REVISION
    }
    obj["metadata"] = omit_empty(
        name=meta["name"],
        namespace=meta.get("namespace"),
        labels=meta.get("labels"),
        annotations=annotations,
    )
    match obj["kind"]:
        case "Service":
            if spec.get("clusterIP") != "None":
                spec.pop("clusterIP", None)
            for port in spec.get("ports", ()):
                if port.get("nodePort") == port["port"]:
                    del port["nodePort"]
        case "PersistentVolumeClaim":
            obj["spec"] = {"accessModes": spec["accessModes"]}
        case "Job":
            spec.pop("selector", None)
        case "ReplicationController":
            spec["selector"] = spec["selector"].get("matchLabels", spec["selector"])
        case _:
            pass
    return obj


def _restore_claim_templates(obj: Object, service: Service, volumes: Iterable[Volume]) -> None:
    """Turn the claims of a StatefulSet's per-slot volumes back into volumeClaimTemplates."""
    spec, pod = obj["spec"], obj["spec"]["template"]["spec"]
    prefix = f"{service.spec.name}-"
    templates = {
        volume.spec.name.removeprefix(f"{obj['metadata']['namespace']}_"): volume.spec
        for volume in volumes
        if data_kind(volume).is_per_slot and not volume.made_like
        if volume.spec.name.startswith(prefix)
    }
    for volume in list(pod.get("volumes", ())):
        template = templates.get(get_path(volume, "persistentVolumeClaim.claimName"))
        if template is None:
            continue
        name = template.name.removeprefix(prefix)
        pod["volumes"].remove(volume)
        for container in (*pod.get("initContainers", ()), *pod["containers"]):
            for mount in container.get("volumeMounts", ()):
                if mount["name"] == volume["name"]:
                    mount["name"] = name
        spec.setdefault("volumeClaimTemplates", []).append(
            {
                "metadata": omit_empty(name=name, labels=dict(template.labels)),
                "spec": {"accessModes": ["ReadWriteOnce"]},
            }
        )
        retention = {"whenDeleted": template.when_deleted, "whenScaled": template.when_scaled}
        spec["persistentVolumeClaimRetentionPolicy"] = {
            event: "Delete" if value == VOLUME_RETENTION_DELETE else "Retain"
            for event, value in retention.items()
        }


def _as_stored(manifest: Object, created_at_ms: int) -> Iterator[Object]:
    """Yield the defaulted object, as if `kubectl apply` had created it, unless it is invalid.

    The next apply therefore removes what the encoder spelled differently, and the marker that
    allows it to correct immutable fields. As before, it keeps the scale, node ports, and labels
    and annotations that it does not mention.
    """
    meta, marker = manifest["metadata"], {MIGRATED: "true"}
    names = omit_empty(name=meta["name"], namespace=meta.get("namespace"))
    applied = {**manifest, "metadata": {**names, "annotations": marker}}
    if spec := manifest.get("spec"):
        applied["spec"] = {key: value for key, value in spec.items() if key != "replicas"}
        if manifest["kind"] == "Service" and "ports" in spec:
            applied["spec"]["ports"] = [
                {key: value for key, value in port.items() if key != "nodePort"}
                for port in spec["ports"]
            ]
    annotations = {
        **meta.get("annotations", {}),
        **marker,
        LAST_APPLIED: encode_last_applied(applied),
    }
    try:
        obj = apply_defaults({**manifest, "metadata": {**meta, "annotations": annotations}})
        obj.pop("status", None)
        created = datetime.fromtimestamp(created_at_ms // 1000, UTC)
        yield track_update(None, obj, manager=FIELD_MANAGER, now=created)
    except InvalidInput:
        return


def with_native_changes(obj: Object, before: View, after: View) -> Object | None:
    """Return `obj` patched with the difference between two states of its native objects.

    Return None for a Secret, which is write-only from then on, and if the patch does not apply.
    """
    if obj["kind"] == "Secret":
        return None
    old, new = (_current_manifest(obj, view) for view in (before, after))
    if old is None or new is None:
        return None
    if old == new:
        return obj
    if obj["kind"] != "Service" and "selector" in new.get("spec", {}):
        new["spec"]["selector"] = old["spec"]["selector"]
    try:
        patch = _without_order(three_way_patch(old, new, old))
        patched = strategic_merge_patch(obj, patch)
        if (template := _written_template(after)) not in (None, _written_template(before)):
            patched["spec"]["template"] = template  # a rollback restores it exactly
        patched = apply_defaults(patched)
    except InvalidInput:
        return None
    if "status" not in obj:
        patched.pop("status", None)
    return patched


def _written_template(view: View) -> Object | None:
    templates = (written_template(service.spec.annotations) for service in view.services)
    return next(templates, None)


def _current_manifest(obj: Object, view: View) -> Object | None:
    swarm = _cluster_view({table: view.table(table) for table in ("stacks", *KINDS_OF_TABLE)})
    for encoded in _encoded(swarm, obj["kind"]):
        if encoded["metadata"]["name"] == obj["metadata"]["name"]:
            return _manifest(encoded)
    return None


def _without_order(patch: Any) -> Any:
    """Drop the order directives, which name list items as the encoder does."""
    if isinstance(patch, dict):
        return {
            key: _without_order(value)
            for key, value in patch.items()
            if not key.startswith("$setElementOrder/")
        }
    return [_without_order(item) for item in patch] if isinstance(patch, list) else patch
