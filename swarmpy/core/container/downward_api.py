"""The downward API fields whose values only a pod's node knows.

    metadata.labels            all labels, one key="value" per line; likewise metadata.annotations
    metadata.labels['KEY']     one value
    allocatable.cpu/DIVISOR    the node's amount, rounded up; likewise memory and ephemeral-storage

Source: https://kubernetes.io/docs/concepts/workloads/pods/downward-api/
"""

import re
from collections.abc import Mapping

from swarmpy.core.container.templates.functions import quote
from swarmpy.core.model.kubernetes.pod_identity import COMPLETION_INDEX_LABEL
from swarmpy.core.model.labels import with_changes
from swarmpy.core.model.node import allocatable
from swarmpy.pb.objects_pb2 import Node, NodeDescription, Task

METADATA_FIELDS = ("metadata.labels", "metadata.annotations")
ALLOCATABLE = "allocatable."
NANO = 10**9
"""Amounts and divisors are in billionths of their unit."""


def pod_values(task: Task, node: NodeDescription) -> dict[str, str]:
    """Return the current values for `field_value`."""
    labels = {**task.pod.labels, **task.spec.labels}
    annotations = dict(task.spec.containers[0].labels)
    if COMPLETION_INDEX_LABEL in labels:
        annotations[COMPLETION_INDEX_LABEL] = labels[COMPLETION_INDEX_LABEL]
    resources = allocatable(Node(description=node))
    values = {
        f"{ALLOCATABLE}cpu": str(resources.nano_cpus),
        f"{ALLOCATABLE}memory": str(resources.memory_bytes * NANO),
        f"{ALLOCATABLE}ephemeral-storage": str(resources.disk_bytes * NANO),
    }
    for field, texts in (
        ("metadata.labels", with_changes(labels, task.metadata.labels)),
        ("metadata.annotations", with_changes(annotations, task.metadata.annotations)),
    ):
        values[field] = "\n".join(f"{key}={quote(texts[key])}" for key in sorted(texts))
        values |= {f"{field}['{key}']": text for key, text in texts.items()}
    return values


def field_value(field: str, values: Mapping[str, str]) -> str:
    """Return the value of a field, or "" if it has none."""
    if found := re.fullmatch(r"(allocatable\.[a-z-]+)/([1-9][0-9]{0,39})", field):
        return str(-(-int(values.get(found[1], 0)) // int(found[2])))
    return values.get(field, "")
