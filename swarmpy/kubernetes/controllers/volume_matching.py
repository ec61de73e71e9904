"""Chooses the PersistentVolume or StorageClass of a claim, including a StatefulSet's claims."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from swarmpy.core.model.kubernetes.claims import BOUND_LABEL, LOCAL_PROVISIONER, PROVISIONED_BY
from swarmpy.core.model.kubernetes.kubernetes_index import section_at
from swarmpy.core.model.kubernetes.kubernetes_object import Object, encode_object, key_of
from swarmpy.core.model.labels import selects
from swarmpy.core.model.service import desired_slots, ordinal_of
from swarmpy.core.model.volumes import claim_name
from swarmpy.kubernetes.controllers.stored import (
    content,
    decoded,
    default_class,
    native_name,
    native_service,
)
from swarmpy.kubernetes.decode.classes import NO_PROVISIONER
from swarmpy.kubernetes.machinery.quantity import parse_quantity
from swarmpy.kubernetes.machinery.schema import get_path
from swarmpy.manager.kubernetes.interface import ObjectSet
from swarmpy.pb.objects_pb2 import KubernetesObject, Service, Volume

CLAIM = "PersistentVolumeClaim"
GROUP = "storage.k8s.io"
DEFAULT_ANNOTATION = "storageclass.kubernetes.io/is-default-class"
CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"
STATIC_CLASSES = frozenset({"", "manual", "local-storage"})
"""Class names that, by convention, have no provisioner unless a StorageClass defines one."""


@dataclass(frozen=True, slots=True)
class ClaimTemplate:
    """One of a StatefulSet's volumeClaimTemplates."""

    owner: KubernetesObject
    claim: KubernetesObject
    """The template as a claim, which is not stored. It has the template's name."""

    @property
    def volume_name(self) -> str:
        """The name of the native template."""
        return f"{native_name(self.owner)}-{self.claim.name}"

    def names_for(self, slot: int) -> tuple[str, str]:
        """Return the native names of a slot's own volume and of the claim that replaces it."""
        task = f"{native_name(self.owner)}-{ordinal_of(slot)}"
        return f"{self.volume_name}-{task}", claim_name(self.volume_name, task)

    def missing_claims(self, objects: ObjectSet) -> Iterator[tuple[int, KubernetesObject]]:
        """Yield each slot that has no volume yet, with its claim."""
        service = native_service(self.owner, objects) or Service(
            spec=decoded(self.owner).builder.stacks[self.owner.namespace].services[0]
        )
        for slot in desired_slots(service):
            if not any(find_volume(name, objects) for name in self.names_for(slot)):
                claim = KubernetesObject()
                claim.CopyFrom(self.claim)
                claim.name = f"{self.claim.name}-{self.owner.name}-{ordinal_of(slot)}"
                yield slot, claim


def claim_templates(row: KubernetesObject) -> Iterator[ClaimTemplate]:
    for template in get_path(content(row), "spec.volumeClaimTemplates") or ():
        name = get_path(template, "metadata.name") or ""
        annotations = section_at(template, ("metadata", "annotations"))
        metadata = {"name": "template", "annotations": annotations}
        obj = {
            "apiVersion": "v1",
            "kind": CLAIM,
            "metadata": metadata,
            "spec": template.get("spec", {}),
        }
        data = encode_object(obj)
        yield ClaimTemplate(
            row, KubernetesObject(kind=CLAIM, namespace=row.namespace, name=name, json=data)
        )


def find_volume(name: str, objects: ObjectSet) -> Volume | None:
    return next((one for one in objects.view.volumes.by("name", name) if not one.removing), None)


def is_settled(volume: Volume) -> bool:
    """Return whether a volume is bound, or may hold data."""
    is_bound = BOUND_LABEL in volume.spec.labels or bool(volume.spec.options)
    return is_bound or bool(volume.node_ids or volume.candidate_node_ids)


def volumes_of(name: str, objects: ObjectSet) -> list[Volume]:
    """Return the native volumes that name a PersistentVolume as theirs, the oldest first."""
    volumes = (
        one for one in objects.view.volumes.by("persistent_volume", name) if not one.removing
    )
    return sorted(volumes, key=lambda volume: (volume.created_at_ms, volume.id))


def is_provisioned(volume: Object) -> bool:
    """Return whether a PersistentVolume only describes a volume that was created for a claim."""
    return section_at(volume, ("metadata", "annotations")).get(PROVISIONED_BY) == LOCAL_PROVISIONER


def reserved_for(volume: Object) -> tuple[str, str] | None:
    """Return the namespace and name in a PersistentVolume's claimRef, if it has one."""
    reference = get_path(volume, "spec.claimRef")
    return (reference.get("namespace", ""), reference.get("name", "")) if reference else None


def class_name_of(obj: Object) -> str | None:
    annotations = section_at(obj, ("metadata", "annotations"))
    name: str | None = annotations.get(CLASS_ANNOTATION, get_path(obj, "spec.storageClassName"))
    return name


def storage_class_of(claim: Object, objects: ObjectSet) -> tuple[str | None, Object | None]:
    """Return the name of a claim's class, or None if it has none, and the class if it exists."""
    name = class_name_of(claim)
    if name is None:
        default = default_class(objects, GROUP, "StorageClass", DEFAULT_ANNOTATION)
        return (default["metadata"]["name"] if default else None), default
    row = objects.get(GROUP, "StorageClass", "", name)
    return name, None if row is None else content(row)


def why_not_provisioned(claim: Object, objects: ObjectSet) -> str:
    """Return why a claim without a PersistentVolume has to wait, or "" if it gets a new volume."""
    name, storage_class = storage_class_of(claim, objects)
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


def free_volumes(objects: ObjectSet) -> list[KubernetesObject]:
    """Return the PersistentVolumes that have no native volume. They may be reserved."""
    return [
        one
        for one in objects.list("", "PersistentVolume", "")
        if not (one.deleted_at_ms or volumes_of(one.name, objects) or is_provisioned(content(one)))
    ]


def match(
    wanted: Sequence[KubernetesObject], objects: ObjectSet
) -> dict[str, KubernetesObject | None]:
    """Return the key of each unbound claim -> its PersistentVolume, at least for those `wanted`.

    Unbound claims choose in a fixed order, so that two derivations never pick the same volume.
    """
    free = free_volumes(objects)
    if not any(any(candidates(claim, free, objects)) for claim in wanted):
        return dict.fromkeys(map(key_of, wanted))
    claims = {key_of(one): one for one in (*_unbound_claims(objects), *wanted)}
    found = {}
    for claim in sorted(claims.values(), key=_binding_order):
        best = min(candidates(claim, free, objects), key=_preference, default=None)
        found[key_of(claim)] = best
        free = [one for one in free if one is not best]
    return found


def _unbound_claims(objects: ObjectSet) -> Iterator[KubernetesObject]:
    for row in objects.list("apps", "StatefulSet"):
        for template in claim_templates(row) if native_service(row, objects) else ():
            yield from (claim for _, claim in template.missing_claims(objects))
    for row in objects.list("", CLAIM):
        volume = find_volume(native_name(row), objects)
        if volume is None or not is_settled(volume):
            yield row


def _binding_order(claim: KubernetesObject) -> tuple[bool, str, int]:
    """Claims that name their volume come first. Those of a StatefulSet are in ordinal order."""
    key = key_of(claim)
    prefix = key.rstrip("0123456789")
    return not get_path(content(claim), "spec.volumeName"), prefix, int(key[len(prefix) :] or -1)


def _preference(row: KubernetesObject) -> tuple[bool, float, str]:
    """Prefer a volume that is reserved for the claim, then the smallest one."""
    volume = content(row)
    size = parse_quantity(get_path(volume, "spec.capacity.storage") or 0)
    return not get_path(volume, "spec.claimRef"), float(size), row.name


def candidates(
    row: KubernetesObject, volumes: Sequence[KubernetesObject], objects: ObjectSet
) -> Iterator[KubernetesObject]:
    """Yield those of the PersistentVolumes that a claim can bind to."""
    claim = content(row)
    wanted = get_path(claim, "spec.volumeName") or None
    class_name = (storage_class_of(claim, objects)[0] or "") if volumes else ""
    for volume in volumes:
        reserved = reserved_for(content(volume))
        if reserved not in {None, (row.namespace, row.name)} or wanted not in {None, volume.name}:
            continue
        is_of_class = (class_name_of(content(volume)) or "") == class_name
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
