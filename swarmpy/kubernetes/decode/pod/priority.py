"""How important pods are: a number, or the name of a PriorityClass of the same manifests."""

from __future__ import annotations

from swarmpy.core.validation.validate_disruption import PRIORITY_MAX
from swarmpy.kubernetes.decode.asked import Asked
from swarmpy.kubernetes.decode.context import Context, PriorityClass
from swarmpy.kubernetes.decode.metadata import Metadata
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import TaskSpec

POLICIES = {"PreemptLowerPriority": False, "Never": True}
OF_ALL = ""
"""What the class of pods is called that name none."""
BUILT_IN = dict.fromkeys(
    ("system-cluster-critical", "system-node-critical"), PriorityClass(PRIORITY_MAX)
)


def read_priority_class(
    item: Reader, metadata: Metadata, context: Context, _asked: Asked
) -> list[ObjectName]:
    """Read a PriorityClass: it is nothing by itself, and a number to pods that name it."""
    item.text("description")
    found = PriorityClass(
        item.integer("value", least=-PRIORITY_MAX),
        item.choice("preemptionPolicy", POLICIES, default=False),
    )
    context.priorities[metadata.name] = found
    if item.boolean("globalDefault"):
        context.priorities[OF_ALL] = found
    return []


def read_priority(pod: Reader, task: TaskSpec, context: Context) -> None:
    """Fill in who comes first, and whether others have to go for it."""
    name = pod.text("priorityClassName")
    classes = {OF_ALL: PriorityClass(), **BUILT_IN, **context.priorities}
    if name not in classes:
        why = "no PriorityClass of these manifests is called so; write its number under priority"
        context.ignore(pod, {"priorityClassName": why})
    found = classes.get(name, PriorityClass())
    number = pod.integer("priority", found.value, least=-PRIORITY_MAX)
    task.priority = min(number, PRIORITY_MAX)  # the built-in ones have more where they come from
    task.never_preempts = pod.choice("preemptionPolicy", POLICIES, found.never_preempts)
