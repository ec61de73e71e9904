"""Labels as one text each, so that rows are found by them.

Says whether labels are those that a selector asks for.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from swarmpy.pb.specs_pb2 import (
    LABEL_OPERATOR_DOES_NOT_EXIST,
    LABEL_OPERATOR_EXISTS,
    LABEL_OPERATOR_IN,
    LabelRequirement,
    LabelSelector,
    TaskSpec,
)


def selects(selector: LabelSelector, labels: Mapping[str, str]) -> bool:
    """Say whether `labels` meet all that is asked for. A selector that asks for nothing is met."""
    return all(labels.get(key) == value for key, value in selector.labels.items()) and all(
        _meets(requirement, labels) for requirement in selector.requirements
    )


def _meets(requirement: LabelRequirement, labels: Mapping[str, str]) -> bool:
    value = labels.get(requirement.key)
    if requirement.operator == LABEL_OPERATOR_EXISTS:
        return value is not None
    if requirement.operator == LABEL_OPERATOR_DOES_NOT_EXIST:
        return value is None
    return (value in requirement.values) == (requirement.operator == LABEL_OPERATOR_IN)


def labels_of(spec: TaskSpec) -> Mapping[str, str]:
    """Return what a task is selected by: its own labels, or else those of its first container."""
    own, containers = spec.labels, spec.containers
    return own if own or not containers else containers[0].labels


def label_texts(spec: TaskSpec) -> Sequence[str]:
    """Return them as one text each; asked whenever a task changes."""
    labels = labels_of(spec)
    return [label_of(key, labels[key]) for key in labels] if labels else ()


def label_of(key: str, value: str) -> str:
    return f"{key}={value}"


def first_label(selector: Mapping[str, str]) -> str:
    """Return one label that everything selected has; "" for a selector without any.

    Who looks for the tasks of a load balancer, or the other way round, begins with this one.
    """
    return label_of(*min(selector.items())) if selector else ""
