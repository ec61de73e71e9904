"""Decides when new requests and connections wait for a service's next ready task.

    old task   ready ── drains ── stops │
    new task         is prepared        │ starts ── passes its health check ── ready
    traffic    flows │◀─────────────── is held ───────────────────────────────▶│ flows

The leader marks the service's endpoints with `hold_s`. Each node ends the hold after that time by
its own clock, so a hold also ends without a leader. An old task that waits for a long request
interrupts the hold, and serves meanwhile (core/container/drain.py).
"""

from collections.abc import Collection, Iterable, Mapping
from copy import deepcopy
from math import inf

from swarmpy.core.container.step import drain_timeout_s, stop_grace_period_s
from swarmpy.core.model.diff import changed_keys, patched
from swarmpy.core.model.node import is_down, is_rebooting
from swarmpy.core.model.pod import restarts_of
from swarmpy.core.model.service import desired_replicas, is_bare, is_current_version, is_job, phase
from swarmpy.core.model.task import (
    is_being_stopped,
    is_running,
    is_serving,
    is_terminated,
    is_unschedulable,
    occupies_slot,
    ran_ms,
    resuming_since_ms,
    serves_while_draining,
    should_run,
)
from swarmpy.core.network.gossip_endpoints import tasks_of
from swarmpy.core.orchestrator.restart import count_failure
from swarmpy.core.storage.affinity import awaits_data
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED, Node, Service, Task
from swarmpy.pb.types_pb2 import RESTART_CONDITION_NONE, TASK_STATE_RUNNING

START_S = 60.0
"""The default hold time allows this long for a start, beyond the delay that its check declares."""


def hold_s(service: Service, tasks: Collection[Task]) -> float:
    """Return how long traffic to a service should wait from now on, or 0 if it should not."""
    if service.removing or is_job(service) or is_bare(service) or any(map(is_serving, tasks)):
        return 0.0
    has_served = any(task.status.started_at_ms and not should_run(task) for task in tasks)
    is_stopping = any(map(is_being_stopped, tasks))  # the new task may need the old one's resources
    is_replacing = any(
        _may_become_ready(task) and (is_stopping or _may_get_a_node(service, task))
        for task in tasks
        if should_run(task) and (has_served or _follows_a_run(task))
    )
    return hold_time_s(service) if is_replacing or any(map(resuming_since_ms, tasks)) else 0.0


def reboot_hold_s(service: Service, tasks: Iterable[Task], nodes: Mapping[str, Node]) -> float:
    """Return how long a service without endpoints holds its traffic for a planned reboot."""
    if len(nodes) == 1:
        return 0.0  # held requests would only delay the shutdown
    awaited = (nodes.get(task.node_id or task.last_node_id) for task in tasks if should_run(task))
    away_s = max((one.reboot.timeout_s for one in awaited if one and is_rebooting(one)), default=0)
    endpoint = service.spec.endpoint
    return endpoint.hold_s if away_s and endpoint.HasField("hold_s") else away_s


def handover_hold_s(successor: Service, tasks: Iterable[Task]) -> float:
    """Return how long a service that is scaled to 0 holds the traffic that `successor` takes over.

    The successor cannot hold it: at first it may lack the port or tasks, or serve without the port.
    Nodes prefer a port with backends to a held one, so the hold may last beyond the handover.
    """
    if not phase(successor).wants_tasks or desired_replicas(successor) == 0:
        return 0.0
    current = list(filter(occupies_slot, tasks))
    may_serve = (is_serving(one) or (should_run(one) and _may_become_ready(one)) for one in current)
    return hold_time_s(successor) if not current or any(may_serve) else 0.0


def as_serving(task: Task, nodes: Mapping[str, Node]) -> Task:
    """Return a task as if it were to keep running if it serves while draining, or else as it is."""
    if not serves_while_draining(task) or is_down(nodes.get(task.node_id)):
        return task
    copy = deepcopy(task)
    copy.desired_state = TASK_STATE_RUNNING
    return copy


def _follows_a_run(task: Task) -> bool:
    """Return whether the slot has run before, which the stored history may no longer show."""
    return task.stop_first or bool(
        task.previous.started_at_ms or (is_terminated(task) and ran_ms(task))
    )


def _may_get_a_node(service: Service, task: Task) -> bool:
    """Return whether the task, or the one that an update is about to put in its slot, may run."""
    if not is_unschedulable(task) or awaits_data(task):
        return True
    rollout = service.rollout
    has_failed = (
        rollout.state == ROLLOUT_STATE_PAUSED and rollout.spec_version == service.spec_version
    )
    if has_failed or service.paused:
        return False
    return not is_current_version(service, task)


def _may_become_ready(task: Task) -> bool:
    """Return False for a task in a crash loop, and for one that has lost its readiness."""
    if is_terminated(task):  # its replacement is about to be created
        is_restarted = task.spec.restart.condition != RESTART_CONDITION_NONE
        return is_restarted and count_failure(task.previous.failures, ran_ms(task)) <= 1
    was_ready = is_running(task) and task.status.readiness_since_ms > task.status.since_ms
    return not was_ready and task.previous.failures + restarts_of(task.status.containers) <= 1


def hold_time_s(service: Service) -> float:
    """Return the configured hold time, or the time to drain, stop and start one task."""
    endpoint, containers = service.spec.endpoint, service.spec.task.containers
    if endpoint.HasField("hold_s"):
        return endpoint.hold_s
    stop_s = max(map(stop_grace_period_s, containers), default=0.0)
    delays_s = (
        max(one.health_check.start_period_s, one.readiness_probe.initial_delay_s)
        for one in containers
    )
    start_s = START_S + max(delays_s, default=0.0)
    return endpoint.drain_s + drain_timeout_s(endpoint) + stop_s + start_s


class HoldTimer:
    """Limits the holds of one node. It contains the ids of the services that are held now."""

    def __init__(self) -> None:
        self._endpoints: Mapping[str, ServiceEndpoints] = {}
        self._began_s: dict[str, float] = {}
        """When each service that the leader has marked was first seen with the mark."""
        self._expiries_s: dict[str, float] = {}
        """When the holds end that are in effect."""

    def __contains__(self, service_id: str) -> bool:
        return service_id in self._expiries_s

    @property
    def next_expiry_s(self) -> float | None:
        """When `apply` must be called again."""
        return min(self._expiries_s.values(), default=None)

    def left_s(self, service_id: str, now_s: float) -> float:
        """Return the time until a hold expires: negative if it has, and infinite without a mark."""
        if service_id not in self._began_s:
            return inf
        return self._began_s[service_id] + self._endpoints[service_id].hold_s - now_s

    def apply(
        self, endpoints: Mapping[str, ServiceEndpoints], now_s: float
    ) -> Mapping[str, ServiceEndpoints]:
        """Return the endpoints without the marks that have expired or that gossip has outdated."""
        for key in changed_keys(self._endpoints, endpoints):
            if key in endpoints and endpoints[key].hold_s:
                self._began_s.setdefault(key, now_s)
            else:
                self._began_s.pop(key, None)
        self._endpoints = endpoints
        self._expiries_s = {
            key: expiry_s
            for key, began_s in self._began_s.items()
            if (expiry_s := began_s + endpoints[key].hold_s) > now_s
            and not can_serve(endpoints[key])
        }
        ended = [key for key in self._began_s if key not in self._expiries_s]
        return patched(endpoints, ((key, _without_hold(endpoints[key])) for key in ended))


def can_serve(endpoints: ServiceEndpoints) -> bool:
    """Return whether each port has a task.

    Gossip may announce a new task's address before its ports, and an old task may lack a new port.
    """
    ports = (one for one in endpoints.frontends if not one.retiring)
    return bool(tasks_of(endpoints)) and all(one.backends for one in ports)


def _without_hold(endpoints: ServiceEndpoints) -> ServiceEndpoints:
    copy = ServiceEndpoints()
    copy.CopyFrom(endpoints)
    copy.hold_s = 0
    return copy
