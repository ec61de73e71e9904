"""Plans which volumes of a stack to declare. A deployment never removes a volume or its data."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass

from swarmpy.core.model.volumes import Find, misused
from swarmpy.errors import AlreadyExists, Clash, InvalidInput
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import ServiceSpec, VolumeSpec

FIXED = ("driver", "options", "scope")
"""Fields that determine where the data is stored, and cannot change while the volume exists."""


@dataclass(frozen=True, slots=True)
class VolumePlan:
    create: tuple[Volume, ...]
    update: tuple[tuple[str, VolumeSpec], ...]
    """Includes volumes adopted from a removed stack of the same name."""
    actions: dict[str, str]
    """Name -> "created", "updated" or "unchanged"."""
    find: Find
    """Looks up a volume as it will be after the deployment."""


def plan_volumes(
    wanted: Sequence[VolumeSpec],
    present: Sequence[Volume],
    stacks: Container[str],
    stack_id: str,
    new_id: Callable[[], str],
) -> VolumePlan:
    """Return the changes to a stack's volumes. `stacks` holds the ids of all existing stacks.

    Raises:
        AlreadyExists: a volume outside the stack has one of the names.
        Clash: an immutable field would change.
    """
    by_name = {row.spec.name: row for row in present}
    create: list[Volume] = []
    update: list[tuple[str, VolumeSpec]] = []
    actions: dict[str, str] = {}
    for spec in wanted:
        row = by_name.get(spec.name)
        if row is None:
            by_name[spec.name] = Volume(id=new_id(), stack_id=stack_id, spec=spec)
            create.append(by_name[spec.name])
            actions[spec.name] = "created"
            continue
        is_left_behind = bool(row.stack_id) and row.stack_id not in stacks
        if row.stack_id != stack_id and not is_left_behind:
            raise AlreadyExists(
                f"volume {spec.name!r} already exists outside this stack",
                remedy="rename it in the stack, or declare it external",
            )
        _refuse_change(row.spec, spec)
        if row.spec == spec and not is_left_behind:
            actions[spec.name] = "unchanged"
        else:
            update.append((row.id, spec))
            actions[spec.name] = "updated"
    return VolumePlan(tuple(create), tuple(update), actions, by_name.get)


def refuse_misused(specs: Iterable[tuple[str, ServiceSpec]], find: Find) -> None:
    """Raise InvalidInput if a cron job or a service that is not stateful mounts a slot volume.

    `specs` holds pairs of (service or cron job name, service spec).
    """
    for owner, spec in specs:
        for name in misused(spec, find):
            raise InvalidInput(
                f"{owner}: task.containers.mounts: volume {name!r} has scope slot, "
                f"which needs a stateful service, but {owner!r} is not stateful",
                remedy="make the service stateful, or give the volume scope node or pinned",
            )


def _refuse_change(old: VolumeSpec, new: VolumeSpec) -> None:
    for field in FIXED:
        if getattr(old, field) != getattr(new, field):
            raise Clash(
                f"volume {new.name!r} cannot change its {field} while it exists",
                remedy="rename it in the manifest, or remove it first: "
                f"swarmpy volume rm {new.name}",
            )
