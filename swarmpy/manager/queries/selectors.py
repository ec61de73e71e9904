"""Finds the tasks that a load balancer selects.

What placement has to know besides nodes and tasks, as the store has it.
"""

from __future__ import annotations

from swarmpy.core.model.labels import first_label
from swarmpy.core.network.balancer import has_labels
from swarmpy.core.scheduler.context import Around
from swarmpy.pb.objects_pb2 import Cluster, LoadBalancer, Task
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.store.view import View


def around(view: View) -> Around:
    """Return the services, and the strategy of those that do not say."""
    return Around(settings(view).strategy, view.services.by_id())


def settings(view: View) -> ClusterSpec:
    """Return the swarm's settings; before it was made, the defaults."""
    cluster: Cluster | None = next(iter(view.clusters), None)
    return ClusterSpec() if cluster is None else cluster.spec


def selected(view: View, row: LoadBalancer) -> list[Task]:
    """Return all with its labels, in whatever state: of its own stack, or, if it belongs to none,
    of the whole swarm.
    """
    return [
        task
        for task in view.tasks.by("label", first_label(row.spec.selector))
        if has_labels(row.spec, task) and row.stack_id in {"", _stack_of(view, task)}
    ]


def _stack_of(view: View, task: Task) -> str:
    service = view.services.find(task.service_id)
    return "" if service is None else service.stack_id
