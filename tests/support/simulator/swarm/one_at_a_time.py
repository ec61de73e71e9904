"""Invariants for stateful services: at most one running task per name, on its volume's node."""

from collections import defaultdict
from collections.abc import Iterator, Mapping

from swarmpy.core.model.task import has_node, is_live
from swarmpy.core.model.volumes import is_bound
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_SLOT, VolumeSpec
from swarmpy.store.store import Store
from swarmpy.store.view import View

DATA = "data"
"""Name of the per-slot volume that stateful services mount in simulations."""


async def declare_data(store: Store) -> None:
    async with store.update() as tx:
        spec = VolumeSpec(name=DATA, scope=VOLUME_SCOPE_SLOT)
        tx.volumes.create(Volume(id="v-data", spec=spec))


def twice_by_name(view: View, running_on: Mapping[str, frozenset[str]]) -> Iterator[str]:
    """Yield a violation for each task name that has more than one running container."""
    running: defaultdict[str, list[str]] = defaultdict(list)
    for node_id, task_ids in running_on.items():
        for task_id in task_ids:
            task = view.tasks.find(task_id)
            if task is not None and task.name:
                running[task.name].append(f"{task_id} on {node_id}")
    for name, instances in sorted(running.items()):
        if len(instances) > 1:
            yield f"{name} runs twice: {', '.join(sorted(instances))}"


def away_from_volumes(view: View) -> Iterator[str]:
    """Yield a violation for each live task assigned to a node that lacks its volume."""
    for volume in view.volumes:
        if not is_bound(volume):
            continue
        for task in view.tasks.by("service_id", volume.service_id):
            uses_volume = volume.id in task.volumes.values() and is_live(task) and has_node(task)
            if uses_volume and task.node_id not in volume.node_ids:
                yield f"task {task.id} is on {task.node_id}, which lacks {volume.spec.name}"
