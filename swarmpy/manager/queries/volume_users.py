"""Finds the services that mount a volume."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.model.service import is_one_off
from swarmpy.core.model.volumes import is_slot_volume, names_of
from swarmpy.core.storage.volumes.binding import VolumeUsers
from swarmpy.pb.objects_pb2 import Service, Volume
from swarmpy.store.view import View


def services_mounting(view: View, volume: Volume) -> list[Service]:
    """Return the services that mount a volume or own its slot, unless they are being removed.

    One-off tasks are omitted: a volume never moves for one.
    """
    found = {row.id: row for name in names_of(volume) for row in view.services.by("volume", name)}
    if is_slot_volume(volume) and (owner := view.services.find(volume.service_id)) is not None:
        found[owner.id] = owner
    return [row for row in found.values() if not (row.removing or is_one_off(row))]


def volume_users(view: View, name: str, services: Iterable[Service] | None = None) -> VolumeUsers:
    """Return the users of a name. `services` replaces the stored services that mount it."""
    rows = view.services.by("volume", name) if services is None else services
    users = [row for row in rows if not row.removing]
    tasks = [task for row in users for task in view.tasks.by("service_id", row.id)]
    return VolumeUsers(name, [row for row in users if not is_one_off(row)], tasks)
