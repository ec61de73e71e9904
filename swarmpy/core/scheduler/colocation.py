"""Keeps the services of a Compose stack on one node, so that the loss of another stops none.

The stack's node is derived from its data and its tasks. A stack that has neither gets a node that
suits all its services, so the result does not depend on which of them starts first.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from itertools import islice
from typing import Final

from swarmpy.core.model.binds import all_constraints
from swarmpy.core.model.node import is_down, is_drained, is_schedulable
from swarmpy.core.model.requests import reservations_of
from swarmpy.core.model.service import can_be_scaled, is_from_compose, phase
from swarmpy.core.model.task import has_node, is_live
from swarmpy.core.model.volumes import VolumeLookup, is_before_switch, volume_uses
from swarmpy.core.routes.other_proxies.own_proxy import proxy_kind, site_kind, watches
from swarmpy.core.scheduler.constraint import matches
from swarmpy.core.scheduler.context import StackLookup
from swarmpy.core.scheduler.node_info import NodeInfo
from swarmpy.core.scheduler.score import FAILURE_THRESHOLD
from swarmpy.core.storage.model import written_keys
from swarmpy.core.storage.volumes.binding import concurrency
from swarmpy.pb.objects_pb2 import Service, Stack, Task, Volume

MAX_TASKS: Final = 50
"""One task of each of a stack's first services is colocated. This also bounds the cost."""


def located_data(service: Service, find: VolumeLookup, last: Task | None = None) -> list[Volume]:
    """Return the data that ties a service to a node. `last` is its newest task."""
    spec = service.spec
    if not (any(one.mounts for one in spec.task.containers[:]) or (last and last.volumes)):
        return []
    task = Task(spec=spec.task, service_name=spec.name, name=last.name if last else "")
    task.anonymous_volumes.update(last.anonymous_volumes if last else {})
    return [use.volume for use in volume_uses(task, find) if use.volume and use.node_id]


def _is_candidate(service: Service) -> bool:
    return is_from_compose(service) and can_be_scaled(service) and not service.removing


def _may_join(service: Service) -> bool:
    """Return whether it has no placement rules, or only constraints and others must follow it."""
    rules = [field.name for field, _ in service.spec.task.placement.ListFields()]
    if rules == ["constraints"]:
        return bool(written_keys(service.spec.task) or proxy_kind(service) or site_kind(service))
    return not rules


def _has_room(info: NodeInfo, services: Iterable[Service]) -> bool:
    needs = [reservations_of(one.spec.task) for one in services]
    return (
        sum(one.nano_cpus for one in needs) <= info.total_nano_cpus - info.nano_cpus
        and sum(one.memory_bytes for one in needs) <= info.total_memory_bytes - info.memory_bytes
    )


class Colocation:
    """The colocated stacks during one decision."""

    def __init__(self, lookup: StackLookup, infos: Mapping[str, NodeInfo]) -> None:
        self.lookup, self.infos = lookup, infos
        self.placed: dict[str, str] = {}
        """Service id -> the node that it got in this decision."""
        self._stacks: dict[str, ColocatedStack | None] = {}

    def stack_of(self, service_id: str) -> ColocatedStack | None:
        """Return the stack whose node a service prefers, if any."""
        service = self.lookup.find_service(service_id)
        if service is None or not (key := service.stack_id):
            return None
        if key not in self._stacks:
            row = self.lookup.find_stack(key)
            self._stacks[key] = ColocatedStack(row, self) if row and row.colocate else None
        stack = self._stacks[key]
        return stack if stack and service_id in stack.members else None

    @cached_property
    def low_on_memory(self) -> set[str]:
        return {key for key, info in self.infos.items() if info.node.status.memory_pressure}


class ColocatedStack:
    def __init__(self, row: Stack, decision: Colocation) -> None:
        self._row, self._decision = row, decision
        self._lookup, self._infos = decision.lookup, decision.infos
        own = (one for one in self._lookup.services_of(row.id) if not one.cron_job_id)
        self._services = list(islice(filter(_is_candidate, own), MAX_TASKS))
        self.members = {one.id: one for one in self._services if _may_join(one)}
        self.singles = {key: one for key, one in self.members.items() if concurrency(one) == 1}
        self._partners = {
            key: [x for x in self._lookup.neighbors(one) if watches(x, one) or watches(one, x)]
            for key, one in self.members.items()
            if site_kind(one) or proxy_kind(one)
        }
        """The proxies of each site and the sites of each proxy, also in other stacks."""
        is_free = any(not one.spec.task.placement.constraints for one in self.singles.values())
        if not ((is_free and len(self._services) > 1) or any(self._partners.values())):
            self.members = {}

    @cached_property
    def data(self) -> list[tuple[Service, Volume]]:
        return [
            (one, volume)
            for one in self._services
            for volume in located_data(one, self._lookup.find_volume, self._newest.get(one.id))
        ]

    @cached_property
    def node_ids(self) -> list[str]:
        """The schedulable nodes that have a part of the stack, best first."""
        data = Counter([self._node_of(row) for _, row in self.data] or self._row.data_node_ids)
        live = Counter(task.node_id for task in self._newest.values() if is_live(task))
        past = Counter(task.node_id for task in self._newest.values())
        ranked = sorted({*data, *past}, key=lambda key: (-data[key], -live[key], -past[key], key))
        others = [one for partners in self._partners.values() for one in partners]
        others += (one for key, one in self.members.items() if key not in self.singles)
        found = list(self._usable(ranked)) or list(islice(self._nodes_of(others), 1))
        for one in () if data else self.members.values():  # its data has yet to be created
            if (rules := one.spec.task.placement.constraints) and written_keys(one.spec.task):
                allowed = self._usable(
                    x for x in self._infos if matches(rules, self._infos[x].node)
                )
                first = list(islice(allowed, 2))
                found = [*first, *found] if len(first) == 1 else found
        return found

    def preferred(self, service_id: str) -> list[str]:
        """Return the nodes to try in turn. A site's proxy comes before the stack's data."""
        found = self.node_ids
        if proxies := list(filter(proxy_kind, self._partners.get(service_id, ()))):
            found, rules = [*self._nodes_of(proxies), *found], all_constraints(proxies[0].spec.task)
            found = [key for key in found if matches(rules, self._infos[key].node)]
        return found if service_id in self.singles else found[:1]

    def accepts(self, task: Task, info: NodeInfo) -> bool:
        """Return whether the preference holds for a node that passes the filters."""
        key = task.service_id
        if (
            (key not in self.singles and key in info.by_service)
            or (info.node.status.memory_pressure and not self._partners.get(key))
            or info.failures.get((key, task.spec_version), 0) >= FAILURE_THRESHOLD
            or info.is_tainted
        ):
            return False
        if not task.spec.reservations.ByteSize():
            return True
        # The services whose data is here can run nowhere else.
        tied = {one.id: one for one, row in self.data if self._node_of(row) == info.id}
        due = [tied[one] for one in tied.keys() - {key, *info.by_service, *info.stopping}]
        return not due or _has_room(info, [self.members[key], *due])

    def suitable(self, node_ids: frozenset[str], service_id: str = "") -> frozenset[str]:
        """Return those of the nodes that suit as much of the stack as possible."""
        infos, low = self._infos, self._decision.low_on_memory
        found = (node_ids - low or node_ids) if low else node_ids
        own = sorted(self._services, key=lambda x: (x.id not in self.members, x.spec.name))
        for one in (*self._partners.get(service_id, ()), *own):
            if rules := all_constraints(one.spec.task):
                found = frozenset(x for x in found if matches(rules, infos[x].node)) or found
        if needs := [one for one in self.members.values() if one.spec.task.reservations.ByteSize()]:
            found = frozenset(key for key in found if _has_room(infos[key], needs)) or found
        return found

    def add(self, service_id: str, node_id: str) -> None:
        self._decision.placed[service_id] = node_id
        if node_id not in self.node_ids:
            self.node_ids.append(node_id)

    @cached_property
    def _newest(self) -> dict[str, Task]:
        return {key: task for key in self.singles if (task := self._newest_task(key))}

    def _newest_task(self, service_id: str) -> Task | None:
        """Return that of the lowest slot. It may have ended, as in a stop-first update."""
        tasks = filter(has_node, self._lookup.tasks_of(service_id))
        return max(tasks, key=lambda x: (is_live(x), -x.slot, x.created_at_ms), default=None)

    def _nodes_of(self, services: Iterable[Service]) -> Iterator[str]:
        placed = self._decision.placed
        keys = (one.id for one in services if can_be_scaled(one) and phase(one).wants_tasks)
        return self._usable(placed.get(x) or (self._newest_task(x) or Task()).node_id for x in keys)

    def _usable(self, node_ids: Iterable[str]) -> Iterator[str]:
        return (x for x in node_ids if x in self._infos and is_schedulable(self._infos[x].node))

    def _node_of(self, volume: Volume) -> str:
        """Return where a volume is, or is about to go."""
        if is_before_switch(volume.move):
            return volume.move.target_node_id
        info = self._infos.get(volume.node_ids[0])
        stays = info is not None and not (is_down(info.node) or is_drained(info.node))
        return volume.node_ids[0] if stays else volume.standby.node_id
