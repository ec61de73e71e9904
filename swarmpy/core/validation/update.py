"""Checks how a service's tasks are replaced, and refuses what contradicts itself.

Checks what people ask for that takes tasks off nodes: budgets, maintenance, balance.
"""

from __future__ import annotations

from swarmpy.core.model.events import port_name
from swarmpy.core.update.strategies import has_budgets
from swarmpy.core.validation.errors import DURATION_MAX_S, REPLICAS_MAX, Faults
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import (
    FAILURE_ACTION_ROLLBACK,
    PUBLISH_MODE_HOST,
    UPDATE_ORDER_START_FIRST,
    Budget,
    DisruptionBudget,
    FailureAction,
    MaintenanceWindow,
    RebalancePolicy,
    UpdateConfig,
    UpdateOrder,
)

PRIORITY_MAX = 1_000_000_000
MOVES_MAX = 1000
INTERVAL_MIN_S = 5.0
"""Shorter looks cost the leader more than a spread that comes sooner is worth."""


def check_disruption(budget: DisruptionBudget, faults: Faults) -> None:
    """Note what is wrong with how many tasks may be away."""
    for field in ("max_unavailable", "min_available"):
        if budget.HasField(field):
            given = getattr(budget, field)
            faults.check_number(field, given.ratio, 0, 1)
            faults.check_number(field, given.count, 0, REPLICAS_MAX)


def check_maintenance(window: MaintenanceWindow, faults: Faults) -> None:
    """Note a window that never opens or never ends; an empty one is none."""
    if window == MaintenanceWindow():
        return
    length_s = (window.ends_at_ms - window.starts_at_ms) / 1000
    if window.starts_at_ms <= 0 or not 0 < length_s <= DURATION_MAX_S:
        faults.add(
            "ends_at_ms",
            f"is {length_s:g} s after the start",
            "a time after it, by at most 604800 s (7 days)",
            "correct the times",
        )


def check_rebalance(policy: RebalancePolicy, faults: Faults) -> None:
    """Note what is wrong with a policy; what it leaves out has a default."""
    faults.check_number("moves_at_once", policy.moves_at_once, 0, MOVES_MAX)
    if policy.interval_s:
        faults.check_number("interval_s", policy.interval_s, INTERVAL_MIN_S, DURATION_MAX_S)


def check_updates(spec: ServiceSpec, faults: Faults) -> None:
    """Note what is wrong with a service's updates and rollbacks."""
    _check_config(spec.update, faults.under("update"))
    _check_config(spec.rollback, faults.under("rollback"))
    if spec.rollback.failure_action == FAILURE_ACTION_ROLLBACK:
        faults.add(
            "rollback.failure_action",
            "is rollback, and a rollback has nothing to return to",
            "pause or continue",
            "change it",
        )
    _check_host_ports(spec, faults)


def _check_config(update: UpdateConfig, faults: Faults) -> None:
    if update.HasField("parallelism"):
        faults.check_number("parallelism", update.parallelism, 1, REPLICAS_MAX)
    if has_budgets(update):
        for field in ("parallelism", "delay_s"):
            if getattr(update, field):
                what = "is given, and max_surge or max_unavailable, too"
                faults.add(field, what, "batches or budgets", "remove one of them")
    faults.check_number("max_failure_ratio", update.max_failure_ratio, 0, 1)
    faults.check_number("delay_s", update.delay_s, 0, DURATION_MAX_S)
    faults.check_number("monitor_s", update.monitor_s, 0, DURATION_MAX_S)
    faults.check_number("progress_deadline_s", update.progress_deadline_s, 0, DURATION_MAX_S)
    for field in ("max_surge", "max_unavailable"):
        budget: Budget = getattr(update, field)
        faults.check_number(field, budget.ratio, 0, 1)
        faults.check_number(field, budget.count, 0, REPLICAS_MAX)
    _check_ways_to_move(update, faults)
    if update.failure_action not in FailureAction.values():
        faults.add(
            "failure_action", f"is {update.failure_action}", "pause, continue or rollback", "fix it"
        )
    if update.order not in UpdateOrder.values():
        faults.add("order", f"is {update.order}", "stop-first or start-first", "fix it")


def _check_ways_to_move(update: UpdateConfig, faults: Faults) -> None:
    """Note budgets that let no slot move, or not in the order that is asked for."""
    surges, misses = _is_some(update.max_surge), _is_some(update.max_unavailable)
    if update.HasField("max_unavailable") and not surges and not misses:
        faults.add(
            "max_unavailable",
            "and max_surge are 0",
            "one of them to be more",
            "allow a surge, or tasks to be missing",
        )
    elif update.order == UPDATE_ORDER_START_FIRST and misses:
        faults.add(
            "max_unavailable",
            "lets tasks stop first, and the order is start-first",
            "a surge alone",
            "use max_surge, or change the order",
        )
    elif update.order == UPDATE_ORDER_START_FIRST and update.HasField("max_surge") and not surges:
        faults.add(
            "max_surge",
            "is 0, and the order is start-first",
            "more than 0",
            "allow a surge, or change the order",
        )


def _check_host_ports(spec: ServiceSpec, faults: Faults) -> None:
    """Note updates that start a second task on a node where the first one has the port."""
    taken = [
        port_name(port.protocol, port.published)
        for port in spec.endpoint.ports
        if port.mode == PUBLISH_MODE_HOST and port.published
    ]
    if not taken or spec.WhichOneof("mode") != "global":
        return
    for name, update in (("update", spec.update), ("rollback", spec.rollback)):
        has_order = update.order == UPDATE_ORDER_START_FIRST
        if has_order or _is_some(update.max_surge):
            faults.add(
                f"{name}.{'order' if has_order else 'max_surge'}",
                f"starts a second task on each node, where the first one has {taken[0]}",
                "stop-first where a port of every node is taken",
                "change it, or publish the port in the mesh",
            )


def _is_some(budget: Budget) -> bool:
    return bool(budget.count or budget.ratio)
