"""Convergence checks: after a minute without faults, actual state must match desired state."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING

from swarmpy.core.model.service import (
    desired_replicas,
    is_bare,
    is_job,
    is_job_finished,
    may_complete,
)
from swarmpy.core.model.task import has_completed, is_serving, occupies_slot
from swarmpy.core.network.routing import LocalNode, routing_table
from swarmpy.manager.dispatcher.balancers import compute_endpoints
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
        *_check_managers(swarm, store),
        *_check_nodes(swarm, store.view),
        *_check_services(store.view),
        *late(store.view, int(leader.clock.now() * 1000)),
        *_check_containers(swarm, store.view),
        *_check_routes(swarm, store.view),
        *([] if workload is None else _check_acknowledged_writes(workload, store.view)),
    ]


def _check_managers(swarm: Swarm, leader_store: Store) -> Iterator[str]:
    stores = swarm.stores()
    for name in swarm.world.managers:
        if name not in stores:
            yield f"manager {name} is not up"
        elif stores[name].index != leader_store.index:
            yield f"manager {name} is at index {stores[name].index}, not {leader_store.index}"
    if leader_store.index < swarm.invariants.acknowledged_index:
        yield f"entry {swarm.invariants.acknowledged_index} was acknowledged and is lost"


def _check_nodes(swarm: Swarm, view: View) -> Iterator[str]:
    for name in swarm.hosts:
        state = view.nodes.get(name).status.state
        if state != NODE_STATE_READY:
            yield f"node {name} is {NodeState.Name(state)}"


def _check_services(view: View) -> Iterator[str]:
    for service in view.services:
        name = service.spec.name
        if service.cron_job_id or (is_bare(service) and not service.removing):
            continue  # a bare task that was killed is never restarted
        if service.removing:
            yield f"service {name} is still being removed"
            continue
        if is_job(service):
            if not (is_job_finished(service) and service.job.state == JOB_STATE_COMPLETE):
                yield f"job {name} is {JobState.Name(service.job.state)}"
            continue
        size = desired_replicas(service)
        desired = len(view.nodes) if size is None else size
        serving = _serving_tasks(view, service)
        finished = sum(map(partial(_is_finished, service), view.tasks.by("service_id", service.id)))
        if len(serving) + finished != desired:
            yield f"service {name} has {len(serving)} of {desired} tasks running"
        old = [task.id for task in serving if task.spec_version != service.spec_version]
        if old:
            yield f"service {name} still runs an old version: {', '.join(old)}"


def _check_containers(swarm: Swarm, view: View) -> Iterator[str]:
    """Compare the store with the containers that actually run, ignoring cron job runs."""
    runs = {service.id for service in view.services if service.cron_job_id}
    cron_tasks = {task.id for task in view.tasks if task.service_id in runs}
    actual = {(task, node) for node, tasks in swarm.running_on().items() for task in tasks}
    actual = {(task, node) for task, node in actual if task not in cron_tasks}
    long_running = (service for service in view.services if service.id not in runs)
    reported = {
        (task.id, task.node_id)
        for service in long_running
        for task in _serving_tasks(view, service)
    }
    for task, node in sorted(actual - reported):
        yield f"task {task} runs on {node} but should not be running"
    for task, node in sorted(reported - actual):
        yield f"task {task} is reported as running on {node} but is not"


def _check_routes(swarm: Swarm, view: View) -> Iterator[str]:
    nodes = {node.id: node for node in view.nodes}
    rows = (*view.services, *view.load_balancers)
    balancers = [
        balancer for row in rows if (balancer := compute_endpoints(view, row.id, nodes)) is not None
    ]
    for name, host in swarm.hosts.items():
        installed = host.data_plane.tables[-1] if host.data_plane.tables else None
        if (
            installed is None
            or installed.endpoints != routing_table(balancers, LocalNode(name)).endpoints
        ):
            yield f"node {name} has a routing table that does not match the store"


def _check_acknowledged_writes(workload: Workload, view: View) -> Iterator[str]:
    for name, belief in workload.beliefs.items():
        services = view.services.by("name", name)
        shape = shape_of(services[0] if services else None)
        if not belief.allows(shape):
            yield (
                f"service {name} is {shape}, but {belief.known} was acknowledged"
                f" (in doubt: {belief.doubts})"
            )


def _is_finished(service: Service, task: Task) -> bool:
    """Return whether a task has completed and will not be restarted."""
    return occupies_slot(task) and has_completed(task) and may_complete(service, task)


def _serving_tasks(view: View, service: Service) -> list[Task]:
    return [task for task in view.tasks.by("service_id", service.id) if is_serving(task)]
