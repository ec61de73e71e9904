"""Decides whether a node still has the data that a bound volume's tasks wrote.

A runtime gives each volume an identity, which changes if the volume is removed and created again.
`Volume.identity` is

    ""      no task has used the volume; its node creates it, or adopts the one that it has
    ANY     the data must exist, but its identity is not known; its node adopts it
    other   the node must have a volume with this identity

The agent checks this before each container starts (agent/storage/volume_guard.py). The leader sets
`Volume.missing` from the node's inventory (manager/storage/volumes/inventory.py).
"""

from collections.abc import Collection, Iterable, Iterator

from swarmpy.core.findings.causes import cause_in, cause_of, coded
from swarmpy.core.model.actions import (
    Action,
    CreateTask,
    SetDesiredState,
    SetVolumeIdentity,
    SetVolumeStorage,
)
from swarmpy.core.model.events import node_name, volume_event
from swarmpy.core.model.node import has_duplicate
from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.task import should_run
from swarmpy.core.model.volumes import (
    ANY_IDENTITY,
    EXTERNAL_IDENTITY,
    GENERATED_NAME,
    has_plain_name,
    is_per_node,
    missing_reason,
)
from swarmpy.core.storage.volumes.hold import TaskLookup, replacement_of
from swarmpy.errors import WrongState
from swarmpy.pb.causes_pb2 import CAUSE_DUPLICATE_NODE
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.standby_pb2 import VOLUME_STORAGE_DIRECTORY, VOLUME_STORAGE_SUBVOLUME
from swarmpy.pb.types_pb2 import TASK_STATE_SHUTDOWN, TASK_STATE_STARTING


def is_known(identity: str) -> bool:
    return identity not in {"", ANY_IDENTITY}


def mismatch(expected: str, found: str) -> str:
    """Return what is wrong with a node's volume, or "". `found` is empty if there is none."""
    if expected and not found:
        return "was removed"
    return "was replaced by another volume" if is_known(expected) and found != expected else ""


def observe(
    volume: Volume, node: Node, found: str, on_node: TaskLookup, of_service: TaskLookup
) -> Iterator[Action]:
    """Yield the actions for the identity that a volume's own node has found, or "" for none."""
    where, problem = node_name(node, node.id), mismatch(volume.identity, found)
    if not problem:
        if volume.missing or found != volume.identity:
            yield SetVolumeIdentity(volume.id, found)
        if volume.missing:
            yield volume_event(volume, "VolumeFound", f"its data is on {where} again")
        return
    missing = f"its data on {where} {problem}"
    if has_duplicate(node):
        text = f"its data on {where} may be on the refused one of that node's two hosts"
        missing = coded(CAUSE_DUPLICATE_NODE, text)
    stored = (volume.missing, cause_of(volume), volume.found_identities.get(node.id, ""))
    if (missing, cause_in(missing), found) == stored:
        return
    yield SetVolumeIdentity(volume.id, volume.identity, missing, found)
    message = missing_reason(volume.spec, missing, cause_in(missing))
    yield volume_event(volume, "VolumeMissing", message, warning=True)
    # As in a hold, the replacements wait unassigned, so the volume can still change its node.
    for task in on_node(node.id):
        is_waiting = should_run(task) and task.status.state < TASK_STATE_STARTING
        if is_waiting and volume.id in task.volumes.values():
            yield SetDesiredState(task.id, TASK_STATE_SHUTDOWN)
            yield CreateTask(replacement_of(task, of_service(task.service_id)))


def observe_storage(volume: Volume, found: str, *, in_pool: bool) -> Iterator[Action]:
    """Yield the action that records how the node stores data that the volume has adopted.

    The storage was set for a new volume, but the engine already had one of that name. A conversion
    follows if that differs from the spec.
    """
    is_relevant = is_subvolume(volume) or volume.spec.HasField("standby")
    if is_relevant and in_pool != is_subvolume(volume) and not mismatch(volume.identity, found):
        storage = VOLUME_STORAGE_SUBVOLUME if in_pool else VOLUME_STORAGE_DIRECTORY
        yield SetVolumeStorage(volume.id, storage, volume.engine_name)


def accept_found(volume: Volume, node: Node) -> list[Action]:
    """Return the actions that make a missing volume use what its own node has under its name.

    Raises:
        WrongState: the node has no such volume.
    """
    name, where = volume.spec.name, node_name(node, node.id)
    event = volume_event(volume, "VolumeReattached", f"reattached to the other volume on {where}")
    if other_name := volume.found_engine_names.get(node.id):
        renamed = SetVolumeStorage(volume.id, volume.storage, other_name)
        return [renamed, SetVolumeIdentity(volume.id, ANY_IDENTITY), event]
    if node.id not in volume.found_identities:
        raise WrongState(
            f"node {where} does not report holding the data of volume {name!r}",
            remedy="choose a node under ALSO ON in swarmpy volume ls, or restore a backup: "
            f"swarmpy volume restore {name} FILE",
        )
    return [SetVolumeIdentity(volume.id, volume.found_identities[node.id]), event]


def is_removed_with(volume: Volume, found: str, creator_id: str | None) -> bool:
    """Return whether removing `volume` removes the node's volume of that name.

    `found` is its identity. `creator_id` is the volume that it was created for, if the runtime
    records that. A plain name may by now hold the data of a later volume.
    """
    if found.startswith(EXTERNAL_IDENTITY):
        return bool(GENERATED_NAME.fullmatch(volume.engine_name))
    if is_per_node(volume) or not has_plain_name(volume) or creator_id == volume.id:
        return True
    return found == volume.identity if is_known(volume.identity) else creator_id is None


def replacement_for(volume: Volume, volume_id: str) -> Volume:
    """Return the empty volume that takes the place of one that is removed while it is declared.

    If data that is not removed remains under its plain name, the new one gets a unique name.
    """
    replacement = Volume(
        id=volume_id,
        spec=volume.spec,
        stack_id=volume.stack_id,
        origin_stack=volume.origin_stack,
        has_sub_paths=volume.has_sub_paths,
        binding=volume.binding,
        implicit=volume.implicit,
        claim=volume.claim if volume.HasField("claim") else None,
    )
    is_kept = volume.identity.startswith(EXTERNAL_IDENTITY) and not volume.missing
    holders = {*volume.candidate_node_ids, *volume.found_identities}
    has_others = any(volume.found_identities.get(key) != volume.identity for key in holders)
    if (is_kept or has_others) and has_plain_name(replacement) and not is_per_node(volume):
        replacement.engine_name = f"{volume.spec.name}.{volume_id}"
    return replacement


def with_discarded(volume: Volume, predecessors: Iterable[Volume]) -> Volume:
    """Return a volume that lists the identities of its predecessors, which are being removed."""
    identities = sorted(old.identity for old in predecessors if is_known(old.identity))
    if not identities:
        return volume
    assigned = Volume()
    assigned.CopyFrom(volume)
    assigned.discarded_identities.extend(identities)
    return assigned


def discarded_keys(volumes: Iterable[Volume]) -> set[str]:
    """Return the ids and identities of those that are being removed, and of their predecessors."""
    keys: set[str] = set()
    for volume in volumes:
        keys.update(volume.discarded_identities)
        keys.update((volume.id, volume.identity) if volume.removing else ())
    return keys


def is_discarded_data(identity: str, keys: Collection[str]) -> bool:
    """Return whether data belongs to one of the `discarded_keys`, so that no volume may adopt it.

    Its identity starts with the id of the volume that created it, which may be an earlier one.
    """
    is_ours = is_known(identity) and not identity.startswith(EXTERNAL_IDENTITY)
    return is_ours and (identity in keys or identity.partition(":")[0] in keys)
