"""Records the anonymous volumes that nodes report, and keeps their rows current.

The decisions are in core/storage/anonymous.py.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import ClassVar

from swarmpy.core.findings.catalogue.storage import ANONYMOUS_VOLUME_KEPT
from swarmpy.core.model.actions import Action, Decision, batch_steps
from swarmpy.core.model.events import node_name
from swarmpy.core.model.service import has_unfinished_update
from swarmpy.core.model.volumes import GENERATED_NAME, data_kind, mounted_volumes
from swarmpy.core.storage import anonymous
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.storage.users import (
    find_workload,
    tasks_of,
    volume_users,
    workload_name,
)
from swarmpy.pb.dispatcher_pb2 import VolumeInventory
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Task
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


def reported_changes(view: View, node_id: str, inventory: VolumeInventory) -> Iterator[Action]:
    """Yield the actions that record the anonymous volumes in a node's inventory."""
    for report in inventory.anonymous:
        task = view.tasks.find(report.task_id)
        is_own = task is None or (task.node_id == node_id and not task.HasField("one_off"))
        if not (is_own and GENERATED_NAME.fullmatch(report.name)):
            continue
        service = view.services.find(task.service_id if task else report.service_id)
        stack = view.stacks.find(service.stack_id) if service else None
        owner = Task(stack_name=stack.name if stack else "")
        owner.workload = workload_name(view, service) if service else ""
        row = next(iter(view.volumes.by("name", report.name)), None)
        identity = inventory.identities.get(report.name, "")
        for action in anonymous.observe(report, identity, node_id, row, view.tasks.find, owner):
            action.volume.stack_id = stack.id if stack else action.volume.stack_id
            yield action


def kept_notes(view: View, stack: str) -> list[Finding]:
    """Name the anonymous volumes that stay when their stack is removed."""
    rows = (row for row in view.volumes.by("kind", "anonymous") if row.anonymous.stack == stack)
    kept = [row for row in rows if not (row.removing or row.anonymous.disposable)]
    return [
        ANONYMOUS_VOLUME_KEPT(
            row.spec.name,
            name=row.engine_name,
            node=node_name(view.nodes.find(owner_id(row)), owner_id(row)),
        )
        for row in kept
    ]


class AnonymousVolumeController(Controller):
    """One key per name of a workload that has anonymous volumes."""

    tables: ClassVar[tuple[str, ...]] = ("volumes", "services", "cron_jobs", "tasks", "nodes")

    def keys(self, view: View) -> Iterable[str]:
        return dict.fromkeys(row.anonymous.workload for row in view.volumes.by("kind", "anonymous"))

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        view, row = self.store.view, change.new or change.old
        match change.table:
            case "volumes":
                rows = [row]
            case "nodes":
                rows = view.volumes.by("node_id", change.id)
            case "services":
                named = (view.volumes.by("name", name) for name in mounted_volumes(row.spec.task))
                rows = [*view.volumes.by("workload", workload_name(view, row))[:1], *chain(*named)]
            case _:
                named = (view.volumes.by("name", one) for one in mounted_volumes(row.spec.job.task))
                rows = [*view.volumes.by("workload", row.spec.name)[:1], *chain(*named)]
        return [one.anonymous.workload for one in rows if data_kind(one).is_anonymous]

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        task = changes[0].new or changes[0].old
        return self.store.view.volumes.among("workload", [task.workload or task.service_name])

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        found = view.volumes.by("workload", key)
        rows = [row for row in found if data_kind(row).is_anonymous and not row.removing]
        tasks = list(tasks_of(view, key)) if rows else []
        by_name = [row.spec.name for row in rows if volume_users(view, row.spec.name).services]
        workload, nodes = find_workload(view, key), view.nodes.by_id()
        services = [row for row in view.services.by("name", key) if not row.removing]
        specs = [row.spec.task for row in filter(None, (workload, *services))]
        specs += (row.previous_spec.task for row in services if has_unfinished_update(row))
        return batch_steps(anonymous.reconcile(rows, workload, tasks, nodes, by_name, specs))
