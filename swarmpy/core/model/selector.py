"""Says whether labels are those that a selector asks for."""

from __future__ import annotations

from collections.abc import Mapping

from swarmpy.pb.specs_pb2 import (
    LABEL_OPERATOR_DOES_NOT_EXIST,
    LABEL_OPERATOR_EXISTS,
    LABEL_OPERATOR_IN,
    LabelRequirement,
    LabelSelector,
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
