"""Tracks tasks per topology domain, for affinity, anti-affinity and topology spread.

A domain is the set of nodes that share a value of a topology key. One `TopologyIndex` serves a
whole decision. It scans the nodes once per key, on first use, and is then updated per placement.

While a group is placed, only tasks of its own service are added, so its terms about other services
do not change. Its terms about itself change in one of three ways:

- **A required affinity or anti-affinity** only goes from passing to failing. With an affinity, the
  first task may go anywhere, and the others must follow it.
- **A preference** changes for all nodes of a domain at once.
- **A skew** changes in both directions: a full domain accepts tasks again once the emptiest one
  has caught up.

If every domain is a single node, a preference only changes for the node just chosen, and a skew
parks that node until the minimum count is high enough. See spread.py.
"""

import sys
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from swarmpy.core.scheduler.affinity import AffinityTerm, SkewRule
from swarmpy.core.scheduler.constraint import find_value
from swarmpy.core.scheduler.node_info import NodeInfo, TaskFootprint
from swarmpy.pb.objects_pb2 import Service

type Counts = dict[str, int]
"""Service id -> number of tasks. Zero counts are omitted."""


class TopologyIndex:
    """Task counts per topology domain, indexed lazily for each key."""

    def __init__(self, nodes: Iterable[NodeInfo], services: Mapping[str, Service]) -> None:
        self._nodes = list(nodes)
        self._services = services
        self._by_key: dict[str, dict[str, Counts]] = {}
        self._local: set[str] = set()
        self._selected: dict[AffinityTerm, frozenset[str]] = {}
        self._anti_affinities: dict[AffinityTerm, dict[str, set[str]]] = {}
        for info in self._nodes:
            for term, owners in info.anti_affinities.items():
                self._add_anti_affinity(term, info, owners)

    def add(self, info: NodeInfo, footprint: TaskFootprint) -> None:
        """Count a task that was just assigned to a node."""
        for key, counts_by_value in self._by_key.items():
            value = find_value(key, info.node)
            if value is not None:
                counts = counts_by_value[value]
                counts[footprint.service_id] = counts.get(footprint.service_id, 0) + 1
        for term in footprint.anti_affinities:
            self._add_anti_affinity(term, info, {footprint.service_name})

    def of(self, key: str) -> Mapping[str, Counts]:
        """Return the task counts by service for each value of the key."""
        found = self._by_key.get(key)
        return self._index(key) if found is None else found

    def is_local(self, key: str) -> bool:
        """Return whether every domain of the key is a single node."""
        self.of(key)
        return key in self._local

    def selected(self, term: AffinityTerm) -> frozenset[str]:
        """Return the ids of the services that a term selects."""
        if term not in self._selected:
            self._selected[term] = frozenset(
                service_id
                for service_id, service in self._services.items()
                if term.selects(service)
            )
        return self._selected[term]

    def name(self, service_id: str) -> frozenset[str]:
        """Return a set with the service's name, or an empty set if the service no longer exists."""
        service = self._services.get(service_id)
        return frozenset() if service is None else frozenset({service.spec.name})

    def has_match(self, term: AffinityTerm, info: NodeInfo) -> bool:
        """Return whether a task that the term selects runs in this node's domain."""
        value = find_value(term.key, info.node)
        counts = None if value is None else self.of(term.key).get(value)
        return bool(counts) and not self.selected(term).isdisjoint(counts or ())

    def has_match_anywhere(self, term: AffinityTerm) -> bool:
        """Return whether a task that the term selects runs on any node that has the term's key."""
        selected = self.selected(term)
        return any(not selected.isdisjoint(counts) for counts in self.of(term.key).values())

    def anti_affinities_against(self, service_id: str) -> list[AffinityTerm]:
        """Return the required anti-affinity terms of assigned tasks that select this service."""
        service = self._services.get(service_id)
        if service is None:
            return []
        return [term for term in self._anti_affinities if term.selects(service)]

    def anti_affinity_owners(self, term: AffinityTerm, info: NodeInfo) -> set[str]:
        """Return the names of the services that have this anti-affinity in the node's domain."""
        value = find_value(term.key, info.node)
        return set() if value is None else self._anti_affinities.get(term, {}).get(value, set())

    def _index(self, key: str) -> dict[str, Counts]:
        index: dict[str, Counts] = {}
        nodes_count = 0
        for info in self._nodes:
            value = find_value(key, info.node)
            if value is None:
                continue
            nodes_count += 1
            counts = index.setdefault(value, {})
            for service_id, count in info.by_service.items():
                counts[service_id] = counts.get(service_id, 0) + count
        if len(index) == nodes_count:
            self._local.add(key)
        self._by_key[key] = index
        return index

    def _add_anti_affinity(self, term: AffinityTerm, info: NodeInfo, owners: Iterable[str]) -> None:
        value = find_value(term.key, info.node)
        if value is not None:
            self._anti_affinities.setdefault(term, {}).setdefault(value, set()).update(owners)


NEVER = sys.maxsize
RANK_LAST = 1 << 20
"""Higher than any task count, so that nodes without a value for the key rank last."""


class GroupTopology:
    """The topology as one group sees it, updated while the group's tasks are placed."""

    def __init__(
        self,
        service_id: str,
        terms: Sequence[AffinityTerm],
        rules: Sequence[SkewRule],
        feasible: Iterable[NodeInfo],
        domains: TopologyIndex,
    ) -> None:
        """Skews are computed over the domains of the feasible nodes only."""
        self._domains = domains
        self._own = {term for term in terms if service_id in domains.selected(term)}
        self._unseeded = {
            term
            for term in self._own
            if not term.weight and not term.is_anti and not domains.has_match_anywhere(term)
        }
        """Required affinities to the group's own service that no task satisfies yet."""
        self.is_unconstrained = not terms and not rules
        """Whether the group has no terms or rules, so a placement affects only the chosen node."""
        self._name = domains.name(service_id)
        self.anti_affinities = domains.anti_affinities_against(service_id)
        nodes = list(feasible) if rules else []
        self.skews = [Skew(rule, service_id, nodes, domains) for rule in rules]
        preferred = [term for term in terms if term.weight]
        shared = {term for term in preferred if term in self._own and not self.is_local(term.key)}
        self.node_preferences = [term for term in preferred if term not in shared]
        """Preferences that can be scored for each node independently."""
        self.domain_preferences = [term for term in preferred if term in shared]
        """Preferences whose score a placement changes for a whole domain."""
        self.keys = sorted(
            {term.key for term in self.domain_preferences}
            | {skew.key for skew in self.skews if not skew.is_local}
        )
        """Nodes with the same values of these keys change their score together."""

    def add(self, info: NodeInfo, footprint: TaskFootprint) -> None:
        """Count a task of the group that was just assigned to a node."""
        self._domains.add(info, footprint)
        if self._unseeded:
            self._unseeded = {term for term in self._unseeded if not self.has_match(term, info)}
        for skew in self.skews:
            skew.add(info)

    def is_local(self, key: str) -> bool:
        return self._domains.is_local(key)

    def has_match(self, term: AffinityTerm, info: NodeInfo) -> bool:
        """Return whether a task that the term selects runs in this node's domain."""
        return self._domains.has_match(term, info)

    def satisfies_affinity(self, term: AffinityTerm, info: NodeInfo) -> bool:
        """Return whether this node satisfies a required affinity."""
        if term in self._unseeded:
            return find_value(term.key, info.node) is not None
        return self.has_match(term, info)

    def excluding_terms(self, info: NodeInfo) -> dict[AffinityTerm, set[str]]:
        """Return the anti-affinity terms that exclude the group from this node, with
        their owners.
        """
        found = {term: self._others(term, info) for term in self.anti_affinities}
        return {term: owners for term, owners in found.items() if owners}

    def is_excluded(self, info: NodeInfo) -> bool:
        return any(self._others(term, info) for term in self.anti_affinities)

    def _others(self, term: AffinityTerm, info: NodeInfo) -> set[str]:
        """Exclude the service itself: the terms of its older versions no longer apply."""
        return self._domains.anti_affinity_owners(term, info) - self._name


class Skew:
    """A service's task count in each domain of a key, and the minimum of those counts."""

    def __init__(
        self, rule: SkewRule, service_id: str, feasible: Iterable[NodeInfo], domains: TopologyIndex
    ) -> None:
        self.rule = rule
        self.key = rule.key
        self.is_local = domains.is_local(rule.key)
        self.counts = {
            value: counts.get(service_id, 0) for value, counts in domains.of(rule.key).items()
        }
        values = {find_value(rule.key, info.node) for info in feasible}
        self._eligible = {value for value in values if value is not None}
        self._histogram = Counter(self.counts[value] for value in self._eligible)
        self.minimum = min(self._histogram, default=0)
        """The minimum over domains with a feasible node. Other domains cannot be balanced."""

    def add(self, info: NodeInfo) -> None:
        value = find_value(self.key, info.node)
        if value is None:
            return
        count = self.counts[value]
        self.counts[value] = count + 1
        if value in self._eligible:
            self._histogram[count] -= 1
            self._histogram[count + 1] += 1
            # If no domain has the minimum any more, the new minimum is exactly one higher.
            self.minimum += self._histogram[self.minimum] == 0

    def required_minimum(self, info: NodeInfo) -> int:
        """Return the minimum count at which this node may receive another task."""
        value = find_value(self.key, info.node)
        return NEVER if value is None else self.counts[value] + 1 - self.rule.max_skew

    def allows(self, info: NodeInfo) -> bool:
        return self.required_minimum(info) <= self.minimum

    def excess(self, info: NodeInfo) -> int:
        """Return by how much another task on this node would exceed the maximum skew."""
        required = self.required_minimum(info)
        return RANK_LAST if required == NEVER else max(0, required - self.minimum)

    def rounds(self, info: NodeInfo) -> int:
        """Return how many multiples of the maximum skew this node has, for single-node domains.

        Unlike `excess`, this does not change for other nodes when one node receives a task.
        """
        value = find_value(self.key, info.node)
        return RANK_LAST if value is None else self.counts[value] // self.rule.max_skew
