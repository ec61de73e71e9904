"""Binds the volumes of a task to its node, in the transaction that assigns the task."""

from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.standby import wanted_storage
from swarmpy.core.model.volumes import (
    VolumeUse,
    data_kind,
    is_held,
    is_per_node,
    is_slot_volume,
    names_of,
    new_volume,
    node_affinity_of,
    volume_uses,
)
from swarmpy.core.storage.anonymous import give_to, is_needed_again
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.store.ids import IdSource
from swarmpy.store.transaction import Transaction


def claim_volumes(tx: Transaction, task: Task, node_id: str, ids: IdSource) -> bool:
    """Bind a task's volumes to a node. Return False if one is held, missing or bound elsewhere.

    `task` is the object being written, and the ids of its volumes are recorded in it.
    """
    used = volume_uses(task, volume_finder(tx.view)) if tx.view.volumes else []
    if not (used or task.anonymous_volumes):
        return True
    used = [use for use in used if not _starts_without(tx, task, use, node_id)]
    if any(map(must_wait, used)):
        return False
    if not set(node_affinity_of(used)) <= set(task.volume_constraints):
        return False  # a claim got its PersistentVolume after the task was allocated
    claimed: dict[str, str] = {}
    for use in used:
        needs_claim = use.volume is None or use.volume.claim.released
        if use.has_name_conflict or (needs_claim and _is_service_removing(tx, task)):
            return False
        tx.volumes.check(use.declared.id)
        if use.volume is None:
            volume = new_volume(use, task)
            volume.id = ids.new_id()
            volume.node_ids.append(node_id)
            volume.storage = wanted_storage(volume)
            volume.has_sub_paths &= not _is_first_release_pod(task)
            claimed[use.source] = tx.volumes.create(volume).id
            continue
        row = tx.volumes.find(use.volume.id)
        assert row is not None, "it is in the view"
        tx.volumes.check(row.id)  # it may be reattached before this transaction is applied
        holders = row.node_ids or row.candidate_node_ids
        if not is_per_node(row) and holders and node_id not in holders:
            return False
        _bind_volume(tx, row, use.source, task, node_id)
        claimed[use.source] = row.id
    task.volumes.update(claimed)
    for target, name in sorted(task.anonymous_volumes.items()):
        task.anonymous_volumes[target] = name if name in claimed else ""
        if name in claimed and data_kind(tx.view.volumes.get(claimed[name])).is_anonymous:
            with tx.volumes.edit(claimed[name]) as volume:
                give_to(volume, task)
                volume.stack_id = tx.view.services.get(task.service_id).stack_id
    return True


def _starts_without(tx: Transaction, task: Task, use: VolumeUse, node_id: str) -> bool:
    """Return whether a task does without an optional anonymous volume that the node lacks."""
    row = use.declared
    if not use.is_optional or (node_id in row.node_ids and not row.missing):
        return False
    tx.volumes.check(row.id)
    service = None if task.workload else tx.view.services.find(task.service_id)
    return not (service and node_id in row.node_ids and is_needed_again(row, service))


def must_wait(use: VolumeUse) -> bool:
    row = use.volume
    return row is not None and (is_held(row) or bool(row.missing) or row.HasField("restore"))


def _is_service_removing(tx: Transaction, task: Task) -> bool:
    """A slot volume that was just removed with its service must not be created again."""
    tx.services.check(task.service_id)
    service = tx.view.services.find(task.service_id)
    return service is not None and service.removing


def _bind_volume(tx: Transaction, row: Volume, source: str, task: Task, node_id: str) -> None:
    """Record a volume's node and its current owner, since its service may have been recreated."""
    is_per_slot = is_slot_volume(row) and source not in names_of(row)
    has_new_owner = row.claim.released or (is_per_slot and row.service_id != task.service_id)
    if node_id in row.node_ids and not has_new_owner:
        return
    with tx.volumes.edit(row.id) as volume:
        if has_new_owner and (template := volume_finder(tx.view)(source)) is not None:
            if row.claim.released:
                volume.claim.released, volume.stack_id = False, template.stack_id
            if is_per_slot:
                volume.spec.when_deleted = template.spec.when_deleted
                volume.spec.when_scaled = template.spec.when_scaled
        if not volume.node_ids and _is_first_release_pod(task):
            volume.has_sub_paths = False
        if not (volume.node_ids or volume.candidate_node_ids or is_per_node(volume)):
            volume.storage = wanted_storage(volume)  # there is no data to convert yet
        if node_id not in volume.node_ids:
            volume.node_ids.append(node_id)
        if node_id in volume.candidate_node_ids:
            volume.candidate_node_ids.remove(node_id)
            volume.found_identities.pop(node_id, None)
        if is_per_slot:
            volume.service_id, volume.slot = task.service_id, task.slot


def _is_first_release_pod(task: Task) -> bool:
    """Return whether the first release decoded this pod, and so left out its sub-paths."""
    return not follows_kubernetes_rules(task.spec) and any(
        one.expands for one in task.spec.containers
    )
