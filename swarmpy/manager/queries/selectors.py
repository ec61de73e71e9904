"""Finds the tasks that a load balancer selects."""

from __future__ import annotations

from swarmpy.core.model.labels import first_label
from swarmpy.core.network.balancer import has_labels
from swarmpy.pb.objects_pb2 import LoadBalancer, Task
from swarmpy.store.view import View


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
