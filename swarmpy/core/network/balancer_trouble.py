"""Says in one sentence why nobody answers behind a load balancer."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from swarmpy.core.model.events import port_name, task_name
from swarmpy.core.model.labels import label_of
from swarmpy.core.model.task import is_running, keeps_slot
from swarmpy.core.network.balancer import is_asked, target_of, weight_of
from swarmpy.pb.objects_pb2 import LoadBalancer, Task
from swarmpy.pb.specs_pb2 import BalancedPort, LoadBalancerSpec


def trouble(row: LoadBalancer, selected: Iterable[Task], networks: Iterable[str]) -> str:
    """Return what is wrong; "" when all ports lead to somebody, or nobody is wanted behind it.

    `selected` are the tasks with its labels, `networks` the ids of its networks.
    """
    if row.allocation_error or row.spec.external_name:
        return row.allocation_error
    if not row.spec.selector:
        return "it selects nobody: it has no selector"
    kept = [task for task in selected if keeps_slot(task)]
    labels = ", ".join(sorted(label_of(*pair) for pair in row.spec.selector.items()))
    if not kept:
        return f"no task has the labels {labels}"
    asked = [task for task in kept if is_asked(row.spec, task) and weight_of(row.spec, task)]
    if not asked:
        why = f"{task_name(kept[0])} {_state(row.spec, kept[0])}"
        return f"none of {len(kept)} tasks with {labels} gets connections: {why}"
    on = set(networks)
    if on and not any(held.network_id in on for task in asked for held in task.addresses):
        return f"the tasks with {labels} are on none of its networks"
    return next(filter(None, (_lost(port, asked) for port in row.ports)), "")


def _state(spec: LoadBalancerSpec, task: Task) -> str:
    if not weight_of(spec, task):
        return "has weight 0"
    return "runs, and is not ready" if is_running(task) else "does not run yet"


def _lost(port: BalancedPort, asked: Sequence[Task]) -> str:
    """Return why a port leads nowhere."""
    targets = {task.id: target_of(port, task) for task in asked}
    if not any(targets.values()):
        return f"no task behind it has a port called {port.target_name}"
    if port.published and not any(
        (bound.protocol, bound.target) == (port.protocol, targets[task.id])
        for task in asked
        for bound in task.status.ports
    ):
        target = port_name(port.protocol, max(targets.values()))
        return (
            f"published port {port_name(port.protocol, port.published)} reaches nobody: the tasks' "
            f"services do not name {target} among their ports"
        )
    return ""
