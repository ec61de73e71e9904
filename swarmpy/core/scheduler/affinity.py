"""Inter-service affinity terms and topology spread rules, in hashable form."""

from collections.abc import Iterator
from typing import NamedTuple

from swarmpy.core.model.service import is_one_off
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.specs_pb2 import Placement
from swarmpy.pb.types_pb2 import TaskAffinity


class AffinityTerm(NamedTuple):
    """An affinity or anti-affinity term. Nodes with the same value of `key` form one domain."""

    service: str
    """The name of the selected service. If it is empty, `labels` select the services."""
    labels: tuple[tuple[str, str], ...]
    key: str
    is_anti: bool
    weight: int
    """The weight of a preferred term, or 0 for a required one."""

    def selects(self, service: Service) -> bool:
        """Return whether the term selects the tasks of this service."""
        spec = service.spec
        if is_one_off(service):
            return False
        if self.service:
            return spec.name == self.service
        return all(
            value in {spec.labels.get(name), spec.task.labels.get(name)}
            for name, value in self.labels
        )

    @property
    def target(self) -> str:
        """A description of the selected services, for messages."""
        if self.service:
            return self.service
        return "services with " + " and ".join(f"{name}={value}" for name, value in self.labels)


class SkewRule(NamedTuple):
    """A topology spread rule: how much task counts may differ between the values of a key."""

    key: str
    max_skew: int
    is_required: bool


def affinity_terms(placement: Placement) -> tuple[AffinityTerm, ...]:
    return (
        *(_term(term, is_anti=False) for term in placement.affinity),
        *(_term(term, is_anti=True) for term in placement.anti_affinity),
    )


def required_anti_terms(placement: Placement) -> Iterator[AffinityTerm]:
    """Yield the required anti-affinity terms. They are symmetric, so other tasks obey them too."""
    return (_term(term, is_anti=True) for term in placement.anti_affinity if not term.weight)


def skew_rules(placement: Placement) -> tuple[SkewRule, ...]:
    return tuple(
        SkewRule(rule.topology_key, rule.max_skew, not rule.schedule_anyway)
        for rule in placement.topology_spread
    )


def _term(affinity: TaskAffinity, *, is_anti: bool) -> AffinityTerm:
    labels = tuple(sorted(affinity.labels.items()))
    return AffinityTerm(affinity.service, labels, affinity.topology_key, is_anti, affinity.weight)
