"""Looks up volumes by name."""

from collections.abc import Iterator

from swarmpy.core.model.kubernetes.claims import outlives_claim
from swarmpy.core.model.service import desired_slots, is_stateful, phase
from swarmpy.core.model.volumes import (
    VolumeLookup,
)
from swarmpy.pb.objects_pb2 import Service, Volume
from swarmpy.pb.specs_pb2 import VOLUME_RETENTION_DELETE
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def volume_finder(view: View) -> VolumeLookup:
    """Return a function that looks up a volume by name, ignoring those being removed."""

    def find(name: str) -> Volume | None:
        named = sorted(view.volumes.by("name", name), key=lambda volume: volume.spec.name != name)
        return next((volume for volume in named if not volume.removing), None)

    return find


def unretained_volumes(tx: Transaction) -> Iterator[Volume]:
    """Yield the slot volumes that their retention policy deletes after a transaction."""
    for old, service in tx.services.written():
        if old is None or not is_stateful(service):
            continue
        for stored in tx.view.volumes.by("service_id", service.id):
            volume = tx.volumes.find(stored.id)
            if volume is None or volume.removing or outlives_claim(volume):
                continue
            if not _is_retained_by(volume, service) and _is_retained_by(stored, old):
                yield volume


def _is_retained_by(volume: Volume, service: Service) -> bool:
    """Return whether a slot volume stays once its service has reached its desired state."""
    if phase(service).is_leaving:
        return volume.spec.when_deleted != VOLUME_RETENTION_DELETE
    is_wanted = volume.slot in desired_slots(service)
    return is_wanted or volume.spec.when_scaled != VOLUME_RETENTION_DELETE


def with_free_engine_name(view: View, volume: Volume) -> Volume:
    """Return a new row, changed so that it avoids the data of a volume that once had its name."""
    name = volume.spec.name
    if any(row.spec.name != name for row in view.volumes.by("engine_name", name)):
        volume.engine_name = f"{name}.{volume.id}"
    return volume
