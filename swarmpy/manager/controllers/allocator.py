"""Allocates published ports, subnets and addresses, and moves new tasks to PENDING."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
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
    batch_steps,
)
from swarmpy.core.model.events import RecordEvent
from swarmpy.core.model.task import is_terminated, occupies_slot
from swarmpy.ids import IdSource
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.apply_actions import volume_finder
from swarmpy.manager.controllers.base import Controller
from swarmpy.pb.objects_pb2 import Node, NodeSubnet, Task
from swarmpy.pb.types_pb2 import TASK_STATE_NEW, TASK_STATE_PENDING
from swarmpy.store.store import Store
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
        "nodes",
        "volumes",
        "tasks",
    )

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._reset()

    def _reset(self) -> None:
        """Drop the caches. They can be rebuilt from the services and tasks in the store."""
        self._held = HeldAddresses(partial(self.store.view.tasks.by, "network_id"))
        self._settled: set[str] = set()
        self._holdings: Holdings | None = None

    def keys(self, view: View) -> Iterable[str]:
        self._reset()
        return (KEY,)

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table == "nodes":
            return () if _subnets(change.old) == _subnets(change.new) else (KEY,)
        if change.table == "networks":
            self._reset()
        if self._holdings is not None and change.table in {"services", "load_balancers"}:
            self._holdings.apply_change(change.old, change.new)
        self._settled.discard(change.id)
        return (KEY,)

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        if self.store.view.networks:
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
        state = AllocatorInput(
            services=view.services.by_id(),
            networks=view.networks.by_id(),
            tasks=view.tasks,
            new_tasks=view.tasks.by("to_allocate", "yes"),
            held=self._held,
            settled=self._settled,
            balancers=list(view.load_balancers),
            nodes=view.nodes,
            pools=tuple(pools),
            find_volume=volume_finder(view),
            holdings=self._holdings,
        )
        decision = batch_steps(
            (action,) for action in allocate(state) if not _is_duplicate_event(view, action)
        )
        if decision.requeue_at_ms is None:
            self._settle(view, decision)
        return decision

    def _settle(self, view: View, decision: Decision) -> None:
        """Skip fully allocated services and load balancers in later passes, until they change."""
        kinds = (AllocatePorts, AllocateVirtualAddresses)
        changing = {action.service_id for action in decision.actions if isinstance(action, kinds)}
        changing.update(
            action.balancer_id
            for action in decision.actions
            if isinstance(action, AllocateBalancer)
        )
        for service_id in view.services.by_id().keys() - self._settled - changing:
            service = view.services.get(service_id)
            if not service.allocation_error and not service.virtual_address_error:
                self._settled.add(service_id)
        for balancer_id in view.load_balancers.by_id().keys() - self._settled - changing:
            if view.load_balancers.get(balancer_id).allocated:
                self._settled.add(balancer_id)


def _subnets(node: Node | None) -> list[NodeSubnet]:
    return [] if node is None else list(node.description.subnets)


def _needs_allocation(new: Task | None) -> bool:
    return new is not None and new.status.state == TASK_STATE_NEW


def _releases_allocation(old: Task | None, new: Task | None) -> bool:
    if old is None:
        return False
    if new is None or is_terminated(new):
        return not is_terminated(old) and (
            bool(old.addresses) or old.status.state == TASK_STATE_PENDING
        )
    # Other tasks may be waiting to learn which node this task binds a volume to.
    return not occupies_slot(new) and occupies_slot(old) and old.status.state == TASK_STATE_PENDING


def _is_duplicate_event(view: View, action: Action) -> bool:
    """Return whether the same event is already stored, so that it is recorded only once."""
    return isinstance(action, RecordEvent) and any(
        (event.reason, event.message) == (action.event.reason, action.event.message)
        for event in view.events.by("object_id", action.event.object_id)
    )
