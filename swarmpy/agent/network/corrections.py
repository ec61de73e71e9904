"""Incrementally merges the managers' service endpoints with those learned through gossip."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final

from swarmpy.agent.network.locations import Key
from swarmpy.core.model.diff import changed_keys, patched
from swarmpy.core.network.gossip_endpoints import Heard, corrected, tasks_of
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.gossip_pb2 import GOSSIP_HEALTH_STARTING, GOSSIP_HEALTH_UNHEALTHY, GossipEndpoint

NOT_READY: Final = frozenset({GOSSIP_HEALTH_STARTING, GOSSIP_HEALTH_UNHEALTHY})


@dataclass(slots=True)
class _Known:
    """The state of one task, kept while the managers or gossip list it."""

    balancer_ids: set[str] = field(default_factory=set)
    endpoints: dict[str, GossipEndpoint] = field(default_factory=dict)
    """The task's ready endpoints, by network id."""
    was_told: bool = False
    was_heard: bool = False


class Corrections:
    """Recomputes only the load balancers that a change affects."""

    def __init__(self) -> None:
        self.hosts: Mapping[str, str] = {}
        """Node addresses by node id."""
        self._away: Collection[str] = frozenset()
        self._endpoints: Mapping[Key, GossipEndpoint] = {}
        self._told: Mapping[str, ServiceEndpoints] = {}
        self._tasks: dict[str, _Known] = {}
        self._ready: dict[str, set[Key]] = {}
        """The endpoints of each service."""
        self._due: set[str] = set()
        self._corrected: Mapping[str, ServiceEndpoints] = {}

    def hear(
        self,
        endpoints: Mapping[Key, GossipEndpoint],
        hosts: Mapping[str, str],
        away: Collection[str],
    ) -> None:
        """Apply the complete current gossip state."""
        if (hosts, away) != (self.hosts, self._away):
            self._due.update(self._told)
        changed = changed_keys(self._endpoints, endpoints)
        for key in changed:
            self._hear_of(key, endpoints.get(key))
        self._forget({task_id for _, task_id in changed})
        self._endpoints, self.hosts, self._away = endpoints, hosts, away

    def of(self, told: Mapping[str, ServiceEndpoints]) -> Mapping[str, ServiceEndpoints]:
        """Return the managers' current load balancers, by id, corrected by gossip."""
        left: set[str] = set()
        for balancer_id in changed_keys(self._told, told):
            self._due.add(balancer_id)
            for task_id in tasks_of(self._told[balancer_id]) if balancer_id in self._told else ():
                self._tasks[task_id].balancer_ids.remove(balancer_id)
                left.add(task_id)
            for task_id in tasks_of(told[balancer_id]) if balancer_id in told else ():
                known = self._known(task_id)
                known.balancer_ids.add(balancer_id)
                if not known.was_told:  # its service may have added it from gossip alone
                    self._due.update(one.service_id for one in known.endpoints.values())
                known.was_told = True
        self._forget(left)
        due, self._due, self._told = sorted(self._due), set(), dict(told)
        news = ((key, self._correct(told[key]) if key in told else None) for key in due)
        self._corrected = patched(self._corrected, news)
        return self._corrected

    def _hear_of(self, key: Key, endpoint: GossipEndpoint | None) -> None:
        network_id, task_id = key
        known = self._known(task_id)
        self._due |= known.balancer_ids
        if (old := known.endpoints.pop(network_id, None)) is not None:
            self._due.add(old.service_id)
            self._ready[old.service_id].remove(key)
            if not self._ready[old.service_id]:
                del self._ready[old.service_id]
        if endpoint is not None and endpoint.health not in NOT_READY:
            self._due.add(endpoint.service_id)
            self._ready.setdefault(endpoint.service_id, set()).add(key)
            known.endpoints[network_id], known.was_heard = endpoint, True

    def _correct(self, balancer: ServiceEndpoints) -> ServiceEndpoints:
        ids = tasks_of(balancer).union(task_id for _, task_id in self._ready.get(balancer.id, ()))
        tasks = [(task_id, self._tasks[task_id]) for task_id in ids]
        heard = Heard(
            endpoints={key: one.endpoints.values() for key, one in tasks if one.endpoints},
            hosts=self.hosts,
            away=self._away,
            ever={key for key, one in tasks if one.was_heard},
            listed={key for key, one in tasks if one.was_told},
        )
        return corrected([balancer], heard)[0]

    def _known(self, task_id: str) -> _Known:
        if task_id not in self._tasks:
            self._tasks[task_id] = _Known()
        return self._tasks[task_id]

    def _forget(self, task_ids: Collection[str]) -> None:
        """Drop those of the tasks that neither the managers nor gossip list any more."""
        for task_id in task_ids:
            known = self._tasks[task_id]
            if not known.balancer_ids and not known.endpoints:
                del self._tasks[task_id]
