"""Allocates published ports, subnets and addresses, and moves new tasks to PENDING."""

from collections.abc import Iterable, Iterator, Sequence
from functools import cache, partial
from itertools import chain, filterfalse
from typing import ClassVar

from swarmpy.core.allocator.addresses import HeldAddresses
from swarmpy.core.allocator.allocate import AllocatorInput, allocate
from swarmpy.core.allocator.holdings import Holdings
from swarmpy.core.model.actions import (
    Action,
    AllocateBalancer,
    AllocatePorts,
    AllocateVirtualAddresses,
    Decision,
    SetNodeNeeds,
    batch_steps,
)
from swarmpy.core.model.events import RecordEvent
from swarmpy.core.model.task import is_terminated, may_have_started, occupies_slot
from swarmpy.core.model.volumes import may_have_data, needs_snapshots, volume_uses
from swarmpy.core.network.policy import is_selected
from swarmpy.core.scheduler.place import is_pending
from swarmpy.core.stack.retirement import wait_reason
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.controllers.retirement import handovers
from swarmpy.manager.queries.deleted_files import deleted_file_reason, deletes_or_restores_file
from swarmpy.manager.queries.selectors import reserved_ports
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.storage.locator import awaits_location
from swarmpy.manager.storage.users import workloads_mounting
from swarmpy.pb.objects_pb2 import LoadBalancer, Network, Node, NodeSubnet, Service, Task, Volume
from swarmpy.pb.types_pb2 import TASK_STATE_NEW, TASK_STATE_PENDING
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.table import Table
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange

KEY = "everything"
"""The only key: objects compete for the same resources, so all are allocated together."""


class Allocator(Controller):
    """Runs when an object needs an allocation or releases one."""

    tables: ClassVar[tuple[str, ...]] = (
        "clusters",
        "services",
        "load_balancers",
        "networks",
        "network_policies",
        "nodes",
        "volumes",
        "tasks",
        "kubernetes_objects",
    )

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._reset()

    def _reset(self) -> None:
        """Drop the caches. They can be rebuilt from the services and tasks in the store."""
        view = self.store.view
        self._held = HeldAddresses(partial(view.tasks.by, "network_id"))
        self._unsettled = dict.fromkeys(row.id for row in (*view.services, *view.load_balancers))
        """Ids of the services and load balancers that may need an allocation."""
        self._holdings: Holdings | None = None
        self._needs_changed = True
        """Whether `needs_snapshots` or `needs_policies` of a pending task may be outdated."""

    def keys(self, view: View) -> Iterable[str]:
        self._reset()
        return (KEY,)

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table == "kubernetes_objects":
            return (KEY,) if deletes_or_restores_file(change) else ()
        if change.table == "network_policies" or _changes_policy_obstacle(change):
            self._needs_changed = True
        elif change.table == "nodes":
            is_same = _subnets(change.old) == _subnets(change.new)
            # A task may be waiting for a writer on that node.
            return (
                ()
                if is_same and not self.store.view.tasks.among("to_allocate", ["yes"])
                else (KEY,)
            )
        if change.table == "networks":
            self._network_changed(change.new or change.old)
        elif change.table == "volumes":
            self._needs_changed |= _awaits_btrfs(change.old) != _awaits_btrfs(change.new)
        elif change.table in {"services", "load_balancers"}:
            self._unsettled[change.id] = None
            if self._holdings is not None:
                self._holdings.apply_change(change.old, change.new)
        return (KEY,)

    def _network_changed(self, network: Network) -> None:
        view = self.store.view
        self._held.forget(network.id)
        names = (network.id, network.spec.name)
        attached = (row for name in names for row in view.services.by("network", name))
        self._unsettled.update(dict.fromkeys(row.id for row in (*attached, *view.load_balancers)))

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        for _, _, old, new in changes:
            self._held.apply_change(old, new)
        is_relevant = any(
            _needs_allocation(new) or _releases_allocation(old, new) for _, _, old, new in changes
        )
        return (KEY,) if is_relevant else ()

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        assert key == KEY
        pools = [pool for cluster in view.clusters for pool in cluster.spec.address_pools]
        self._holdings = self._holdings or Holdings([*view.services, *view.load_balancers])
        services = _oldest_first(view.services, self._unsettled)
        balancers = _oldest_first(view.load_balancers, self._unsettled)
        handover_reason = partial(wait_reason, list(handovers(view)))
        state = AllocatorInput(
            services={service.id: service for service in services},
            networks=view.networks.by_id(),
            tasks=view.tasks,
            new_tasks=_allocatable_tasks(view, now_ms),
            held=self._held,
            balancers=balancers,
            nodes=view.nodes,
            pools=tuple(pools),
            find_volume=volume_finder(view),
            users_of=partial(workloads_mounting, view),
            all_services=view.services.by_id(),
            tasks_of=partial(view.tasks.by, "service_id"),
            stranded_tasks=_stranded_tasks(view),
            holdings=self._holdings,
            reserved_ports=reserved_ports(view),
            wait_reason=lambda task: deleted_file_reason(view, task) or handover_reason(task),
        )
        new = view.tasks.by("to_allocate", "yes")
        outdated = list(_outdated_needs(view, new, of_pending=self._needs_changed))
        self._needs_changed &= bool(outdated)
        actions = chain(outdated, allocate(state))
        decision = batch_steps(
            (action,) for action in actions if not _is_duplicate_event(view, action)
        )
        if decision.requeue_at_ms is None:
            self._settle(services, balancers, decision)
        return decision

    def _settle(
        self, services: Iterable[Service], balancers: Iterable[LoadBalancer], decision: Decision
    ) -> None:
        """Skip fully allocated services and load balancers in later passes, until they change."""
        kinds = (AllocatePorts, AllocateVirtualAddresses)
        changing = {action.service_id for action in decision.actions if isinstance(action, kinds)}
        changing.update(
            action.balancer_id
            for action in decision.actions
            if isinstance(action, AllocateBalancer)
        )
        changing.update(
            row.id for row in services if row.allocation_error or row.virtual_address_error
        )
        changing.update(row.id for row in balancers if not row.allocated)
        self._unsettled = {key: None for key in self._unsettled if key in changing}


def _allocatable_tasks(view: View, now_ms: int) -> list[Task]:
    """Return the new tasks, except those whose data is about to be located.

    The tasks of a removed service are left out too: its removal can end what they waited for.
    """
    new = filterfalse(awaits_location(view, now_ms), view.tasks.by("to_allocate", "yes"))
    return [x for x in new if not ((row := view.services.find(x.service_id)) and row.removing)]


def _changes_policy_obstacle(change: RowChange) -> bool:
    nodes = (change.old, change.new) if change.table == "nodes" else ()
    return len({bool(node and node.description.policy_obstacle) for node in nodes}) > 1


def _awaits_btrfs(volume: Volume | None) -> bool:
    return volume is not None and volume.spec.HasField("standby") and not volume.node_ids


def _outdated_needs(view: View, new: Iterable[Task], *, of_pending: bool) -> Iterator[Action]:
    """Standbys and network policies can come and go while a task waits for a node."""
    find, needs_policies = volume_finder(view), cache(partial(_needs_policies, view))
    for task in new if view.network_policies or of_pending else ():
        if needs_policies(task.service_id) != task.needs_policies:
            yield SetNodeNeeds(task.id, task.needs_snapshots, not task.needs_policies)
    for task in filter(is_pending, view.tasks if of_pending else ()):
        needs = needs_snapshots(volume_uses(task, find)), needs_policies(task.service_id)
        if needs != (task.needs_snapshots, task.needs_policies):
            yield SetNodeNeeds(task.id, *needs)


def _needs_policies(view: View, service_id: str) -> bool:
    """A workload that already runs without enforcement must still restart and update."""
    service = view.services.find(service_id)
    if service is None or not is_selected(view.network_policies, service):
        return False
    lacking = {node.id for node in view.nodes if node.description.policy_obstacle}
    runs = (
        view.services.by("cron_job_id", service.cron_job_id) if service.cron_job_id else [service]
    )
    tasks = (task for run in runs if lacking for task in view.tasks.by("service_id", run.id))
    return not any(task.node_id in lacking and may_have_started(task) for task in tasks)


def _oldest_first[R: (Service, LoadBalancer)](table: Table[R], ids: Iterable[str]) -> list[R]:
    """Return the rows with these ids. Of two that request the same port, the older gets it."""
    return sorted(filter(None, map(table.find, ids)), key=lambda row: row.created_at_ms)


def _stranded_tasks(view: View) -> Iterator[Task]:
    for network_id in view.tasks.distinct("network_id"):
        if network_id not in view.networks:
            yield from view.tasks.by("network_id", network_id)


def _subnets(node: Node | None) -> list[NodeSubnet]:
    return [] if node is None else list(node.description.subnets)


def _needs_allocation(new: Task | None) -> bool:
    return new is not None and new.status.state == TASK_STATE_NEW


def _releases_allocation(old: Task | None, new: Task | None) -> bool:
    if old is None:
        return False
    if new is None or is_terminated(new):
        return not is_terminated(old) and (
            bool(old.addresses or old.ports or old.spec.networks)
            or old.status.state == TASK_STATE_PENDING
            or may_have_data(old)
        )
    # Other tasks may be waiting to learn which node this task binds a volume to.
    if new.pending_reason and not old.pending_reason and may_have_data(new):
        return True
    return not occupies_slot(new) and occupies_slot(old) and old.status.state == TASK_STATE_PENDING


def _is_duplicate_event(view: View, action: Action) -> bool:
    """Return whether the same event is already stored, so that it is recorded only once."""
    return isinstance(action, RecordEvent) and any(
        (event.reason, event.message) == (action.event.reason, action.event.message)
        for event in view.events.by("object_id", action.event.object_id)
    )
