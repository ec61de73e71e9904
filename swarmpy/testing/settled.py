"""Convergence checks: after a minute without faults, actual state must match desired state."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING

from swarmpy.core.model.service import is_bare, is_job, is_over, size_of
from swarmpy.core.model.task import counts_for_service, has_completed, keeps_slot
from swarmpy.core.network.routing import Here, routing_table
from swarmpy.core.orchestrator.restart import may_end
from swarmpy.manager.dispatcher.balancers import told_of
from swarmpy.pb.objects_pb2 import JOB_STATE_COMPLETE, JobState, Service, Task
from swarmpy.pb.types_pb2 import NODE_STATE_READY, NodeState
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.testing.ticks import late
from swarmpy.testing.workload import Workload, shape_of

if TYPE_CHECKING:
    from swarmpy.testing.simulation import Swarm


def unsettled(swarm: Swarm, workload: Workload | None = None) -> list[str]:
    """Return a description of every way in which the swarm has not converged."""
    leader = swarm.leader()
    if leader is None or leader.daemon is None or leader.daemon.store is None:
        return ["there is no leader"]
    store = leader.daemon.store
    return [
        *_managers(swarm, store),
        *_nodes(swarm, store.view),
        *_services(store.view),
        *late(store.view, int(leader.clock.now() * 1000)),
        *_containers(swarm, store.view),
        *_routes(swarm, store.view),
        *([] if workload is None else _acknowledged(workload, store.view)),
    ]


def _managers(swarm: Swarm, leading: Store) -> Iterator[str]:
    stores = swarm.stores()
    for name in swarm.world.managers:
        if name not in stores:
            yield f"manager {name} is not up"
        elif stores[name].index != leading.index:
            yield f"manager {name} is at index {stores[name].index}, not {leading.index}"
    if leading.index < swarm.invariants.acknowledged_index:
        yield f"entry {swarm.invariants.acknowledged_index} was acknowledged and is lost"


def _nodes(swarm: Swarm, view: View) -> Iterator[str]:
    for name in swarm.hosts:
        state = view.nodes.get(name).status.state
        if state != NODE_STATE_READY:
            yield f"node {name} is {NodeState.Name(state)}"


def _services(view: View) -> Iterator[str]:
    for service in view.services:
        name = service.spec.name
        if service.cron_job_id or (is_bare(service) and not service.removing):
            continue  # a bare task that was killed is never restarted
        if service.removing:
            yield f"service {name} is still being removed"
            continue
        if is_job(service):
            if not (is_over(service) and service.job.state == JOB_STATE_COMPLETE):
                yield f"job {name} is {JobState.Name(service.job.state)}"
            continue
        size = size_of(service)
        wanted = len(view.nodes) if size is None else size
        serving = _serving(view, service)
        over = sum(map(partial(_is_over, service), view.tasks.by("service_id", service.id)))
        if len(serving) + over != wanted:
            yield f"service {name} has {len(serving)} of {wanted} tasks running"
        old = [task.id for task in serving if task.spec_version != service.spec_version]
        if old:
            yield f"service {name} still runs an old version: {', '.join(old)}"


def _containers(swarm: Swarm, view: View) -> Iterator[str]:
    """Compare the store with the containers that actually run, ignoring cron job runs."""
    runs = {service.id for service in view.services if service.cron_job_id}
    passing = {task.id for task in view.tasks if task.service_id in runs}
    truth = {(task, node) for node, tasks in swarm.running_on().items() for task in tasks}
    truth = {(task, node) for task, node in truth if task not in passing}
    lasting = (service for service in view.services if service.id not in runs)
    belief = {(task.id, task.node_id) for service in lasting for task in _serving(view, service)}
    for task, node in sorted(truth - belief):
        yield f"task {task} runs on {node} but should not be running"
    for task, node in sorted(belief - truth):
        yield f"task {task} is reported as running on {node} but is not"


def _routes(swarm: Swarm, view: View) -> Iterator[str]:
    nodes = {node.id: node for node in view.nodes}
    rows = (*view.services, *view.load_balancers)
    balancers = [told for row in rows if (told := told_of(view, row.id, nodes)) is not None]
    for name, host in swarm.hosts.items():
        installed = host.data_plane.tables[-1] if host.data_plane.tables else None
        if (
            installed is None
            or installed.endpoints != routing_table(balancers, Here(name)).endpoints
        ):
            yield f"node {name} has a routing table that does not match the store"


def _acknowledged(workload: Workload, view: View) -> Iterator[str]:
    for name, belief in workload.beliefs.items():
        services = view.services.by("name", name)
        shape = shape_of(services[0] if services else None)
        if not belief.allows(shape):
            yield (
                f"service {name} is {shape}, but {belief.known} was acknowledged"
                f" (in doubt: {belief.doubts})"
            )


def _is_over(service: Service, task: Task) -> bool:
    """Return whether a task has completed and will not be restarted."""
    return keeps_slot(task) and has_completed(task) and may_end(service, task)


def _serving(view: View, service: Service) -> list[Task]:
    return [task for task in view.tasks.by("service_id", service.id) if counts_for_service(task)]
