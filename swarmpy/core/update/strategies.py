"""The two update strategies: fixed batches, and surge and unavailability budgets.

With budgets, for example 4 replicas with max_surge 1 and max_unavailable 1:

    slot 1  old serving, new starting      uses the surge budget until the new task is stable
    slot 2  old stopped, new starting      is unavailable until the new task is stable
    slot 3  old serving                    waits, because both budgets are used up
    slot 4  old broken                     is already unavailable, so replacing it needs no budget

Budget that one slot releases is used by the next in the same decision. A task that was asked to
stop no longer counts. A stateful service updates its highest slots first, but a broken lower slot
is replaced too, because it would otherwise use up the budget of those above it.

Source: Kubernetes, Deployment v1, strategy.rollingUpdate.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil, floor

from swarmpy.core.model.actions import Action, CreateTask, SetDesiredState
from swarmpy.core.model.slots import Slot
from swarmpy.core.model.task import counts_for_service, has_node, is_live
from swarmpy.core.orchestrator.stop_first import limit_ms, waiting
from swarmpy.core.orchestrator.task_factory import new_task
from swarmpy.core.update.progress import SlotProgress, Stage
from swarmpy.core.update.update import Update
from swarmpy.pb.types_pb2 import TASK_STATE_SHUTDOWN, UPDATE_ORDER_START_FIRST, Budget, UpdateConfig


def next_batch(update: Update) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each slot of the next batch."""
    following = update.in_order
    for slot in following[: batch_size(update.config)]:
        if update.config.order == UPDATE_ORDER_START_FIRST:
            yield start_first(update, slot)
        else:
            yield stop_first(update, slot)


def batch_size(config: UpdateConfig) -> int:
    """Return how many slots are updated at a time."""
    return config.parallelism or 1


def start_first(update: Update, slot: Slot) -> tuple[Action, ...]:
    """Create the new task. The old one keeps running until the new one is stable."""
    new = new_task(update.service, slot=slot.number, node_id=slot.node_id)
    return (CreateTask(waiting(new, slot.tasks)),)


def stop_first(update: Update, slot: Slot) -> tuple[Action, ...]:
    """Stop the old task. The new one is prepared meanwhile, and starts after it has terminated."""
    stopping = [task for task in slot.tasks if is_live(task) and has_node(task)]
    new = new_task(
        update.service,
        slot=slot.number,
        node_id=slot.node_id,
        start_after_ms=limit_ms(stopping, update.now_ms) if stopping else 0,
        stop_first=bool(stopping),
    )
    stops = (SetDesiredState(task.id, TASK_STATE_SHUTDOWN) for task in slot.holders)
    return (*stops, CreateTask(waiting(new, slot.tasks)))


_ROUNDED_OFF = 1e-9
"""Absorbs floating-point error, so that a ratio of 0.3 of 10 slots is exactly 3."""


def has_budgets(config: UpdateConfig) -> bool:
    """Return whether the update uses budgets instead of batches."""
    return config.HasField("max_surge") or config.HasField("max_unavailable")


def forget_batches(config: UpdateConfig) -> None:
    """Clear the batch settings, which conflict with budgets."""
    config.ClearField("parallelism")
    config.ClearField("delay_s")


def move_all_at_once(config: UpdateConfig) -> None:
    """Configure an update to replace every slot at the same time. Its order must be set."""
    forget_batches(config)
    starts_first = config.order == UPDATE_ORDER_START_FIRST
    (config.max_surge if starts_first else config.max_unavailable).ratio = 1.0


def within_budgets(update: Update) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each slot that the budgets allow now. Unavailable slots need no budget."""
    every = update.progress.slots
    surge, missing_most = budgets(update.config, len(every))
    surging = sum(_is_double(one) for one in every)
    missing = sum(not _serves(one) for one in every)
    for slot in update.in_order:
        if not slot.runs:
            yield stop_first(update, slot)
        elif surging < surge:
            surging += 1
            yield start_first(update, slot)
        elif missing < missing_most:
            missing += 1
            yield stop_first(update, slot)


def budgets(config: UpdateConfig, size: int) -> tuple[int, int]:
    """Return (max surge, max unavailable) in slots.

    They are never both 0, even if the ratios of a small service round down to that.
    """
    surge = resolved(config.max_surge, size, rounds_up=True)
    missing = resolved(config.max_unavailable, size, rounds_up=False)
    return surge, missing or (0 if surge else 1)


def resolved(budget: Budget, size: int, *, rounds_up: bool) -> int:
    """Convert a budget, which is a count or a ratio of `size`, to a count."""
    if budget.WhichOneof("budget") != "ratio":
        return budget.count
    share = budget.ratio * size
    return ceil(share - _ROUNDED_OFF) if rounds_up else floor(share + _ROUNDED_OFF)


def _is_double(one: SlotProgress) -> bool:
    """Return whether an old task is still live next to the new one."""
    return one.stage != Stage.TO_DO and any(is_live(task) for task in one.leaving)


def _serves(one: SlotProgress) -> bool:
    """Return whether the slot has a serving old task or a stable new one."""
    if one.stage == Stage.TO_DO:
        return one.slot.runs
    return one.taken_over or any(counts_for_service(task) for task in one.leaving)
