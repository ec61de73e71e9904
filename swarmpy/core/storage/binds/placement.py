"""Chooses the node of a new bind directory, before its tasks exist."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import PurePosixPath

from swarmpy.core.model.actions import AssignTask, SetPendingReason
from swarmpy.core.model.binds import bind_locations, bind_mounts, is_within
from swarmpy.core.model.task import has_node, occupies_slot
from swarmpy.core.model.volumes import is_bound, mount_sources, mounted_volumes, path_key
from swarmpy.core.orchestrator.task_factory import new_task
from swarmpy.core.scheduler.context import SchedulingContext
from swarmpy.core.scheduler.node_info import NodeInfo, build_node_infos
from swarmpy.core.scheduler.place import place
from swarmpy.core.stack.forecast import ClusterSnapshot
from swarmpy.core.storage.binds.state import BindState
from swarmpy.core.storage.model import data_group, written_keys
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import TASK_STATE_PENDING


class NodeChooser:
    """Keeps workloads that share data together. It reads their mounts as the plan changes them."""

    def __init__(
        self, workloads: Mapping[str, ServiceSpec], state: BindState, cluster: ClusterSnapshot
    ) -> None:
        self._workloads = workloads
        self._state = state
        self._cluster = cluster
        written = {key for spec in workloads.values() for key in written_keys(spec.task)}
        self._data = {name: _data_of(one.task, written, state) for name, one in workloads.items()}
        self._users: dict[str, list[str]] = {}
        for name, data in self._data.items():
            for key in data:
                self._users.setdefault(key, []).append(name)
        self._booked: dict[str, tuple[str, Task]] = {}
        """Workload -> the node that was last chosen for it, and the task that counts there."""
        self._obstacles: dict[str, str] = {}

    def candidates(self, name: str, node_ids: Collection[str]) -> set[str]:
        """Return those of the nodes that suit a workload and, if possible, the related ones."""
        found = set(node_ids)
        for other in self._related(name):
            if len(found) <= 1:
                break
            for allowed in self._restrictions(other):
                found = found.intersection(allowed) or found
        return found

    def choose(self, name: str, node_ids: Collection[str]) -> str:
        """Return the node that the scheduler picks among these, or "" if none can run a task.

        The task's reservations count on that node, until the next choice for the same workload.
        """
        if name in self._booked:
            node_id, booked = self._booked.pop(name)
            self._node_infos[node_id].remove(booked)
        self._obstacles.pop(name, None)
        if not node_ids:
            return ""
        task, context = self._first_task(name)
        task.volume_constraints.append(f"node.id in ({', '.join(sorted(node_ids))})")
        for action in list(place([task], self._node_infos, context)):
            if isinstance(action, AssignTask):
                self._booked[name] = action.node_id, task
                return action.node_id
        # The other nodes would be reported as failing the constraint that was added above.
        candidates = {key: self._node_infos[key] for key in sorted(node_ids)}
        for action in place([task], candidates, context):
            if isinstance(action, SetPendingReason):
                self._obstacles[name] = action.reason
        return ""

    def obstacle(self, name: str) -> str:
        """Return why the last choice for a workload has found no node, or ""."""
        return self._obstacles.get(name, "")

    def _first_task(self, name: str) -> tuple[Task, SchedulingContext]:
        """Return a pending task of a workload, and the context in which it would be scheduled."""
        stack, context = self._cluster.stack, self._cluster.context
        ids = {row.spec.name: row.id for row in context.stacks.services_of(stack.id)}
        rows = {
            key: Service(id=ids.get(key, key), stack_id=stack.id, spec=x, ports=x.endpoint.ports)
            for key, x in self._workloads.items()
        }
        stacks = context.stacks.planned(stack, rows.values(), self._cluster.find_volume)
        task = new_task(rows[name], slot=1)
        task.id, task.status.state = name, TASK_STATE_PENDING
        task.spec.placement.ClearField("affinity")  # the other services may not run yet
        task.preferred_node_ids.extend(self._current_nodes.get(name, ()))
        return task, replace(context, stacks=stacks)

    @cached_property
    def _node_infos(self) -> Mapping[str, NodeInfo]:
        cluster = self._cluster
        staying = [task for task in cluster.tasks if task.service_name not in self._workloads]
        return build_node_infos(cluster.nodes, staying, cluster.now_ms)

    @cached_property
    def _current_nodes(self) -> Mapping[str, Sequence[str]]:
        """The node of a task of each workload, which may have its anonymous volumes."""
        tasks = (task for task in self._cluster.tasks if task.service_name in self._workloads)
        placed = (task for task in tasks if has_node(task) and occupies_slot(task))
        return {task.service_name: [task.node_id] for task in placed}

    def _restrictions(self, name: str) -> Iterable[Collection[str]]:
        spec = self._workloads[name]
        yield self._state.eligible(spec)
        yield from (location.node_ids for location in bind_locations(spec.task))
        keys = (
            *mounted_volumes(spec.task),
            *(path_key(name, one) for one in mount_sources(spec.task)),
        )
        volumes = map(self._cluster.find_volume, keys)
        yield from (one.node_ids[:1] for one in volumes if one is not None and is_bound(one))

    def _related(self, name: str) -> list[str]:
        """Return the workload, and then those that share data with it, directly or not."""
        group = data_group(
            sorted(self._data[name]),
            lambda key: ((user, user) for user in self._users[key]),
            lambda user: sorted(self._data[user]),
        )
        return list(dict.fromkeys((name, *group.users)))


def _data_of(spec: TaskSpec, written: Collection[str], state: BindState) -> set[str]:
    """Return a task's volumes, and the written paths that contain its bind sources.

    A source that does not exist yet also counts the written paths inside it. An existing one may
    be as wide as /, which would gather all services on one node.
    """
    paths = [PurePosixPath(mount.source) for mount in bind_mounts(spec)]
    containing = (str(parent) for path in paths for parent in (path, *path.parents))
    absent = [str(path) for path in paths if not state.holders(str(path))]
    inside = (path for path in written if any(is_within(path, source) for source in absent))
    return {*mounted_volumes(spec), *(path for path in containing if path in written), *inside}
