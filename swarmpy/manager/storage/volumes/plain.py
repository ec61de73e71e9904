"""Controllers that bind plain volumes and move them. The decisions are in core/storage/volumes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import ClassVar

from swarmpy.core.cluster.capabilities import BOUND_VOLUMES
from swarmpy.core.model.actions import NO_ACTION, Action, Decision, SetVolumeError
from swarmpy.core.model.events import service_event
from swarmpy.core.model.template_text import is_template
from swarmpy.core.model.volumes import follows_tasks, is_moving, mounted_volumes
from swarmpy.core.storage.notes import (
    VolumeNote,
    policy_notes,
    unknown_volume_warning,
    volume_note,
)
from swarmpy.core.storage.volumes import binding
from swarmpy.core.storage.volumes.relocation import relocate
from swarmpy.ids import IdSource
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.apply_actions import volume_finder
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.queries.selectors import cluster_settings
from swarmpy.manager.queries.volume_users import services_mounting, volume_users
from swarmpy.manager.storage.volumes.controllers import cluster_state
from swarmpy.manager.version_gate import gets_raft_log, managers_lacking
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.store import Store
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


def binds_volumes(view: View) -> bool:
    """Return whether plain volumes are bound in this swarm."""
    return not cluster_settings(view).per_node_volumes and _can_bind(view)


def _can_bind(view: View) -> bool:
    """Return whether every manager, including the leader, has reported the capability."""
    if any(BOUND_VOLUMES.name in cluster.required_capabilities for cluster in view.clusters):
        return True
    return not managers_lacking(view, "", BOUND_VOLUMES)


def binding_actions(view: View, name: str, now_ms: int) -> tuple[Action, ...]:
    """Return the actions that decide the binding of a mounted name, if any are due."""
    volume, is_enabled = volume_finder(view)(name), not cluster_settings(view).per_node_volumes
    if volume is not None and not binding.is_open(volume, is_enabled=is_enabled):
        return ()
    users = volume_users(view, name)
    if volume is None and not view.volumes.by("name", name):  # else it is being removed
        volume = binding.undeclared_volume(users)
    if volume is None:
        return ()
    actions = binding.reconcile(volume, users, view.nodes.by_id(), now_ms, is_enabled=is_enabled)
    return actions if actions and _can_bind(view) else ()


def planned_volumes(tx: Transaction, spec: StackSpec) -> list[VolumeNote]:
    """Return the notes for the known volumes that a stack, as written to `tx`, mounts.

    Warns about the others, which are external and may not exist at all.
    """
    view, written = tx.view, {row.id: row for _, row in tx.services.written()}
    tasks = (*(item.task for item in spec.services), *(item.job.task for item in spec.cron_jobs))
    names = sorted({name for task in tasks for name in mounted_volumes(task)})
    if not names:
        return []
    volumes = {row.spec.name: row for _, row in tx.volumes.written()}
    changed = defaultdict(list)
    for service in written.values():
        for name in _mounted_names(service):
            changed[name].append(service)
    nodes, is_enabled, notes = view.nodes.by_id(), binds_volumes(view), []
    for name in names:
        if (volume := volumes.get(name) or volume_finder(view)(name)) is not None:
            kept = (row for row in view.services.by("volume", name) if row.id not in written)
            users = volume_users(view, name, (*kept, *changed[name]))
            notes.append(volume_note(volume, users, nodes, is_enabled=is_enabled))
            notes += policy_notes(notes[-1].volume, nodes.values(), view.repositories)
        elif not is_template(name):
            warn(unknown_volume_warning(name))
    return notes


def _mounted_names(service: Service | None) -> Iterable[str]:
    return () if service is None else mounted_volumes(service.spec.task)


class VolumeBindingController(Controller):
    """One key per name that is declared or mounted."""

    tables: ClassVar[tuple[str, ...]] = ("volumes", "services", "tasks", "nodes", "clusters")

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._was_enabled = False

    def keys(self, view: View) -> Iterable[str]:
        self._was_enabled = binds_volumes(view)
        declared = (volume.spec.name for volume in view.volumes)
        return dict.fromkeys((*declared, *view.services.distinct("volume")))

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        match change.table:
            case "volumes":
                return [(change.new or change.old).spec.name]
            case "services":
                return [*_mounted_names(change.old), *_mounted_names(change.new)]
            case _:
                view, rows = self.store.view, filter(None, (change.old, change.new))
                if change.table == "nodes" and not any(map(gets_raft_log, rows)):
                    return ()
                return self.keys(view) if binds_volumes(view) != self._was_enabled else ()

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        return _mounted_names(self.store.view.services.find(service_id))

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        return Decision(binding_actions(view, key, now_ms))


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
                names = (*_mounted_names(change.old), *_mounted_names(change.new))
                rows = [row for name in names for row in volumes.by("name", name)]
        self._suspects.update((row.id, None) for row in rows if follows_tasks(row))
        return (RELOCATION_KEY,) if self._suspects else ()

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        view = self.store.view
        for name in _mounted_names(view.services.find(service_id)) if view.volumes else ():
            rows = view.volumes.by("name", name)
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
        for volume_id in list(self._suspects):
            volume = view.volumes.find(volume_id)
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
