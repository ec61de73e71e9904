"""Plans which volumes of a stack to declare. A deployment never removes a volume or its data."""

from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass

from swarmpy.core.model.kubernetes.claims import BOUND_LABEL
from swarmpy.core.model.volumes import VolumeLookup, invalid_slot_mounts, nonlocal_data_reason
from swarmpy.core.storage.volumes.options import has_new_share_options
from swarmpy.errors import AlreadyExists, InvalidInput, StateConflict
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import (
    VOLUME_SCOPE_SLOT,
    ServiceSpec,
    VolumeSpec,
)

IMMUTABLE_FIELDS = ("driver", "options")
"""Fields that determine where the data is stored, and cannot change while the volume exists."""


@dataclass(frozen=True, slots=True)
class VolumePlan:
    create: tuple[Volume, ...]
    update: tuple[tuple[str, VolumeSpec], ...]
    """Includes volumes adopted from a removed stack."""
    actions: dict[str, str]
    """Name -> "created", "updated" or "unchanged"."""
    find: VolumeLookup
    """Looks up a volume as it will be after the deployment."""


def plan_volumes(
    desired: Sequence[VolumeSpec],
    existing: Sequence[Volume],
    stacks: Container[str],
    stack_id: str,
    new_id: Callable[[], str],
) -> VolumePlan:
    """Return the changes to a stack's volumes. `stacks` holds the ids of all existing stacks.

    Raises:
        AlreadyExists: a volume outside the stack has one of the names.
        StateConflict: an immutable field would change.
    """
    by_name = {volume.spec.name: volume for volume in existing}
    create: list[Volume] = []
    update: list[tuple[str, VolumeSpec]] = []
    actions: dict[str, str] = {}
    for spec in desired:
        volume = by_name.get(spec.name)
        if volume is None:
            by_name[spec.name] = Volume(
                id=new_id(), stack_id=stack_id, spec=spec, has_sub_paths=True
            )
            create.append(by_name[spec.name])
            actions[spec.name] = "created"
            continue
        is_orphaned = bool(volume.stack_id or volume.origin_stack) and volume.stack_id not in stacks
        if volume.stack_id != stack_id and not (is_orphaned or volume.implicit):
            raise AlreadyExists(
                f"volume {spec.name!r} already exists outside this stack",
                remedy="rename it in this stack, so that the two stacks keep separate data"
                if volume.stack_id
                else "rename it in the stack, or declare it external",
            )
        # With `other_options`, the preview allows only those that the engine's volume has.
        if not (_is_first_binding(volume, spec) or volume.other_options):
            reject_immutable_change(volume.spec, spec)
        is_changed = volume.spec != spec or volume.implicit
        if is_changed or is_orphaned:
            update.append((volume.id, spec))
        # Creating the namespace adopts its volumes too, so a plan cannot tell who will do that.
        actions[spec.name] = "updated" if is_changed else "unchanged"
    return VolumePlan(tuple(create), tuple(update), actions, by_name.get)


def reject_invalid_slot_mounts(
    specs: Iterable[tuple[str, ServiceSpec]], find: VolumeLookup
) -> None:
    """Raise InvalidInput if a cron job or a service that is not stateful mounts a slot volume.

    `specs` holds pairs of (service or cron job name, service spec).
    """
    for owner, spec in specs:
        for name in invalid_slot_mounts(spec, find):
            raise InvalidInput(
                f"{owner}: task.containers.mounts: volume {name!r} has scope slot, "
                f"which needs a stateful service, but {owner!r} is not stateful",
                remedy="make the service stateful, or give the volume scope node or pinned",
            )


def _is_first_binding(volume: Volume, new: VolumeSpec) -> bool:
    """Return whether a claim's volume, which no node has created yet, gets a PersistentVolume."""
    is_unused = not (volume.node_ids or volume.candidate_node_ids or volume.spec.options)
    return is_unused and BOUND_LABEL in new.labels and BOUND_LABEL not in volume.spec.labels


def reject_immutable_change(old: VolumeSpec, new: VolumeSpec) -> None:
    """Raise StateConflict if a change of a spec would change where the data is stored."""
    changed = [field for field in IMMUTABLE_FIELDS if getattr(old, field) != getattr(new, field)]
    if has_new_share_options(new, old):
        changed.remove("options")
    if (old.scope == VOLUME_SCOPE_SLOT) != (new.scope == VOLUME_SCOPE_SLOT):
        changed.append("scope to or from slot")
    if changed:
        copy = "copy the data with swarmpy volume backup and swarmpy volume restore"
        if nonlocal_data_reason(old) or nonlocal_data_reason(new):  # those commands refuse it
            copy = "copy any data that it needs with a container that mounts both"
        raise StateConflict(
            f"volume {new.name!r} cannot change its {changed[0]} while it exists",
            remedy=f"give it another name in the manifest, which keeps the old volume, and {copy}",
        )
