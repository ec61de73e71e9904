"""Moves bound plain volumes with their tasks, as core/storage/volumes/relocation.py decides."""

from collections.abc import Iterable, Sequence
from typing import ClassVar

from swarmpy.core.model.actions import NO_ACTION, Action, Decision, SetVolumeError
from swarmpy.core.model.events import service_event
from swarmpy.core.model.volumes import follows_tasks, is_moving
from swarmpy.core.storage.volumes.relocation import relocate
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.storage.users import services_mounting, volumes_of
from swarmpy.manager.storage.volumes.controllers import cluster_state
from swarmpy.pb.objects_pb2 import Service
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange

RELOCATION_KEY = "relocations"
"""The only key: volumes move in groups, so decisions about different volumes can overlap."""
MOVES_AT_ONCE = 4


class VolumeRelocationController(Controller):
    """Starts the moves of bound plain volumes, and records in services why one is impossible."""

    tables: ClassVar[tuple[str, ...]] = ("volumes", "services", "tasks", "nodes")

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._suspects: dict[str, None] = {}
        """Ids of the volumes that may have to move, as an ordered set."""

    def keys(self, view: View) -> Iterable[str]:
        self._suspects = {volume.id: None for volume in view.volumes if follows_tasks(volume)}
        return (RELOCATION_KEY,)

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        volumes = self.store.view.volumes
        match change.table:
            case "volumes":
                rows = [row for row in (change.old, change.new) if row is not None]
            case "nodes":
                rows = volumes.by("node_id", change.id)
            case _:
                services = filter(None, (change.old, change.new))
                rows = [row for one in services for row in volumes_of(self.store.view, one)]
        self._suspects.update((row.id, None) for row in rows if follows_tasks(row))
        return (RELOCATION_KEY,) if self._suspects else ()

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        view = self.store.view
        if view.volumes and (service := view.services.find(service_id)) is not None:
            rows = volumes_of(view, service)
            self._suspects.update((row.id, None) for row in rows if follows_tasks(row))
        return (RELOCATION_KEY,) if self._suspects else ()

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        reported = view.services.by("has_volume_error", "yes")
        if not self._suspects and not reported:
            return NO_ACTION
        state = cluster_state(view, now_ms)
        targets = list(view.nodes)
        moves = {row.move.id for row in view.volumes.by("has_copies", "yes") if is_moving(row)}
        errors, requeues = {service.id: "" for service in reported}, []
        suspects = [(key, view.volumes.find(key)) for key in self._suspects]
        for volume_id, volume in sorted(suspects, key=lambda x: x[1].spec.name if x[1] else ""):
            users = services_mounting(view, volume) if volume else []
            step = volume and relocate(volume, users, targets, state, self._ids.new_id)
            if step is None:
                del self._suspects[volume_id]
                continue
            if step.actions and len(moves) < MOVES_AT_ONCE:
                return Decision(tuple(step.actions), requeue_at_ms=0)
            errors.update(step.errors)
            requeues.append(step.requeue_at_ms)
        actions = tuple(
            action
            for key, error in errors.items()
            for action in _report(view.services.get(key), error)
        )
        return Decision(actions, min(filter(None, requeues), default=None))


def _report(service: Service, error: str) -> Iterable[Action]:
    if error != service.volume_error:
        yield SetVolumeError(service.id, error)
        if not service.volume_error:
            yield service_event(service, "VolumeMoveFailed", error, warning=True)
