"""Convergence checks: after a minute without faults, actual state must match desired state."""

import random
from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING

from swarmpy.core.model.actions import Action, SetPendingReason
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import (
    desired_replicas,
    is_bare,
    is_job,
    is_job_finished,
    is_skipped,
    may_complete,
    phase,
)
from swarmpy.core.model.task import has_completed, is_serving, occupies_slot
from swarmpy.core.network.routing import LocalNode, routing_table
from swarmpy.core.status.service import STARTUP_GRACE_MS
from swarmpy.interfaces import Clock
from swarmpy.manager.dispatcher.balancers import compute_endpoints
from swarmpy.manager.health.snapshot import Snapshot
from swarmpy.manager.health.summary import health_of
from swarmpy.manager.leader import CONTROLLERS
from swarmpy.pb.monitoring_pb2 import Health
from swarmpy.pb.objects_pb2 import JOB_STATE_COMPLETE, JobState, Service, Task
from swarmpy.pb.types_pb2 import NODE_STATE_READY, NodeState
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from tests.support.simulator.swarm.ticks import late
from tests.support.simulator.swarm.workload import Workload, shape_of

if TYPE_CHECKING:
    from tests.support.simulator.swarm.simulation import Swarm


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
        *unfinished_work(store, leader.clock),
        *_check_containers(swarm, store.view),
        *_check_routes(swarm, store.view),
        *([] if workload is None else _check_acknowledged_writes(workload, store.view)),
    ]


def unfinished_work(store: Store, clock: Clock) -> Iterator[str]:
    """Run every controller on every object, as a new leader would, and describe what it would do.

    In a swarm at rest, an action shows that a change did not wake the controller.
    """
    now_ms, ids = round(clock.now() * 1000), IdSource(random.Random(0))
    for controller_class in CONTROLLERS:
        controller = controller_class(store, clock, ids)
        for key in list(controller.keys(store.view)):
            decided = controller.decide(store.view, key, now_ms).actions
            if actions := [action for action in decided if not _rewords(store.view, action)]:
                names = ", ".join(sorted({type(action).__name__ for action in actions}))
                yield f"{controller_class.__name__} has work left for {key}: {names}"


def _rewords(view: View, action: Action) -> bool:
    """The scheduler does not refresh a pending reason when other tasks use up more resources."""
    return isinstance(action, SetPendingReason) and bool(
        view.tasks.get(action.task_id).pending_reason
    )


def false_health(view: View, now_ms: int) -> Iterator[str]:
    """Describe each service that lacks a replica but is reported as healthy. This holds always.

    If nothing changes during the grace period for starting tasks, it must also have a problem. The
    replicas are counted here without core/status/, which is what is being checked.
    """
    services = [
        row
        for row in view.services
        if phase(row).wants_tasks and not (is_job(row) or is_skipped(row))
    ]
    lacking = {row.id: row.spec.name for row in services if _lacks_a_replica(view, row)}
    if not lacking:
        return
    totals = _health(view, now_ms).totals
    is_counted = totals.services_healthy > len(services) - len(lacking)
    if is_counted or totals.replicas_ready >= totals.replicas_desired:
        yield f"a replica of {', '.join(lacking.values())} is missing, but is reported as healthy"
    times = [row.updated_at_ms for row in (*services, *view.tasks)]
    times += (max(task.created_at_ms, task.status.since_ms) for task in view.tasks)
    newest_ms = max(times)  # clocks are skewed, so any of them can be the latest
    reported = {item.id for item in _health(view, newest_ms + STARTUP_GRACE_MS).problems}
    for service_id in lacking.keys() - reported:
        yield f"a replica of {lacking[service_id]} is missing, and would never be a problem"


def _health(view: View, now_ms: int) -> Health:
    return health_of(Snapshot(view, frozenset(), frozenset(), now_ms))


def _lacks_a_replica(view: View, service: Service) -> bool:
    tasks = list(filter(occupies_slot, view.tasks.by("service_id", service.id)))
    served = {
        task.slot or task.node_id
        for task in tasks
        if _is_finished(service, task)
        or (is_serving(task) and not is_down(view.nodes.find(task.node_id)))
    }
    size = desired_replicas(service)
    return len(served) < (len({task.node_id for task in tasks}) if size is None else size)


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
        if is_skipped(service) or phase(service).is_stopped:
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
