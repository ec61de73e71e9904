"""Predicts where the plain volumes of a deployment will be, and explains that to the user."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from swarmpy.core.allocator.volume_reattach import owner_id
from swarmpy.core.model.events import node_name
from swarmpy.core.model.volumes import follows_tasks, has_separate_copies
from swarmpy.core.volumes.binding import VolumeUsers, choose, decided, is_plain
from swarmpy.core.volumes.relocation import delays_update
from swarmpy.pb.objects_pb2 import Node, Volume


class VolumeNote(NamedTuple):
    volume: Volume
    """The volume as the scheduler will see it. It has no node if it is going to move."""
    text: str = ""
    is_warning: bool = False
    """A service with one replica can start on an empty copy, and the user has not asked for it."""


def unknown_volume_warning(name: str) -> str:
    """Return the warning for an external volume that the swarm has no record of."""
    return (
        f"the swarm does not know the external volume {name}: a task uses the engine's volume of "
        "that name on its node, and creates it empty if there is none; check the name, and "
        "constrain the service to the node that has the data"
    )


def volume_note(
    volume: Volume, users: VolumeUsers, nodes: Mapping[str, Node], *, is_enabled: bool
) -> VolumeNote:
    """Return what a deployment means for a volume. `is_enabled` is as in `binding.decided`."""
    planned = decided(volume, users, nodes.values(), 0, is_enabled=is_enabled)
    if not users.services:
        return VolumeNote(planned)
    name = volume.spec.name
    services = ", ".join(sorted(service.spec.name for service in users.services))
    if follows_tasks(planned):
        node = nodes.get(owner_id(planned))
        where = node_name(node, owner_id(planned)) or "the node of its first task"
        if any(delays_update(service, planned, node) for service in users.services):
            moved = Volume(id=planned.id, spec=planned.spec, binding=planned.binding)
            return VolumeNote(moved, f"volume {name} moves away from {where}, with {services}")
        return VolumeNote(planned, f"volume {name} is bound to {where}; {services} will run there")
    if not has_separate_copies(planned):
        return VolumeNote(planned)
    text = f"volume {name} has a separate copy on each node that runs {services}"
    if not (is_enabled and is_plain(planned.spec)):
        return VolumeNote(planned, text)
    reason = choose(users, nodes.values()).reason
    text += f", because {reason}" if reason else ""
    text += "; set its x-swarmpy.scope to pinned for a single copy, or to node to confirm this"
    return VolumeNote(planned, text, is_warning=bool(users.single_writers()))
