"""Incrementally merges the managers' service endpoints with those learned through gossip."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final

from swarmpy.agent.network.peer_table import Key
from swarmpy.core.model.diff import changed_keys, patched
from swarmpy.core.network.gossip_endpoints import GossipedEndpoints, apply_gossip, tasks_of
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.gossip_pb2 import GOSSIP_HEALTH_STARTING, GOSSIP_HEALTH_UNHEALTHY, GossipEndpoint

NOT_READY: Final = frozenset({GOSSIP_HEALTH_STARTING, GOSSIP_HEALTH_UNHEALTHY})


@dataclass(slots=True)
class _TaskState:
    """The state of one task, kept while the managers or gossip list it."""

    balancer_ids: set[str] = field(default_factory=set)
    endpoints: dict[str, GossipEndpoint] = field(default_factory=dict)
    """The task's ready endpoints, by network id."""
    was_assigned: bool = False
    was_gossiped: bool = False


class EndpointMerger:
    """Recomputes only the load balancers that a change affects."""

    def __init__(self) -> None:
        self.hosts: Mapping[str, str] = {}
        """Node addresses by node id."""
        self._down: Collection[str] = frozenset()
        self._presumed_down: set[str] = set()
        self._has_leader = False
        self._endpoints: Mapping[Key, GossipEndpoint] = {}
        self._assigned: Mapping[str, ServiceEndpoints] = {}
        self._tasks: dict[str, _TaskState] = {}
        self._ready: dict[str, set[Key]] = {}
        """The endpoints of each service."""
        self._dirty: set[str] = set()
        self._corrected: Mapping[str, ServiceEndpoints] = {}

    def apply_gossip(
        self,
        endpoints: Mapping[Key, GossipEndpoint],
        hosts: Mapping[str, str],
        down: Collection[str],
    ) -> None:
        """Apply the complete current gossip state."""
        if (hosts, down) != (self.hosts, self._down):
            self._dirty.update(self._assigned)
        changed = changed_keys(self._endpoints, endpoints)
        for key in changed:
            self._apply_endpoint(key, endpoints.get(key))
        self._forget({task_id for _, task_id in changed})
        self._endpoints, self.hosts, self._down = endpoints, hosts, down

    def presume_down(self, node_ids: set[str]) -> None:
        """Count these nodes as down unless gossip knows them. A new process knows no dead node."""
        if node_ids != self._presumed_down:
            self._presumed_down = node_ids
            self._dirty.update(self._assigned)

    def set_connected(self, *, has_leader: bool) -> None:
        """With a leader, gossip adds no task: it may belong to a copy of the swarm."""
        if has_leader != self._has_leader:
            self._has_leader = has_leader
            self._dirty.update(self._assigned)

    def gossiped(self) -> Collection[GossipEndpoint]:
        """Return all endpoints that gossip lists, also those that are not ready."""
        return self._endpoints.values()

    def merge(self, assigned: Mapping[str, ServiceEndpoints]) -> Mapping[str, ServiceEndpoints]:
        """Return the managers' current load balancers, by id, corrected by gossip."""
        left: set[str] = set()
        for balancer_id in changed_keys(self._assigned, assigned):
            self._dirty.add(balancer_id)
            for task_id in (
                _listed(self._assigned[balancer_id]) if balancer_id in self._assigned else ()
            ):
                self._tasks[task_id].balancer_ids.remove(balancer_id)
                left.add(task_id)
            for task_id in _listed(assigned[balancer_id]) if balancer_id in assigned else ():
                state = self._task_state(task_id)
                state.balancer_ids.add(balancer_id)
                if not state.was_assigned:  # its service may have added it from gossip alone
                    self._dirty.update(entry.service_id for entry in state.endpoints.values())
                state.was_assigned = True
        self._forget(left)
        dirty, self._dirty, self._assigned = sorted(self._dirty), set(), dict(assigned)
        updates = (
            (key, self._correct(assigned[key]) if key in assigned else None) for key in dirty
        )
        self._corrected = patched(self._corrected, updates)
        return self._corrected

    def _apply_endpoint(self, key: Key, endpoint: GossipEndpoint | None) -> None:
        network_id, task_id = key
        state = self._task_state(task_id)
        self._dirty |= state.balancer_ids
        if (old := state.endpoints.pop(network_id, None)) is not None:
            self._dirty.add(old.service_id)
            self._ready[old.service_id].remove(key)
            if not self._ready[old.service_id]:
                del self._ready[old.service_id]
        if endpoint is not None and endpoint.health not in NOT_READY:
            self._dirty.add(endpoint.service_id)
            self._ready.setdefault(endpoint.service_id, set()).add(key)
            state.endpoints[network_id], state.was_gossiped = endpoint, True

    def _correct(self, balancer: ServiceEndpoints) -> ServiceEndpoints:
        ids = tasks_of(balancer)
        if not self._has_leader:
            ids.update(task_id for _, task_id in self._ready.get(balancer.id, ()))
        tasks = [(task_id, self._tasks[task_id]) for task_id in ids]
        gossiped = GossipedEndpoints(
            endpoints={key: entry.endpoints.values() for key, entry in tasks if entry.endpoints},
            hosts=self.hosts,
            down_nodes=self._presumed_down.difference(self.hosts).union(self._down),
            ever_seen={key for key, entry in tasks if entry.was_gossiped},
            listed={key for key, entry in tasks if entry.was_assigned},
        )
        return apply_gossip([balancer], gossiped)[0]

    def _task_state(self, task_id: str) -> _TaskState:
        if task_id not in self._tasks:
            self._tasks[task_id] = _TaskState()
        return self._tasks[task_id]

    def _forget(self, task_ids: Collection[str]) -> None:
        """Drop those of the tasks that neither the managers nor gossip list any more."""
        for task_id in task_ids:
            state = self._tasks[task_id]
            if not state.balancer_ids and not state.endpoints:
                del self._tasks[task_id]


def _listed(balancer: ServiceEndpoints) -> set[str]:
    """Return the tasks that the managers have decided about, so that gossip does not add them."""
    return tasks_of(balancer).union(balancer.orphaned_task_ids)
