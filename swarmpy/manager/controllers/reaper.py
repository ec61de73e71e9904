"""Controllers that delete finished tasks and removed stacks, and remove or reattach volumes.

The decisions are in core/orchestrator/reaper.py and core/storage/volumes/reattach.py.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import ClassVar

from swarmpy.core.model.actions import NO_ACTION, Action, Decision
from swarmpy.core.model.events import RecordEvent
from swarmpy.core.model.task import has_node, has_released_slot
from swarmpy.core.model.volumes import DISCARDED_VOLUME_MS, is_discarded
from swarmpy.core.orchestrator.reaper import reap, reap_stack, reap_volume
from swarmpy.core.stack.objects import KINDS
from swarmpy.core.storage.volumes.reattach import owner_id, reconcile, stop_waiting
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.controllers.service_base import nodes_of
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class TaskReaper(Controller):
    """One key per service, including deleted services that still have tasks."""

    tables: ClassVar[tuple[str, ...]] = ("services", "tasks", "nodes", "clusters")

    def keys(self, view: View) -> Iterable[str]:
        left = dict.fromkeys(filter(None, view.tasks.distinct("service_id")))
        return {service.id: None for service in view.services} | left

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        match change.table:
            case "services":
                yield change.id
            case "nodes":
                for task in self.store.view.tasks.by("node_id", change.id):
                    yield task.service_id
            case "clusters":
                yield from self.keys(self.store.view)
            case _:
                raise AssertionError(change.table)

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        return (service_id,) if any(has_released_slot(change.new) for change in changes) else ()

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        if not key:
            return NO_ACTION
        tasks = view.tasks.by("service_id", key)
        history = max((cluster.spec.task_history for cluster in view.clusters), default=0)
        service, revisions = view.services.find(key), view.revisions.by("service_id", key)
        return reap(key, service, tasks, nodes_of(view, tasks), history, revisions)


class StackReaper(Controller):
    """One key per stack that is being removed."""

    tables: ClassVar[tuple[str, ...]] = ("stacks", "services", "cron_jobs")

    def keys(self, view: View) -> Iterable[str]:
        return [stack.id for stack in view.stacks.by("removing", "yes")]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        """Return every key, because a stack may be waiting for another stack's services."""
        return self.keys(self.store.view)

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        stack = view.stacks.find(key)
        if stack is None or view.services.among("stack_id", [key]):
            return NO_ACTION
        owned = {
            table: view.table(table).by("stack_id", key)
            for table in ("networks", "configs", "secrets", "stack_revisions", *KINDS)
        }
        return reap_stack(stack, owned, (*view.services, *view.cron_jobs))


class VolumeController(Controller):
    """One key per volume."""

    tables: ClassVar[tuple[str, ...]] = ("volumes", "services", "tasks", "nodes")

    def keys(self, view: View) -> Iterable[str]:
        return [volume.id for volume in view.volumes]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        view = self.store.view
        match change.table:
            case "volumes":
                return [change.id]
            case "services":
                return [volume.id for volume in view.volumes.by("service_id", change.id)]
            case "nodes":
                indexes = ("node_id", "candidate_node_id", "copy_node_id", "standby_holder_id")
                return [row.id for index in indexes for row in view.volumes.by(index, change.id)]
            case _:
                return []

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        volumes = self.store.view.volumes
        waited_for = {
            name: None
            for _, _, _, new in changes
            if new is not None and new.bound_by and not has_node(new)
            for name in new.bound_by.split(", ")
        }
        rows = [row for name in waited_for for row in volumes.by("name", name)]
        if any(change.new is None for change in changes):
            rows += volumes.by("service_id", service_id)
        return [row.id for row in rows]

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        volume = view.volumes.find(key)
        if volume is None:
            return NO_ACTION
        due_ms = volume.last_restore.finished_at_ms + DISCARDED_VOLUME_MS
        if is_discarded(volume) and now_ms < due_ms:
            return Decision(requeue_at_ms=due_ms)
        service = view.services.find(volume.service_id)
        tasks = view.tasks.by("service_id", volume.service_id) if volume.service_id else []
        removal = reap_volume(volume, view.nodes.by_id(), service, tasks)
        if removal.actions or volume.removing:
            return removal
        return Decision(tuple(_reattachment(view, volume, now_ms)))


def _reattachment(view: View, volume: Volume, now_ms: int) -> Iterator[Action]:
    owner = owner_id(volume)
    if volume.confirmed_at_ms:
        # The allocator may have bound a task to the previous owner while the volume moved.
        yield from stop_waiting(volume, (task for task in view.tasks if task.node_id != owner))
    if not volume.candidate_node_ids:
        return
    ids = (owner, *volume.candidate_node_ids)
    nodes = {node_id: node for node_id in ids if (node := view.nodes.find(node_id)) is not None}
    tasks = view.tasks.by("node_id", owner) if owner else []
    recorded = {event.message for event in view.events.by("object_id", volume.id)}
    for action in reconcile(volume, nodes, tasks, now_ms):
        if not (isinstance(action, RecordEvent) and action.event.message in recorded):
            yield action
