"""Keeps a task from starting while a departing task may still write to its data.

The leader waits for the tasks that it knows of, in any service and on any node. It stops waiting
when their node is down, so a node that comes back can hold both an old container and its
replacement. That node keeps them apart itself, with `wait_reason`.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property

from swarmpy.core.findings.causes import coded
from swarmpy.core.model.events import task_name
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import phase, rules_of
from swarmpy.core.model.task import has_node, is_live, should_run, since_ms
from swarmpy.core.model.volumes import GENERATED_NAME, VolumeLookup, has_separate_copies
from swarmpy.core.storage.model import data_keys, overlaps, written_keys
from swarmpy.pb.causes_pb2 import CAUSE_HANDOVER
from swarmpy.pb.objects_pb2 import Node, Service, Task


@dataclass(frozen=True, slots=True)
class MountConflict:
    """A running container of another task of the same slot that uses the same data."""

    task_id: str
    node_id: str
    """The node that created the container; several node ids can share one engine."""
    container_id: str
    source: str
    """The name of the volume, or the absolute host path."""


class DepartingWriters:
    """The tasks that write to data which their service no longer has, or that are stopping."""

    def __init__(
        self,
        tasks: Iterable[Task],
        services: Mapping[str, Service] | None,
        nodes: Mapping[str, Node],
        find: VolumeLookup,
        tasks_of: Callable[[str], Iterable[Task]],
    ) -> None:
        self._tasks, self._services, self._nodes = tasks, services, nodes
        self._find, self._tasks_of = find, tasks_of

    @cached_property
    def _writers(self) -> list[tuple[Task, set[str], set[str]]]:
        """Each candidate, the data that it writes, and the part which its service gives up."""
        found = []
        for task in () if self._services is None else self._tasks:
            service = (self._services or {}).get(task.service_id)
            is_gone = service is None or not phase(service).uses_data
            is_settled = service and should_run(task) and task.spec_version == service.spec_version
            if (is_settled and not is_gone) or not (has_node(task) and is_live(task)):
                continue
            if written := written_by(task, self._find):
                kept = data_keys(service.spec.task, self._find) if service and not is_gone else ()
                given_up = {key for key in written if not shared_source([key], kept)}
                found.append((task, written, set() if task.workload and not is_gone else given_up))
        return found

    def wait_reason(self, task: Task, node_id: str) -> str:
        """Return why a task has to wait, or "". `node_id` is the node that it is bound to."""
        if key := self._ceded(task):
            return f"its version may not start, because {key} now belongs to another service"
        mounted = data_keys(task.spec, self._find) if self._writers else set()
        for other, written, given_up in self._writers if mounted else ():
            node = self._nodes.get(other.node_id)
            if node is None or (is_down(node) and node.id != node_id):
                continue
            if other.service_id == task.service_id:
                # Stop-first, and the agent of a node that gets both tasks, keep them apart.
                is_guarded = task.stop_first or task.name or node_id or not task.slot
                is_early = other.slot == task.slot and not (should_run(other) or is_guarded)
                key = shared_source(written, mounted) if is_early else ""
                volume = self._find(key)
                key = "" if volume is not None and has_separate_copies(volume) else key
            else:
                key = shared_source(given_up, mounted)
                key = "" if should_run(other) and self._has_shared(task, other, key) else key
            if key:
                reason = f"waiting for {task_name(other)} to stop, because it still writes to {key}"
                return coded(CAUSE_HANDOVER, reason)
        return ""

    def _ceded(self, task: Task) -> str:
        """Return data that a replaced, failed version writes and only other services now mount."""
        services = self._services or {}
        own = services.get(task.service_id)
        if own is None or task.spec_version in {own.spec_version, own.proven_version}:
            return ""
        if task.workload or not rules_of(own.spec).reverts_failures:
            return ""
        kept = data_keys(own.spec.task, self._find)
        given_up = [x for x in written_keys(task.spec, self._find) if not shared_source([x], kept)]
        others = (row.spec.task for row in services.values()) if given_up else ()
        return shared_source(given_up, {x for spec in others for x in data_keys(spec, self._find)})

    def _has_shared(self, task: Task, other: Task, key: str) -> bool:
        """Return whether a task's workload has used the data beside the other task all along."""
        return bool(task.workload) or any(
            one.status.started_at_ms
            and (is_live(one) or since_ms(one) > other.status.started_at_ms)
            and shared_source([key], data_keys(one.spec, self._find))
            for one in self._tasks_of(task.service_id)
        )


def written_by(task: Task, find: VolumeLookup) -> set[str]:
    """Return the data that a task writes. Another service can mount an anonymous volume by name."""
    anonymous = (find(name) for name in task.volumes if GENERATED_NAME.fullmatch(name))
    return written_keys(task.spec, find) | {row.spec.name for row in anonymous if row is not None}


def takes_over_data(heir: Service | None, service: Service, tasks: Iterable[Task]) -> bool:
    """Return whether `heir` mounts data that a service's tasks write, and its new spec gives up."""
    running = (task for task in tasks if is_live(task) and has_node(task))
    kept = data_keys(service.spec.task)
    written = {key for task in running for key in written_keys(task.spec)}
    given_up = (key for key in written if not shared_source([key], kept))
    return heir is not None and bool(shared_source(given_up, data_keys(heir.spec.task)))


def shared_source(sources: Iterable[str], others: Collection[str]) -> str:
    """Return the first of `sources` that is also in `others`, or "". A host path also matches its
    parent directories and everything below it.
    """
    return next(
        (source for source in sorted(sources) if any(overlaps(source, other) for other in others)),
        "",
    )


def slots_overlap(slot: int, other: int) -> bool:
    """Compare two slot numbers of one service on one node.

    Slot 0, of a global service, matches any: the service may have been recreated in another mode.
    """
    return slot == other or not slot or not other


def is_same_slot(task: Task, other: Task) -> bool:
    """Compare by service name, which stays the same when a service is removed and recreated."""
    return task.service_name == other.service_name and slots_overlap(task.slot, other.slot)


def conflicting_source(task: Task, other: Task) -> str:
    """Return a volume or host path that `task` shares with another task of its slot, or ""."""
    if task.id == other.id or not is_same_slot(task, other):
        return ""
    return shared_source(data_keys(task.spec), data_keys(other.spec))


def wait_reason(
    conflicts: Iterable[MountConflict],
    *,
    node_id: str,
    wanted_tasks: Collection[str],
    live_nodes: Collection[str],
) -> str:
    """Return why a task on `node_id` cannot start yet, or "" if it can.

    Two kinds of container are not waited for. Managers keep an old task among `wanted_tasks`
    beside its replacement only when the user chose start-first. A container of one of the other
    `live_nodes` belongs to another node that shares the engine, as in `swarmpy dev`.
    """
    for conflict in conflicts:
        kind = "host path" if conflict.source.startswith("/") else "volume"
        waiting = (
            f"waiting for task {conflict.task_id} to stop: it still uses {kind} {conflict.source}"
        )
        if conflict.node_id == node_id:
            if conflict.task_id not in wanted_tasks:
                return waiting
        elif conflict.node_id not in live_nodes:
            return (
                f"{waiting} and was started under node id {conflict.node_id}, which is not active "
                f"in this swarm; run `docker stop {conflict.container_id[:12]}` on this node"
            )
    return ""
