"""Label selector matching, and the "key=value" strings that the store indexes labels by."""

from collections.abc import Mapping, Sequence
from typing import Any

from swarmpy.pb.objects_pb2 import MapChanges, Task
from swarmpy.pb.specs_pb2 import (
    LABEL_OPERATOR_DOES_NOT_EXIST,
    LABEL_OPERATOR_EXISTS,
    LABEL_OPERATOR_IN,
    LABEL_OPERATOR_NOT_IN,
    LabelRequirement,
    LabelSelector,
    TaskSpec,
)

OPERATORS = {
    "In": LABEL_OPERATOR_IN,
    "NotIn": LABEL_OPERATOR_NOT_IN,
    "Exists": LABEL_OPERATOR_EXISTS,
    "DoesNotExist": LABEL_OPERATOR_DOES_NOT_EXIST,
}


def selector_from(written: Mapping[str, Any]) -> LabelSelector:
    """Convert a valid Kubernetes selector, with `matchLabels` and `matchExpressions`."""
    return LabelSelector(
        labels=written.get("matchLabels"),
        requirements=[
            LabelRequirement(
                key=one.get("key"),
                operator=OPERATORS[one.get("operator") or "In"],
                values=one.get("values"),
            )
            for one in written.get("matchExpressions") or ()
        ],
    )


def selects(selector: LabelSelector, labels: Mapping[str, str]) -> bool:
    """Return whether `labels` match the selector. An empty selector matches everything."""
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
    """Return the labels that select a task: its own, or else those of its first container."""
    own, containers = spec.labels, spec.containers
    return own if own or not containers else containers[0].labels


def task_labels(task: Task) -> Mapping[str, str]:
    """Return the labels of a task's spec and of a pod's controller, with clients' changes."""
    labels = labels_of(task.spec)
    labels = {**task.pod.labels, **labels} if task.pod.labels else labels
    return with_changes(labels, task.metadata.labels) if task.HasField("metadata") else labels


def with_changes(original: Mapping[str, str], changes: MapChanges) -> dict[str, str]:
    changed = {**original, **changes.set}
    for key in changes.removed:
        changed.pop(key, None)
    return changed


def changes_between(original: Mapping[str, str], changed: Mapping[str, str]) -> MapChanges:
    return MapChanges(
        set={key: value for key, value in changed.items() if original.get(key) != value},
        removed=sorted(key for key in original if key not in changed),
    )


def label_strings(task: Task) -> Sequence[str]:
    """Return a task's labels as "key=value" strings. Called on every task change."""
    labels = task_labels(task)
    return [format_label(key, labels[key]) for key in labels] if labels else ()


def format_label(key: str, value: str) -> str:
    return f"{key}={value}"


def first_label(selector: Mapping[str, str]) -> str:
    """Return one label that every selected object has, or "" for an empty selector.

    It is the index key for finding the tasks of a load balancer, and the reverse.
    """
    return format_label(*min(selector.items())) if selector else ""
