"""Applies a stored PersistentVolume to its native volume, and records the claim in its claimRef.

The claimRef reserves the files of a share or host path even after the native volume is removed. As
in Kubernetes, an administrator removes it to make a released PersistentVolume available.
"""

from swarmpy.core.model.kubernetes.claims import claim_of, has_external_files
from swarmpy.core.model.kubernetes.kubernetes_object import Object
from swarmpy.kubernetes.controllers.stored import content, decoded
from swarmpy.kubernetes.controllers.volume_matching import (
    CLAIM,
    class_name_of,
    is_provisioned,
    reserved_for,
    volumes_of,
)
from swarmpy.kubernetes.encode.volume import reclaim_policy
from swarmpy.kubernetes.machinery.schema import get_path
from swarmpy.manager.kubernetes.interface import Derivation, ObjectSet, VolumeChanges
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.objects_pb2 import (
    RECLAIM_POLICY_DELETE,
    RECLAIM_POLICY_RETAIN,
    ClaimState,
    KubernetesObject,
    Volume,
)


def derive_volume(row: KubernetesObject, objects: ObjectSet) -> Derivation:
    obj, changes = content(row), VolumeChanges()
    result = Derivation(ApplyObjectsRequest(), volumes=changes)
    volume, reserved = _native_volume(obj, objects), reserved_for(obj)
    if volume is None:
        was_deleted = reclaim_policy(obj) == "Delete" and get_path(obj, "spec.claimRef.uid")
        changes.is_reclaimed = bool(was_deleted) or is_provisioned(obj)
        return result
    namespace, name = claim = _claim_of(volume, objects)
    stored_claim = objects.get("", CLAIM, namespace, name)
    state = state_from_volume(volume, row)
    is_offered = reserved != claim and (reserved is not None or state.has_claim_ref)
    is_kept = not is_offered if has_external_files(volume) else reclaim_policy(obj) == "Retain"
    if state.released and stored_claim is None and not is_kept:
        changes.remove.append(volume)
        return result
    if reserved is None or (reserved == claim and not state.released):
        uid = (stored_claim or volume).id
        reference = {
            "apiVersion": "v1",
            "kind": CLAIM,
            "namespace": namespace,
            "name": name,
            "uid": uid,
        }
        changes.claim_ref = None if reference == get_path(obj, "spec.claimRef") else reference
    state.has_claim_ref = reserved in {None, claim}
    changes.set_state(volume, state)
    return result


def state_from_volume(volume: Volume, row: KubernetesObject) -> ClaimState:
    """Return the state that a native volume gets from the PersistentVolume in `row`."""
    deletes = reclaim_policy(content(row)) == "Delete" and not has_external_files(volume)
    return ClaimState(
        reclaim_policy=RECLAIM_POLICY_DELETE if deletes else RECLAIM_POLICY_RETAIN,
        constraints=decoded(row).builder.persistent_volumes[0].constraints,
        storage_class=class_name_of(content(row)) or "",
        released=volume.claim.released,
        has_claim_ref=volume.claim.has_claim_ref,
    )


def keep_claim_ref(obj: Object, old: Object, objects: ObjectSet) -> tuple[Object, str]:
    """Return an updated PersistentVolume with the claimRef that it has to keep, and any warning.

    The claimRef is kept while the claim exists, and while the data is in the native volume.
    """
    volume, reserved = _native_volume(old, objects), reserved_for(old)
    if volume is None or reserved != _claim_of(volume, objects):
        return obj, ""
    is_released = volume.claim.released
    if is_released and has_external_files(volume):
        return obj, ""
    kept = obj | {"spec": obj["spec"] | {"claimRef": old["spec"]["claimRef"]}}
    if reserved_for(obj) == reserved or (reserved_for(obj) is None and not is_released):
        return kept, ""
    return kept, (
        f"spec.claimRef: the volume stays reserved for the claim {'/'.join(reserved)}; to give its "
        "data to another claim, use swarmpy volume backup and swarmpy volume restore"
    )


def _claim_of(volume: Volume, objects: ObjectSet) -> tuple[str, str]:
    return claim_of(volume, objects.view.stacks.find(volume.stack_id))


def _native_volume(obj: Object, objects: ObjectSet) -> Volume | None:
    """Any volume can have the label that names a PersistentVolume, so prefer its claim's."""
    volumes = volumes_of(obj["metadata"]["name"], objects)
    return min(volumes, key=lambda one: _claim_of(one, objects) != reserved_for(obj), default=None)
