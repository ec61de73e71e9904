"""Writes what claims and PersistentVolumes change in volumes, apart from their specs."""

from collections.abc import Iterator, Mapping

from swarmpy.core.model.kubernetes.claims import BOUND_LABEL, has_external_files
from swarmpy.core.model.kubernetes.kubernetes_object import encode_object, object_of
from swarmpy.manager.api.volumes import mark_volume_removing
from swarmpy.manager.kubernetes.derived import Part, native_rows, owners_of
from swarmpy.manager.kubernetes.interface import ObjectSet, VolumeChanges
from swarmpy.pb.objects_pb2 import ClaimState, KubernetesObject, Volume
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.ids import IdSource
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def write_volume_changes(
    tx: Transaction, row: KubernetesObject, changes: VolumeChanges, ids: IdSource
) -> dict[str, ClaimState]:
    """Apply the changes of the mutable `row`. Return the states of the volumes to be created."""
    pending = dict(changes.states)
    for name, state in changes.states.items():
        for stored in native_rows(tx.view, Part("volume", name)):
            pending.pop(name, None)
            with tx.volumes.edit(stored.id) as volume:
                is_released = volume.claim.released and state.released  # its claim may be in `tx`
                volume.claim.CopyFrom(state)
                volume.claim.released = is_released
    for new in changes.create:
        created = Volume(id=ids.new_id())
        created.MergeFrom(new)
        tx.volumes.create(created)
    for removed in changes.remove:
        mark_volume_removing(tx, removed)
    if changes.claim_ref:
        obj = object_of(row)
        obj["spec"]["claimRef"] = changes.claim_ref
        row.json = encode_object(obj)
    return pending


def set_initial_states(tx: Transaction, states: Mapping[str, ClaimState]) -> None:
    """Give the volumes that `tx` creates their states, by name."""
    for old, volume in tx.volumes.written():
        if old is None and volume.spec.name in states:
            volume.claim.CopyFrom(states[volume.spec.name])


def forget_persistent_volume(tx: Transaction, name: str) -> None:
    """End the reservation of a deleted PersistentVolume's share or host path. Deletes no data."""
    for stored in tx.view.volumes.by("persistent_volume", name):
        if stored.removing:
            continue
        if not has_external_files(stored):
            warn(
                f"persistentvolume {name} stays listed while volume {stored.spec.name} has its data"
            )
        elif stored.claim.released:
            mark_volume_removing(tx, stored)
        else:
            with tx.volumes.edit(stored.id) as volume:
                volume.claim.ClearField("reclaim_policy")
                volume.claim.has_claim_ref = False


def affected_by_volume(
    view: View, old: Volume | None, new: Volume | None
) -> Iterator[KubernetesObject]:
    """Yield the objects whose `VolumeChanges` may depend on a change of a volume."""
    if old and new and (old.claim, old.removing) == (new.claim, new.removing):
        return
    objects, volume = ObjectSet(view), new or old
    assert volume is not None, "a change has a row"
    yield from owners_of(view, Part("volume", volume.spec.name))
    name = volume.spec.labels.get(BOUND_LABEL, volume.id)
    yield from filter(None, [objects.get("", "PersistentVolume", "", name)])
    if (stack := view.stacks.find(volume.stack_id)) is not None:
        yield from objects.list("apps", "StatefulSet", stack.name)
