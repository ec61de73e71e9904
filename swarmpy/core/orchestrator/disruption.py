"""Disruption budgets: limit how many tasks of a service voluntary evictions may take down.

Draining, maintenance and rebalancing evict tasks only as fast as their services allow. Slots that
are already unavailable, for any reason, count against the budget, and can be evicted without using
more of it. If the update config allows no unavailable tasks, evictions use surge replacements, up
to the same surge limit as an update.

Source: Kubernetes, PodDisruptionBudget v1.
"""

from collections.abc import Collection
from dataclasses import dataclass

from swarmpy.core.model.service import is_deployment, is_job, resolve_budget
from swarmpy.core.model.slots import Slot
from swarmpy.core.model.task import is_serving
from swarmpy.core.update.strategies import budgets, has_budgets
from swarmpy.core.update.update import batch_size
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.types_pb2 import UPDATE_ORDER_START_FIRST


def is_slot_serving(slot: Slot) -> bool:
    """Return whether the slot has a serving task."""
    return any(is_serving(task) for task in slot.holders)


@dataclass(slots=True)
class RemainingBudget:
    """The unused part of a service's budgets. An eviction may proceed if it can take from it."""

    uses_surge: bool
    """Whether an evicted task keeps running until its replacement is ready."""
    surge: int
    """How many more slots may get a second task."""
    unavailable: int
    """How many more slots may become unavailable. A surge-only budget allows one as a fallback."""

    @classmethod
    def of(cls, service: Service, slots: Collection[Slot]) -> RemainingBudget:
        surge, max_unavailable = _budgets(service, len(slots))
        surging = sum(_has_surge_task(service, slot) for slot in slots)
        missing = sum(not is_slot_serving(slot) for slot in slots)
        stops = max(0, (max_unavailable or min(1, surge)) - missing)
        return cls(surge > 0 and not max_unavailable, max(0, surge - surging), stops)

    def take_surge(self) -> bool:
        self.surge -= 1
        return self.surge >= 0

    def take_unavailable(self) -> bool:
        self.unavailable -= 1
        return self.unavailable >= 0


def _has_surge_task(service: Service, slot: Slot) -> bool:
    """A pod of a Deployment's rollout does not count, so a stuck rollout does not block a drain."""
    versions = {task.spec_version for task in slot.holders} if is_deployment(service) else ()
    return len(slot.holders) > max(1, len(versions))


def disruptions_allowed(service: Service, slots: Collection[Slot]) -> int:
    """Return how many more of a service's slots may become unavailable now."""
    return RemainingBudget.of(service, slots).unavailable


def _budgets(service: Service, size: int) -> tuple[int, int]:
    """Return (max surge, max unavailable), in slots."""
    if is_job(service):
        return 0, size
    budget = service.spec.disruption
    if budget.HasField("max_unavailable"):
        return 0, resolve_budget(budget.max_unavailable, size, rounds_up=False)
    if budget.HasField("min_available"):
        return 0, size - resolve_budget(budget.min_available, size, rounds_up=True)
    update = service.spec.update
    if has_budgets(update):
        return budgets(update, size)
    if update.order == UPDATE_ORDER_START_FIRST:
        return batch_size(update), 0
    return 0, batch_size(update)
