"""Filters on the tasks in a node's topology domain: affinity, anti-affinity and topology spread."""

from collections.abc import Iterable

from swarmpy.core.scheduler.affinity import AffinityTerm
from swarmpy.core.scheduler.constraint import NODE_LABEL, find_value
from swarmpy.core.scheduler.filters.base import Filter, TaskRequirements
from swarmpy.core.scheduler.node_info import NodeInfo
from swarmpy.core.scheduler.topology import Skew


class Affinity(Filter):
    """The node's domain runs a task for each required affinity term."""

    name = "affinity"

    def applies(self, requirements: TaskRequirements) -> bool:
        return any(_required_affinities(requirements))

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return all(
            requirements.topology.satisfies_affinity(term, info)
            for term in _required_affinities(requirements)
        )

    def describe(self, requirements: TaskRequirements) -> str:
        return " and ".join(
            f"a task of {term.target} on the same {term.key}"
            for term in _required_affinities(requirements)
        )

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        parts = []
        for term in _required_affinities(requirements):
            if requirements.topology.has_match(term, info):
                finding = "found one"
            elif requirements.topology.satisfies_affinity(term, info):
                finding = "none exists yet, so the first may run here"
            else:
                finding = f"none is on {_describe_domain(term.key, info)}"
            parts.append(f"needs a task of {term.target} on the same {term.key}; {finding}")
        return "; ".join(parts)

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        targets = [
            term.target
            for term in _required_affinities(requirements)
            if not requirements.topology.satisfies_affinity(term, info)
        ]
        return f"run {' and '.join(targets)} there, or give the affinity a weight"


class AntiAffinity(Filter):
    """No required anti-affinity, of this task or of a task in the node's domain, is violated."""

    name = "anti-affinity"

    def applies(self, requirements: TaskRequirements) -> bool:
        return any(_required_anti_affinities(requirements)) or bool(
            requirements.topology.anti_affinities
        )

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        topology = requirements.topology
        return not any(
            topology.has_match(term, info) for term in _required_anti_affinities(requirements)
        ) and not topology.is_excluded(info)

    def describe(self, requirements: TaskRequirements) -> str:
        parts = [
            f"no task of {term.target} on the same {term.key}"
            for term in _required_anti_affinities(requirements)
        ]
        if requirements.topology.anti_affinities:
            parts.append("no anti-affinity conflict with other services")
        return " and ".join(parts)

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        parts = []
        for term in _required_anti_affinities(requirements):
            finding = (
                f"one is on {_describe_domain(term.key, info)}"
                if requirements.topology.has_match(term, info)
                else "found none"
            )
            parts.append(f"needs no task of {term.target} on the same {term.key}; {finding}")
        for term, owners in requirements.topology.excluding_terms(info).items():
            where = f"{' and '.join(sorted(owners))} on {_describe_domain(term.key, info)}"
            parts.append(f"{where} has an anti-affinity to {term.target}")
        return "; ".join(parts) or "no anti-affinity conflict"

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        targets = {
            term.target
            for term in _required_anti_affinities(requirements)
            if requirements.topology.has_match(term, info)
        }
        for owners in requirements.topology.excluding_terms(info).values():
            targets |= owners
        return f"move {' and '.join(sorted(targets))} elsewhere, or give the anti-affinity a weight"


class TopologySpread(Filter):
    """Another task on the node would not exceed the maximum skew.

    The result can change in both directions during placement, so spread.py enforces it.
    """

    name = "topology-spread"

    def applies(self, requirements: TaskRequirements) -> bool:
        return any(_required_skews(requirements))

    def passes(self, requirements: TaskRequirements, info: NodeInfo) -> bool:
        return all(skew.allows(info) for skew in _required_skews(requirements))

    def describe(self, requirements: TaskRequirements) -> str:
        return " and ".join(
            f"a skew of at most {skew.rule.max_skew} over {skew.key}"
            for skew in _required_skews(requirements)
        )

    def explain(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        return "; ".join(
            f"allows a skew of {skew.rule.max_skew} over {skew.key}; {_describe_skew(skew, info)}"
            for skew in _required_skews(requirements)
        )

    def remedy(self, requirements: TaskRequirements, info: NodeInfo) -> str:
        for skew in _required_skews(requirements):
            label = skew.key.removeprefix(NODE_LABEL)
            if find_value(skew.key, info.node) is None and label != skew.key:
                return f"swarmpy node update --label {label}=VALUE {info.name}"
        return "add capacity where there are fewer tasks, raise max_skew, or set schedule_anyway"


def _required_affinities(requirements: TaskRequirements) -> Iterable[AffinityTerm]:
    return (term for term in requirements.terms if not term.weight and not term.is_anti)


def _required_anti_affinities(requirements: TaskRequirements) -> Iterable[AffinityTerm]:
    return (term for term in requirements.terms if not term.weight and term.is_anti)


def _required_skews(requirements: TaskRequirements) -> Iterable[Skew]:
    return (skew for skew in requirements.topology.skews if skew.rule.is_required)


def _describe_domain(key: str, info: NodeInfo) -> str:
    """Describe a node's domain: "hostname host-1" or "zone north"."""
    value = find_value(key, info.node)
    if value is None:
        return f"{info.name}, which has no {key}"
    return f"{key.rpartition('.')[2]} {value}"


def _describe_skew(skew: Skew, info: NodeInfo) -> str:
    value = find_value(skew.key, info.node)
    if value is None:
        return f"{info.name} has none"
    return f"{value} has {skew.counts[value]} tasks and the minimum is {skew.minimum}"
