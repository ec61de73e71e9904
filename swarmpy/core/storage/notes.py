"""Predicts where the plain volumes of a deployment will be, and explains that to the user."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

from swarmpy.core.model.events import node_name
from swarmpy.core.model.standby import (
    failover_after_s,
    fails_over_automatically,
    interval_s,
    is_subvolume,
)
from swarmpy.core.model.volumes import POLICY_FIELDS, follows_tasks, has_separate_copies
from swarmpy.core.storage.backups.repositories import repository_for
from swarmpy.core.storage.volumes.binding import VolumeUsers, choose, decided, is_plain
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.core.storage.volumes.relocation import delays_update
from swarmpy.errors import NotFound
from swarmpy.pb.backups_pb2 import Repository
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_PER_NODE, Node, Volume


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


def policy_notes(
    volume: Volume, nodes: Collection[Node], repositories: Iterable[Repository]
) -> Iterator[VolumeNote]:
    """Yield what the backup and standby settings of a planned volume mean."""
    spec = volume.spec
    fields = " and ".join(field for field in POLICY_FIELDS if spec.HasField(field))
    if fields and volume.binding == VOLUME_BINDING_PER_NODE:
        text = (
            f"volume {spec.name} gets no {fields}, because each node has its own copy; set its "
            "x-swarmpy.scope to pinned"
        )
        yield VolumeNote(volume, text, is_warning=True)
        return
    if spec.HasField("backup"):
        yield _backup_note(volume, repositories)
    if volume.node_ids and spec.HasField("standby") != is_subvolume(volume):
        text = f"volume {spec.name} is copied to its new storage, and its tasks restart once"
        yield VolumeNote(volume, text)
    if spec.HasField("standby") and len(nodes) < 2:
        text = f"volume {spec.name} gets no standby copy until a second node joins"
        yield VolumeNote(volume, text, is_warning=True)
    elif spec.HasField("standby"):
        yield VolumeNote(volume, _standby_text(volume))


def _backup_note(volume: Volume, repositories: Iterable[Repository]) -> VolumeNote:
    name, policy = volume.spec.name, volume.spec.backup
    try:
        repository = repository_for(volume, repositories)
    except NotFound as error:
        text = f"volume {name} is not backed up: {error.message}; {error.remedy}"
        return VolumeNote(volume, text, is_warning=True)
    what = f"the output of {policy.command.args[0]} for " if policy.command.args else ""
    kept = "" if policy.HasField("keep") else "; without backup.keep, no snapshot is ever removed"
    text = f"{what}volume {name} is backed up to {repository.name} ({policy.schedule}){kept}"
    return VolumeNote(volume, text)


def _standby_text(volume: Volume) -> str:
    policy, name = volume.spec.standby, volume.spec.name
    when = f"with swarmpy volume failover {name}"
    if fails_over_automatically(volume):
        when = f"after its node has been silent for {failover_after_s(policy):g} s"
    return (
        f"volume {name} is copied to a standby node every {interval_s(policy):g} s, and fails over "
        f"{when}; if its node is lost, so are the writes after the last copy"
    )
