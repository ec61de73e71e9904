"""Taints and tolerations: which taints keep a task off a node, and when they evict it.

A time-limited toleration lets a running task stay, counted from when the taint was added. It does
not admit new tasks, because they would soon be evicted again.
"""

from collections.abc import Iterable
from typing import NamedTuple

from swarmpy.pb.control_pb2 import UpdateNodeRequest
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.specs_pb2 import Placement
from swarmpy.pb.types_pb2 import (
    TAINT_EFFECT_NO_EXECUTE,
    TAINT_EFFECT_NO_SCHEDULE,
    TAINT_EFFECT_PREFER_NO_SCHEDULE,
    TOLERATION_OPERATOR_EXISTS,
    Taint,
    TaintEffect,
)

EFFECTS = {
    "no-schedule": TAINT_EFFECT_NO_SCHEDULE,
    "prefer-no-schedule": TAINT_EFFECT_PREFER_NO_SCHEDULE,
    "no-execute": TAINT_EFFECT_NO_EXECUTE,
}
_NAMES = {effect: name for name, effect in EFFECTS.items()}
_BLOCKING_EFFECTS = frozenset({TAINT_EFFECT_NO_SCHEDULE, TAINT_EFFECT_NO_EXECUTE})


class TolerationRule(NamedTuple):
    """A toleration in hashable form."""

    key: str
    is_any_value: bool
    value: str
    effect: TaintEffect.ValueType
    stay_s: float | None

    def covers(self, taint: Taint) -> bool:
        """Return whether the toleration matches this taint."""
        return (
            self.effect in {0, taint.effect}
            and (self.key == taint.key or (self.is_any_value and not self.key))
            and (self.is_any_value or self.value == taint.value)
        )


def toleration_rules(placement: Placement) -> tuple[TolerationRule, ...]:
    return tuple(
        TolerationRule(
            toleration.key,
            toleration.operator == TOLERATION_OPERATOR_EXISTS,
            toleration.value,
            toleration.effect,
            toleration.stay_s if toleration.HasField("stay_s") else None,
        )
        for toleration in placement.tolerations
    )


def blocking_taints(tolerated: Iterable[TolerationRule], node: Node) -> list[Taint]:
    """Return the taints that keep new tasks off a node."""
    if not node.spec.taints:
        return []
    unlimited = [toleration for toleration in tolerated if toleration.stay_s is None]
    return [
        taint
        for taint in node.spec.taints
        if taint.effect in _BLOCKING_EFFECTS
        and not any(toleration.covers(taint) for toleration in unlimited)
    ]


def count_soft_taints(tolerated: Iterable[TolerationRule], node: Node) -> int:
    """Return the number of untolerated prefer-no-schedule taints on a node."""
    if not node.spec.taints:
        return 0
    rules = list(tolerated)
    return sum(
        taint.effect == TAINT_EFFECT_PREFER_NO_SCHEDULE
        and not any(toleration.covers(taint) for toleration in rules)
        for taint in node.spec.taints
    )


def taint_eviction(tolerated: Iterable[TolerationRule], node: Node) -> tuple[int, Taint] | None:
    """Return when a task must be evicted and the taint that causes it, or None for never."""
    if not node.spec.taints:
        return None
    rules = list(tolerated)
    expiries = []
    for taint in node.spec.taints:
        if taint.effect != TAINT_EFFECT_NO_EXECUTE:
            continue
        stays_s = [toleration.stay_s for toleration in rules if toleration.covers(taint)]
        if None not in stays_s:
            longest_s = max((stay_s for stay_s in stays_s if stay_s is not None), default=0.0)
            expiries.append((taint.since_ms + round(longest_s * 1000), taint))
    return min(expiries, key=lambda expiry: expiry[0], default=None)


def updated_taints(taints: Iterable[Taint], request: UpdateNodeRequest, now_ms: int) -> list[Taint]:
    """Return a node's taints after an update. An unchanged taint keeps its timestamp."""
    found = {
        (taint.key, taint.effect): taint
        for taint in taints
        if taint.key not in request.taints_remove
    }
    for taint in request.taints_add:
        before = found.get((taint.key, taint.effect))
        since_ms = before.since_ms if before and before.value == taint.value else now_ms
        found[taint.key, taint.effect] = Taint(
            key=taint.key, value=taint.value, effect=taint.effect, since_ms=since_ms
        )
    return list(found.values())


def format_taint(taint: Taint) -> str:
    """Format a taint: "dedicated=db:no-schedule"."""
    value = f"={taint.value}" if taint.value else ""
    return f"{taint.key}{value}:{_NAMES.get(taint.effect, '?')}"
