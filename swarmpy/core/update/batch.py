"""Moves one batch of slots to the new spec."""

from __future__ import annotations

from collections.abc import Iterator

from swarmpy.core.model.actions import Action, CreateTask, SetDesiredState
from swarmpy.core.model.slots import Slot
from swarmpy.core.model.task import has_node, is_live
from swarmpy.core.orchestrator.one_at_a_time import waiting
from swarmpy.core.orchestrator.stop_first import limit_ms
from swarmpy.core.orchestrator.task_factory import new_task
from swarmpy.core.update.update import Update
from swarmpy.pb.types_pb2 import TASK_STATE_SHUTDOWN, UPDATE_ORDER_START_FIRST, UpdateConfig


def next_batch(update: Update) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each slot of the next batch."""
    following = update.in_order
    for slot in following[: batch_size(update.config)]:
        if update.config.order == UPDATE_ORDER_START_FIRST:
            yield start_first(update, slot)
        else:
            yield stop_first(update, slot)


def batch_size(config: UpdateConfig) -> int:
    """Return how many slots move at once."""
    return config.parallelism or 1


def start_first(update: Update, slot: Slot) -> tuple[Action, ...]:
    """Make the new task; what holds the slot goes on until that has proven itself."""
    new = new_task(update.service, slot=slot.number, node_id=slot.node_id)
    return (CreateTask(waiting(new, slot.tasks)),)


def stop_first(update: Update, slot: Slot) -> tuple[Action, ...]:
    """Stop what holds the slot; the new task is prepared meanwhile and waits for the end."""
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
