"""Filters on the tasks in a node's topology domain: affinity, anti-affinity and topology spread."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.scheduler.affinity import Term
from swarmpy.core.scheduler.constraint import NODE_LABEL, find_value
from swarmpy.core.scheduler.filters.base import Filter, Need
from swarmpy.core.scheduler.node_info import NodeTally
from swarmpy.core.scheduler.topology import Skew


class Affinity(Filter):
    """The node's domain runs a task for each required affinity term."""

    name = "affinity"

    def asked(self, need: Need) -> bool:
        return any(_near(need))

    def passes(self, need: Need, on: NodeTally) -> bool:
        return all(need.around.may_run(term, on) for term in _near(need))

    def wish(self, need: Need) -> str:
        return " and ".join(f"a task of {term.whom} on the same {term.key}" for term in _near(need))

    def sentence(self, need: Need, on: NodeTally) -> str:
        parts = []
        for term in _near(need):
            if need.around.has(term, on):
                there = "found one"
            elif need.around.may_run(term, on):
                there = "none exists yet, so the first may run here"
            else:
                there = f"none is on {_place(term.key, on)}"
            parts.append(f"needs a task of {term.whom} on the same {term.key}; {there}")
        return "; ".join(parts)

    def help(self, need: Need, on: NodeTally) -> str:
        whom = [term.whom for term in _near(need) if not need.around.may_run(term, on)]
        return f"run {' and '.join(whom)} there, or give the affinity a weight"


class AntiAffinity(Filter):
    """No required anti-affinity, of this task or of a task in the node's domain, is violated."""

    name = "anti-affinity"

    def asked(self, need: Need) -> bool:
        return any(_away(need)) or bool(need.around.repellers)

    def passes(self, need: Need, on: NodeTally) -> bool:
        around = need.around
        return not any(around.has(term, on) for term in _away(need)) and not around.repels(on)

    def wish(self, need: Need) -> str:
        wishes = [f"no task of {term.whom} on the same {term.key}" for term in _away(need)]
        if need.around.repellers:
            wishes.append("no anti-affinity conflict with other services")
        return " and ".join(wishes)

    def sentence(self, need: Need, on: NodeTally) -> str:
        parts = []
        for term in _away(need):
            there = (
                f"one is on {_place(term.key, on)}" if need.around.has(term, on) else "found none"
            )
            parts.append(f"needs no task of {term.whom} on the same {term.key}; {there}")
        for term, owners in need.around.repelling(on).items():
            where = f"{' and '.join(sorted(owners))} on {_place(term.key, on)}"
            parts.append(f"{where} has an anti-affinity to {term.whom}")
        return "; ".join(parts) or "no anti-affinity conflict"

    def help(self, need: Need, on: NodeTally) -> str:
        whom = {term.whom for term in _away(need) if need.around.has(term, on)}
        for owners in need.around.repelling(on).values():
            whom |= owners
        return f"move {' and '.join(sorted(whom))} elsewhere, or give the anti-affinity a weight"


class TopologySpread(Filter):
    """Another task on the node would not exceed the maximum skew.

    The result can change in both directions during placement, so spread.py enforces it.
    """

    name = "topology-spread"

    def asked(self, need: Need) -> bool:
        return any(_required(need))

    def passes(self, need: Need, on: NodeTally) -> bool:
        return all(skew.allows(on) for skew in _required(need))

    def wish(self, need: Need) -> str:
        return " and ".join(
            f"a skew of at most {skew.rule.most} over {skew.key}" for skew in _required(need)
        )

    def sentence(self, need: Need, on: NodeTally) -> str:
        return "; ".join(
            f"allows a skew of {skew.rule.most} over {skew.key}; {_skewed(skew, on)}"
            for skew in _required(need)
        )

    def help(self, need: Need, on: NodeTally) -> str:
        for skew in _required(need):
            label = skew.key.removeprefix(NODE_LABEL)
            if find_value(skew.key, on.node) is None and label != skew.key:
                return f"swarmpy node update --label {label}=VALUE {on.name}"
        return "add capacity where there are fewer tasks, raise max_skew, or set schedule_anyway"


def _near(need: Need) -> Iterable[Term]:
    return (term for term in need.terms if not term.weight and not term.is_anti)


def _away(need: Need) -> Iterable[Term]:
    return (term for term in need.terms if not term.weight and term.is_anti)


def _required(need: Need) -> Iterable[Skew]:
    return (skew for skew in need.around.skews if skew.rule.is_required)


def _place(key: str, on: NodeTally) -> str:
    """Describe a node's domain: "hostname host-1" or "zone north"."""
    value = find_value(key, on.node)
    if value is None:
        return f"{on.name}, which has no {key}"
    return f"{key.rpartition('.')[2]} {value}"


def _skewed(skew: Skew, on: NodeTally) -> str:
    value = find_value(skew.key, on.node)
    if value is None:
        return f"{on.name} has none"
    return f"{value} has {skew.counts[value]} tasks and the minimum is {skew.least}"
