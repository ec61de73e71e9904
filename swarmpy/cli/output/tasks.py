"""Lists tasks by slot, with the tasks they replaced and the reason why a task is not running."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from itertools import groupby

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ListFlags
from swarmpy.cli.local.locate import resolve_self
from swarmpy.cli.output import render, time
from swarmpy.cli.output.serialize import enum_value_name, plain
from swarmpy.cli.output.table import Columns
from swarmpy.core.model.events import describe_failing_check, task_name, termination_reason
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import update_pause_reason
from swarmpy.core.model.task import (
    awaits_delayed_restart,
    has_failed,
    is_live,
    is_ready,
    restart_count,
)
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.types_pb2 import TaskState


@dataclass(frozen=True, slots=True)
class _Row:
    task: Task
    name: str
    hostname: str
    node: Node
    pause_reason: str
    """Why the task is not being updated."""

    @property
    def message(self) -> str:
        """Why the task is not running, or why its status may be misleading."""
        task = self.task
        if is_down(self.node) and is_live(task):
            return f"{self.hostname} is down; showing the last reported state"
        if task.status.failing_checks and not task.status.error:
            return describe_failing_check(task.status)
        if is_ready(task):
            return f"outdated: {self.pause_reason}" if self.pause_reason else ""
        if has_failed(task):
            return termination_reason(task)
        if awaits_delayed_restart(task) and not task.pending_reason:
            return f"CrashLoopBackOff: last run: {task.previous.error or 'exited with code 0'}"
        engine_error = self.node.status.engine_silence if is_live(task) else ""
        return task.pending_reason or engine_error or task.status.error or task.status.message


_COLUMNS: Columns[_Row] = {
    "NAME": lambda row: row.name,
    "ID": lambda row: row.task.id,
    "NODE": lambda row: row.hostname,
    "STATE": lambda row: enum_value_name(TaskState.DESCRIPTOR, row.task.status.state),
    "READY": lambda row: _ready(row.task),
    "RESTARTS": lambda row: str(restart_count(row.task) or ""),
    "SINCE": lambda row: time.age(row.task.status.since_ms or row.task.updated_at_ms),
    "IMAGE": lambda row: ", ".join(container.image for container in row.task.spec.containers),
    "MESSAGE": lambda row: row.message,
}


def show_tasks(
    client: SyncClient, tasks: Iterable[Task], flags: ListFlags, *, service: Service | None = None
) -> None:
    """Print tasks grouped by slot, newest first, with predecessors indented.

    If `service` is given, its outdated tasks also show why they are not being updated.
    """
    nodes = {node.id: node for node in client.visible_nodes()}
    hostnames = {node.id: node.description.hostname for node in nodes.values()}
    wanted = [text.removeprefix("node=") for text in flags.filter if text.startswith("node=")]
    if wanted:
        node_ids = {node_id for name in wanted for node_id in _node_ids(client, name, hostnames)}
        tasks = [task for task in tasks if task.node_id in node_ids]
        flags = replace(flags, filter=[f for f in flags.filter if not f.startswith("node=")])
    rows = [
        _Row(
            task,
            ("  \\_ " if older else "") + (_unresolved_name(task) if flags.no_resolve else name),
            task.node_id if flags.no_resolve else hostnames.get(task.node_id, task.node_id),
            nodes.get(task.node_id, Node()),
            update_pause_reason(service)
            if service and task.spec_version < service.spec_version
            else "",
        )
        for name, slot in _slots(tasks, hostnames)
        for older, task in enumerate(slot)
    ]
    render.listing(rows, _COLUMNS, lambda row: row.task.id, flags, lambda row: plain(row.task))


def _node_ids(client: SyncClient, name: str, hostnames: Mapping[str, str]) -> list[str]:
    """Return the nodes with this ID or hostname or, if there are none, with this prefix."""
    name = resolve_self(client, name).lower()
    names = {node_id: (node_id.lower(), host.lower()) for node_id, host in hostnames.items()}
    return [node_id for node_id, both in names.items() if name in both] or [
        node_id for node_id, both in names.items() if any(one.startswith(name) for one in both)
    ]


def _unresolved_name(task: Task) -> str:
    return f"{task.service_id}.{task.slot or task.node_id or 0}"


def _slots(tasks: Iterable[Task], hostnames: Mapping[str, str]) -> Iterable[tuple[str, list[Task]]]:
    def name(task: Task) -> str:
        return task_name(task, hostnames)

    ordered = sorted(
        tasks, key=lambda task: (task.service_name, task.slot, name(task), *_newest_first(task))
    )
    return [(key, list(slot)) for key, slot in groupby(ordered, key=name)]


def _newest_first(task: Task) -> tuple[bool, int, str]:
    return (not is_live(task), -task.created_at_ms, task.id)


def _ready(task: Task) -> str:
    """Return how many of a pod's containers are ready, such as "1/2"."""
    mains = [container for container in task.status.containers if not container.init]
    return f"{sum(container.ready for container in mains)}/{len(mains)}" if mains else ""
