"""Binds a PersistentVolumeClaim to a PersistentVolume, or provisions a volume for it.

A binding is recorded in a label of the native volume and is permanent. A provisioned volume is only
replaced by a PersistentVolume as long as no pod has used it, so no derivation ever hides data.
"""

from __future__ import annotations

from collections.abc import Iterator

from swarmpy.core.model.claims import BOUND_LABEL
from swarmpy.core.model.kubernetes_index import section_at
from swarmpy.core.model.kubernetes_object import Object, key_of
from swarmpy.core.model.labels import selects
from swarmpy.kubernetes.controllers.stored import content, decoded, default_class, native_name
from swarmpy.kubernetes.decode.classes import NO_PROVISIONER
from swarmpy.kubernetes.machinery.quantity import parse_quantity
from swarmpy.kubernetes.machinery.schema import get_path
from swarmpy.manager.kubernetes.interface import Derivation, ObjectSet
from swarmpy.pb.objects_pb2 import KubernetesObject, Volume
from swarmpy.pb.specs_pb2 import VolumeSpec

GROUP = "storage.k8s.io"
DEFAULT_ANNOTATION = "storageclass.kubernetes.io/is-default-class"
CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"
RECLAIM_LABEL = "swarmpy.io/reclaim-policy"
"""On a native volume: "Retain" if the volume outlives its claim."""
STATIC_CLASSES = frozenset({"", "manual", "local-storage"})
"""Class names that, by convention, have no provisioner unless a StorageClass defines one."""


def derive_claim(row: KubernetesObject, objects: ObjectSet) -> Derivation:
    request = decoded(row).builder.unresolved_request()
    spec = request.stacks[0].volumes[0]
    for label in (BOUND_LABEL, RECLAIM_LABEL):
        spec.labels.pop(label, None)
    existing = _native_volume(row, objects)
    if existing is not None and _is_settled(existing):
        _keep_location(spec, existing.spec)
        return Derivation(request)
    claim = content(row)
    if (volume := _match(row, objects)) is not None:
        source = decoded(volume).builder.persistent_volumes[0]
        spec.options.update(source.options)
        spec.scope = source.scope
        spec.labels[BOUND_LABEL] = volume.name
        if not source.options:
            spec.labels[RECLAIM_LABEL] = "Retain"  # Its data is in the native volume.
        return Derivation(request)
    name, storage_class = _storage_class(claim, objects)
    if waiting := _why_not_provisioned(claim, name, storage_class):
        return Derivation(None, waiting, "FailedBinding")
    if storage_class and storage_class.get("reclaimPolicy") == "Retain":
        spec.labels[RECLAIM_LABEL] = "Retain"
    warning = f'spec.storageClassName: no StorageClass "{name}" exists; a local volume is used'
    return Derivation(request, warnings=(warning,) if name and not storage_class else ())


def _native_volume(row: KubernetesObject, objects: ObjectSet) -> Volume | None:
    rows = objects.view.volumes.by("name", native_name(row))
    return next((volume for volume in rows if not volume.removing), None)


def _is_settled(volume: Volume) -> bool:
    """Return whether a volume is bound, or may hold data."""
    is_bound = BOUND_LABEL in volume.spec.labels or bool(volume.spec.options)
    return is_bound or bool(volume.node_ids or volume.candidate_node_ids)


def _keep_location(spec: VolumeSpec, existing: VolumeSpec) -> None:
    spec.driver, spec.scope = existing.driver, existing.scope
    spec.options.update(existing.options)
    for label in (BOUND_LABEL, RECLAIM_LABEL):
        if label in existing.labels:
            spec.labels[label] = existing.labels[label]


def _class_name(obj: Object) -> str | None:
    annotations = section_at(obj, ("metadata", "annotations"))
    name: str | None = annotations.get(CLASS_ANNOTATION, get_path(obj, "spec.storageClassName"))
    return name


def _storage_class(claim: Object, objects: ObjectSet) -> tuple[str | None, Object | None]:
    """Return the name of a claim's class, or None if it has none, and the class if it exists."""
    name = _class_name(claim)
    if name is None:
        default = default_class(objects, GROUP, "StorageClass", DEFAULT_ANNOTATION)
        return (default["metadata"]["name"] if default else None), default
    row = objects.get(GROUP, "StorageClass", "", name)
    return name, None if row is None else content(row)


def _why_not_provisioned(claim: Object, name: str | None, storage_class: Object | None) -> str:
    if wanted := get_path(claim, "spec.volumeName"):
        return f'persistentvolume "{wanted}" not found, or bound to another claim'
    if get_path(claim, "spec.selector"):
        return "no available persistent volume matches the claim's selector"
    is_static = (
        storage_class["provisioner"] == NO_PROVISIONER if storage_class else name in STATIC_CLASSES
    )
    if is_static:
        return f'no available persistent volume of storage class "{name}" fits this claim'
    return ""


def _match(row: KubernetesObject, objects: ObjectSet) -> KubernetesObject | None:
    """Return the PersistentVolume for an unbound claim.

    Unbound claims choose in a fixed order, so that two derivations never pick the same volume.
    """
    volumes = [one for one in objects.list("", "PersistentVolume", "") if not one.deleted_at_ms]
    if next(_candidates(row, volumes, objects), None) is None:
        return None
    taken = {one.spec.labels.get(BOUND_LABEL) for one in objects.view.volumes if not one.removing}
    claims = {key_of(one): one for one in objects.list("", "PersistentVolumeClaim")}
    claims[key_of(row)] = row
    for claim in sorted(claims.values(), key=_binding_order):
        existing = _native_volume(claim, objects)
        if existing is None or not _is_settled(existing):
            free = (one for one in volumes if one.name not in taken)
            best = min(_candidates(claim, list(free), objects), key=_preference, default=None)
            if claim is row:
                return best
            taken.add(best.name if best else None)
    return None


def _binding_order(claim: KubernetesObject) -> tuple[bool, str]:
    return not get_path(content(claim), "spec.volumeName"), key_of(claim)


def _preference(row: KubernetesObject) -> tuple[bool, float, str]:
    """Prefer a volume that is reserved for the claim, then the smallest one."""
    volume = content(row)
    size = parse_quantity(get_path(volume, "spec.capacity.storage") or 0)
    return not get_path(volume, "spec.claimRef"), float(size), row.name


def _candidates(
    row: KubernetesObject, volumes: list[KubernetesObject], objects: ObjectSet
) -> Iterator[KubernetesObject]:
    claim = content(row)
    wanted = get_path(claim, "spec.volumeName")
    class_name = (_storage_class(claim, objects)[0] or "") if volumes else ""
    for volume in volumes:
        reserved = get_path(content(volume), "spec.claimRef") or {}
        owner = reserved.get("namespace"), reserved.get("name")
        if (reserved and owner != (row.namespace, row.name)) or wanted not in {None, volume.name}:
            continue
        is_of_class = (_class_name(content(volume)) or "") == class_name
        if wanted or reserved or (is_of_class and _satisfies(volume, row)):
            yield volume


def _satisfies(volume_row: KubernetesObject, claim_row: KubernetesObject) -> bool:
    """Return whether a volume has the size, access modes and labels that a claim requests."""
    volume, claim = content(volume_row), content(claim_row)
    size = parse_quantity(get_path(claim, "spec.resources.requests.storage") or 0)
    modes = set(get_path(claim, "spec.accessModes") or ())
    selector = decoded(claim_row).builder.claims[0].selector
    return (
        parse_quantity(get_path(volume, "spec.capacity.storage") or 0) >= size
        and modes <= set(get_path(volume, "spec.accessModes") or ())
        and selects(selector, section_at(volume, ("metadata", "labels")))
    )
