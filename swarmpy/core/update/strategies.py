"""The two update strategies: fixed batches, and surge and unavailability budgets.

With budgets, for example 4 replicas with max_surge 1 and max_unavailable 1:

    slot 1  old serving, new starting      uses the surge budget until the new task is stable
    slot 2  old stopped, new starting      is unavailable until the new task is stable
    slot 3  old serving                    waits, because both budgets are used up
    slot 4  old broken                     is already unavailable, so replacing it needs no budget

Budget that one slot releases is used by the next in the same decision. A task that was asked to
stop no longer counts. A stateful service updates its highest slots first, but a broken lower slot
is replaced too, because it would otherwise use up the budget of those above it.

An unavailable Kubernetes pod needs no budget only if it is older than the update and no new pod is
unready. Otherwise a broken version would take the place of each old pod that is being replaced.

Source: Kubernetes, Deployment v1, strategy.rollingUpdate.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from swarmpy.core.model.actions import Action, CreateTask, SetDesiredState
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.service import is_stateful, resolve_budget, rules_of
from swarmpy.core.model.slots import Slot
from swarmpy.core.model.task import has_node, is_live, is_serving, may_have_started
from swarmpy.core.orchestrator.stop_first import hold_for_predecessors, stop_deadline_ms
from swarmpy.core.orchestrator.task_factory import near_data_of, new_task
from swarmpy.core.scheduler.node_info import host_ports
from swarmpy.core.update.progress import SlotProgress, UpdateStage
from swarmpy.core.update.update import Update, batch_size
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_ROLLING_BACK, ImagePull, Task
from swarmpy.pb.types_pb2 import TASK_STATE_SHUTDOWN, UPDATE_ORDER_START_FIRST, UpdateConfig

MAX_PREFERRED_NODES = 32
"""A longer list is not copied to each task."""


class Replacement(NamedTuple):
    slot: Slot
    starts_first: bool


def due_replacements(update: Update) -> list[Replacement]:
    """Return the slots that the strategy replaces now."""
    config = update.config
    if has_budgets(config):
        return list(_within_budgets(update))
    batch_ms = update.next_batch_ms
    is_due = batch_ms is not None and batch_ms <= update.now_ms
    batch = update.ordered_slots[: batch_size(config)] if is_due else []
    due = {slot.key: Replacement(slot, config.order == UPDATE_ORDER_START_FIRST) for slot in batch}
    if update.status.state == ROLLOUT_STATE_ROLLING_BACK and not is_stateful(update.service):
        for slot in filter(_awaits_restart, update.outdated):
            due[slot.key] = Replacement(slot, starts_first=False)
    return list(due.values())


def _awaits_restart(slot: Slot) -> bool:
    """Return whether a slot serves nothing, and is about to start its crashed version again."""
    return all(task.previous.task_id and not may_have_started(task) for task in slot.holders)


def spare_stops(update: Update, planned: int) -> int:
    """Return how many slots may stop first instead of surging, besides `planned` others.

    With budgets that is one at a time, unless `max_unavailable` is set.
    """
    config, entries = update.config, update.progress.slots
    if not has_budgets(config):
        return batch_size(config)
    allowed = resolve_budget(config.max_unavailable, len(entries), rounds_up=False)
    allowed = allowed if config.HasField("max_unavailable") else 1
    return max(0, allowed - planned - sum(not _is_available(entry) for entry in entries))


def starts_first(config: UpdateConfig, size: int) -> bool:
    """Return whether an update of `size` slots begins with a new task beside an old one."""
    if has_budgets(config):
        return bool(budgets(config, size)[0])
    return config.order == UPDATE_ORDER_START_FIRST


def start_first(update: Update, slot: Slot) -> tuple[Action, ...]:
    """Create the new task. The old one keeps running until the new one is stable."""
    new = new_task(update.service, slot=slot.number, node_id=slot.node_id)
    holders = (task for entry in update.progress.slots for task in entry.slot.holders)
    keep_spread(new, slot.tasks[-1], holders)
    return (CreateTask(hold_for_predecessors(near_data_of(new, slot.tasks[-1]), slot.tasks)),)


def stop_first(update: Update, slot: Slot) -> tuple[Action, ...]:
    """Stop the old task. The new one is prepared meanwhile, and starts after it has terminated."""
    stopping = [task for task in slot.tasks if is_live(task) and has_node(task)]
    drain_timeout_s = update.service.spec.endpoint.drain_timeout_s
    new = new_task(
        update.service,
        slot=slot.number,
        node_id=slot.node_id,
        start_after_ms=stop_deadline_ms(stopping, update.now_ms, drain_timeout_s)
        if stopping
        else 0,
        stop_first=bool(stopping),
    )
    _prefer_pulled_nodes(new, update.status.image_pull)
    keep_host_ports(new, stopping)
    stops = (SetDesiredState(task.id, TASK_STATE_SHUTDOWN) for task in slot.holders)
    return (
        *stops,
        CreateTask(hold_for_predecessors(near_data_of(new, slot.tasks[-1]), slot.tasks)),
    )


def keep_spread(task: Task, old: Task, service_tasks: Iterable[Task]) -> None:
    """Make a task that starts beside its predecessor prefer that one's node, if it is alone there.

    The scheduler counts the predecessor, so it would otherwise put two replicas on another node.
    """
    if not (task.slot and is_serving(old)) or follows_kubernetes_rules(task.spec):
        return
    if all(one.slot == old.slot for one in service_tasks if one.node_id == old.node_id):
        task.predecessor_node_id = old.node_id


def keep_host_ports(task: Task, stopping: Iterable[Task]) -> None:
    """Keep a new task with host ports on its predecessor's node, where their clients connect."""
    if task.slot and host_ports(task.ports) and not follows_kubernetes_rules(task.spec):
        task.predecessor_node_id = next((old.node_id for old in stopping), "")


def _prefer_pulled_nodes(task: Task, pull: ImagePull) -> None:
    """Make a new task prefer the nodes that have pulled its images."""
    if task.slot and len(pull.node_ids) <= MAX_PREFERRED_NODES:
        unable = {*pull.errors, *pull.missing_paths}
        task.image_node_ids.extend(key for key in pull.node_ids if key not in unable)


def has_budgets(config: UpdateConfig) -> bool:
    """Return whether the update uses budgets instead of batches."""
    return config.HasField("max_surge") or config.HasField("max_unavailable")


def may_stop_first(update: Update) -> bool:
    """Return whether the update may stop an old task before its replacement is ready."""
    config = update.config
    if has_budgets(config):
        _, max_unavailable = budgets(config, len(update.progress.slots))
        return bool(max_unavailable) or not all(slot.is_available for slot in update.outdated)
    return config.order != UPDATE_ORDER_START_FIRST


def clear_batch_settings(config: UpdateConfig) -> None:
    """Clear the batch settings, which conflict with budgets."""
    config.ClearField("parallelism")
    config.ClearField("delay_s")


def set_update_all_at_once(config: UpdateConfig) -> None:
    """Configure an update to replace every slot at the same time. Its order must be set."""
    clear_batch_settings(config)
    starts_first = config.order == UPDATE_ORDER_START_FIRST
    (config.max_surge if starts_first else config.max_unavailable).ratio = 1.0


def _within_budgets(update: Update) -> Iterator[Replacement]:
    """Yield each slot that the budgets allow now."""
    entries = update.progress.slots
    surge, max_unavailable = budgets(update.config, len(entries))
    surging = sum(_is_surging(entry) for entry in entries)
    unavailable = sum(not _is_available(entry) for entry in entries)
    unproven = [one for one in entries if one.stage != UpdateStage.OUTDATED and not one.is_stable]
    spare = max_unavailable - sum(not _is_surging(entry) for entry in unproven)
    is_kubernetes = rules_of(update.service.spec).is_kubernetes
    for slot in update.ordered_slots:
        is_older = slot.holders[-1].created_at_ms <= update.status.started_at_ms
        needs_no_budget = not is_kubernetes or (is_older and not unproven)
        if not slot.is_available and (needs_no_budget or spare > 0):
            spare -= 1
            yield Replacement(slot, starts_first=False)
        elif surging < surge:
            surging += 1
            yield Replacement(slot, starts_first=True)
        elif unavailable < max_unavailable and slot.is_available:
            unavailable += 1
            yield Replacement(slot, starts_first=False)


def budgets(config: UpdateConfig, size: int) -> tuple[int, int]:
    """Return (max surge, max unavailable) in slots.

    They are never both 0, even if the ratios of a small service round down to that.
    """
    surge = resolve_budget(config.max_surge, size, rounds_up=True)
    unavailable = resolve_budget(config.max_unavailable, size, rounds_up=False)
    return surge, unavailable or (0 if surge else 1)


def _is_surging(entry: SlotProgress) -> bool:
    """Return whether an old task is still live next to the new one."""
    return entry.stage != UpdateStage.OUTDATED and any(is_live(task) for task in entry.superseded)


def _is_available(entry: SlotProgress) -> bool:
    """Return whether the slot has a serving old task or a stable new one."""
    if entry.stage == UpdateStage.OUTDATED:
        return entry.slot.is_available
    return entry.is_stable or any(is_serving(task) for task in entry.superseded)
