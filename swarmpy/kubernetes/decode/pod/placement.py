"""Decodes pod scheduling: selectors, affinities, tolerations, topology spread and priority.

A priority is a number, or the name of a PriorityClass in the same manifests.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from math import prod

from swarmpy.core.scheduler.constraint import HOSTNAME, NODE_LABEL, OR
from swarmpy.core.validation.update import PRIORITY_MAX
from swarmpy.kubernetes.decode.context import Context, PriorityClass
from swarmpy.kubernetes.decode.metadata import Metadata, read_selector
from swarmpy.kubernetes.decode.pod.scope import PodScope
from swarmpy.kubernetes.decode.request import Asked
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import LABEL_OPERATOR_IN, Placement, TaskSpec
from swarmpy.pb.types_pb2 import (
    TAINT_EFFECT_NO_EXECUTE,
    TAINT_EFFECT_NO_SCHEDULE,
    TAINT_EFFECT_PREFER_NO_SCHEDULE,
    TAINT_EFFECT_UNSPECIFIED,
    TOLERATION_OPERATOR_EQUAL,
    TOLERATION_OPERATOR_EXISTS,
    TaskAffinity,
    Toleration,
)

POLICIES = {"PreemptLowerPriority": False, "Never": True}
OF_ALL = ""
"""The key of the class that applies to pods without a priorityClassName."""
BUILT_IN = dict.fromkeys(
    ("system-cluster-critical", "system-node-critical"), PriorityClass(PRIORITY_MAX)
)


def read_priority_class(
    item: Reader, metadata: Metadata, context: Context, _asked: Asked
) -> list[ObjectName]:
    """Read a PriorityClass. It is not stored; it only sets the priority of pods that name it."""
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
    """Read the pod's priority and preemption policy."""
    name = pod.text("priorityClassName")
    classes = {OF_ALL: PriorityClass(), **BUILT_IN, **context.priorities}
    if name not in classes:
        why = "these manifests define no such PriorityClass; set priority instead"
        context.ignore(pod, {"priorityClassName": why})
    found = classes.get(name, PriorityClass())
    number = pod.integer("priority", found.value, least=-PRIORITY_MAX)
    task.priority = min(number, PRIORITY_MAX)  # Kubernetes' built-in classes exceed the maximum
    task.never_preempts = pod.choice("preemptionPolicy", POLICIES, found.never_preempts)


KEYS = {
    "kubernetes.io/hostname": HOSTNAME,
    "kubernetes.io/os": "node.platform.os",
    "kubernetes.io/arch": "node.platform.arch",
    "beta.kubernetes.io/os": "node.platform.os",
    "beta.kubernetes.io/arch": "node.platform.arch",
    "metadata.name": HOSTNAME,
}
ALTERNATIVES_MAX = 64
"""The maximum number of constraints that one pod's node selector terms may expand to."""
MANAGERS = ("node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master")
OPERATORS = {
    "In": "in",
    "NotIn": "not in",
    "Exists": "exists",
    "DoesNotExist": "not exists",
    "Gt": ">",
    "Lt": "<",
}
EFFECTS = {
    "": TAINT_EFFECT_UNSPECIFIED,
    "NoSchedule": TAINT_EFFECT_NO_SCHEDULE,
    "PreferNoSchedule": TAINT_EFFECT_PREFER_NO_SCHEDULE,
    "NoExecute": TAINT_EFFECT_NO_EXECUTE,
}
TOLERATIONS = {"Equal": TOLERATION_OPERATOR_EQUAL, "Exists": TOLERATION_OPERATOR_EXISTS}
OF_TERMS = ("namespaceSelector", "matchLabelKeys", "mismatchLabelKeys")
SPREAD_ANYWAY = {"DoNotSchedule": False, "ScheduleAnyway": True}
SPREAD_IGNORED = dict.fromkeys(
    ("matchLabelKeys", "minDomains", "nodeAffinityPolicy", "nodeTaintsPolicy"),
    "a workload's own pods are spread over its eligible nodes",
)


def read_placement(pod: Reader, placement: Placement, scope: PodScope) -> None:
    """Read the pod's node constraints, tolerations, affinities and topology spread."""
    selector = pod.section("nodeSelector")
    if selector is not None:
        pairs = selector.texts_by_key()
        placement.constraints.extend(_equal(key, value or "") for key, value in pairs.items())
    if node := pod.text("nodeName"):
        placement.constraints.append(f"{HOSTNAME}=={node}")
    for item in pod.readers("tolerations"):
        placement.tolerations.append(_toleration(item))
    affinity = pod.section("affinity")
    if affinity is not None:
        _read_node_affinity(affinity, placement)
        placement.affinity.extend(_neighbours(affinity, "podAffinity", scope))
        placement.anti_affinity.extend(_neighbours(affinity, "podAntiAffinity", scope))
        affinity.done()
    for item in pod.readers("topologySpreadConstraints"):
        scope.context.ignore(item, SPREAD_IGNORED)
        item.value("labelSelector")  # ignored: only the workload's own pods are spread
        placement.topology_spread.add(
            topology_key=key_of(item.text("topologyKey")),
            max_skew=item.integer("maxSkew", 1, least=1),
            schedule_anyway=item.choice("whenUnsatisfiable", SPREAD_ANYWAY, default=False),
        )


def key_of(label: str) -> str:
    """Return the swarm's constraint key for a Kubernetes node label."""
    return KEYS.get(label, NODE_LABEL + label)


def _equal(key: str, value: str) -> str:
    if key in MANAGERS:
        return "node.role==manager"
    return f"{key_of(key)}=={value}" if value else f"{key_of(key)} exists"


def _read_node_affinity(affinity: Reader, placement: Placement) -> None:
    section = affinity.section("nodeAffinity")
    if section is None:
        return
    required = section.section("requiredDuringSchedulingIgnoredDuringExecution")
    if required is not None:
        terms = [list(_constraints(term)) for term in required.readers("nodeSelectorTerms")]
        if prod(map(len, terms)) > ALTERNATIVES_MAX:
            what = "has too many terms with several expressions"
            required.fault("nodeSelectorTerms", what, remedy="give the nodes a common label")
        else:
            # (a and b) or c  =  (a or c) and (b or c)
            placement.constraints.extend(map(OR.join, product(*terms)))
        required.done()
    for item in section.readers("preferredDuringSchedulingIgnoredDuringExecution"):
        weight = item.integer("weight", 1, least=1)
        preference = item.section("preference")
        for constraint in _constraints(preference) if preference else ():
            placement.preferences.add(constraint=constraint, weight=weight)
    section.done()


def _constraints(term: Reader) -> Iterator[str]:
    for key in ("matchExpressions", "matchFields"):
        for item in term.readers(key):
            label, values = item.text("key"), item.texts("values")
            operator = item.choice("operator", OPERATORS, "in")
            if label in MANAGERS:
                yield "node.role==manager" if operator in {"in", "exists"} else "node.role==worker"
            elif operator in {"in", "not in"}:
                yield f"{key_of(label)} {operator} ({', '.join(values)})"
            else:
                yield " ".join((key_of(label), operator, *values))


def _neighbours(affinity: Reader, key: str, scope: PodScope) -> Iterator[TaskAffinity]:
    section = affinity.section(key)
    if section is None:
        return
    for item in section.readers("requiredDuringSchedulingIgnoredDuringExecution"):
        terms = list(_neighbour(item, scope))
        if len(terms) > 1 and key == "podAffinity":
            expected = "labels with one value each"
            item.fault("labelSelector", "matches several alternative sets of pods", expected)
        yield from terms
    for item in section.readers("preferredDuringSchedulingIgnoredDuringExecution"):
        weight = item.integer("weight", 1, least=1)
        term = item.section("podAffinityTerm")
        if term is not None:
            for found in _neighbour(term, scope, is_preferred=True):
                found.weight = weight
                yield found
            term.done()
    section.done()


def _neighbour(
    term: Reader, scope: PodScope, *, is_preferred: bool = False
) -> Iterator[TaskAffinity]:
    """Yield the affinities of one term, one per combination of label values.

    A term that matches the workload's own pods refers to its service instead of to labels.
    """
    scope.context.ignore(term, dict.fromkeys(OF_TERMS, "only labelSelector selects pods"))
    term.value("namespaces")
    key = key_of(term.text("topologyKey"))
    selector = read_selector(term, "labelSelector")
    unequal = [one for one in selector.requirements if one.operator != LABEL_OPERATOR_IN]
    if unequal and is_preferred:
        scope.context.ignore(
            term, {"labelSelector": "only matchLabels and the In operator are supported"}
        )
        return
    if unequal:
        what = f"uses an unsupported operator for {unequal[0].key}"
        term.fault("labelSelector", what, "matchLabels or the In operator")
    names = [one.key for one in selector.requirements]
    for values in product(*(one.values for one in selector.requirements)):
        labels = {**selector.labels, **dict(zip(names, values, strict=True))}
        if labels.items() <= dict(scope.labels).items():
            yield TaskAffinity(topology_key=key, service=scope.owner)
        else:
            yield TaskAffinity(topology_key=key, labels=labels)


def _toleration(item: Reader) -> Toleration:
    found = Toleration(
        key=item.text("key"),
        operator=item.choice("operator", TOLERATIONS, TOLERATION_OPERATOR_EQUAL),
        value=item.text("value"),
        effect=item.choice("effect", EFFECTS, TAINT_EFFECT_UNSPECIFIED),
    )
    if item.has("tolerationSeconds"):
        found.stay_s = item.integer("tolerationSeconds")
    return found
