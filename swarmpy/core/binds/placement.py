"""Chooses the node of a new bind directory, before its tasks exist."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cached_property

from swarmpy.core.binds.state import BindState
from swarmpy.core.container.mount_conflicts import shared_source
from swarmpy.core.model.actions import AssignTask
from swarmpy.core.model.binds import bind_locations, bind_mounts
from swarmpy.core.model.task import has_node, occupies_slot
from swarmpy.core.model.volumes import is_bound, mounted_volumes
from swarmpy.core.orchestrator.task_factory import new_task
from swarmpy.core.scheduler.node_info import NodeInfo, build_node_infos
from swarmpy.core.scheduler.place import place
from swarmpy.core.stack.forecast import ClusterSnapshot
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import TASK_STATE_PENDING


class NodeChooser:
    """Keeps workloads that share data together. It reads their mounts as the plan changes them."""

    def __init__(
        self, workloads: Mapping[str, ServiceSpec], state: BindState, cluster: ClusterSnapshot
    ) -> None:
        self._workloads = workloads
        self._state = state
        self._cluster = cluster
        self._data = {name: _data_of(spec) for name, spec in workloads.items()}

    def candidates(self, name: str, node_ids: Collection[str]) -> set[str]:
        """Return those of the nodes that suit a workload and, if possible, the related ones."""
        found = set(node_ids)
        for other in self._related(name) if len(found) > 1 else ():
            for allowed in self._restrictions(self._workloads[other]):
                found = found.intersection(allowed) or found
        return found

    def choose(self, name: str, node_ids: Collection[str]) -> str:
        """Return the node that the scheduler picks among these, or "" if none can run a task."""
        spec = self._workloads[name]
        task = new_task(Service(id=name, spec=spec, ports=spec.endpoint.ports), slot=1)
        task.id, task.status.state = name, TASK_STATE_PENDING
        task.spec.placement.ClearField("affinity")  # the other services may not run yet
        task.volume_constraints.append(f"node.id in ({', '.join(sorted(node_ids))})")
        task.preferred_node_ids.extend(self._current_nodes.get(name, ()))
        placed = place([task], self._node_infos, self._cluster.context) if node_ids else ()
        return "".join(one.node_id for one in placed if isinstance(one, AssignTask))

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

    def _restrictions(self, spec: ServiceSpec) -> Iterable[Collection[str]]:
        yield self._state.eligible(spec)
        yield from (location.node_ids for location in bind_locations(spec.task))
        volumes = map(self._cluster.find_volume, mounted_volumes(spec.task))
        yield from (one.node_ids[:1] for one in volumes if one is not None and is_bound(one))

    def _related(self, name: str) -> list[str]:
        """Return the workload, and then those that share data with it, directly or not."""
        found = {name: None}
        waiting = [name]
        for current in waiting:
            for other, data in self._data.items():
                if other not in found and shared_source(self._data[current], data):
                    found[other] = None
                    waiting.append(other)
        return waiting


def _data_of(spec: ServiceSpec) -> set[str]:
    return {*mounted_volumes(spec.task), *(mount.source for mount in bind_mounts(spec.task))}
