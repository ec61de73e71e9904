"""Which nodes a pod may go to, and which it had better: selectors, affinities, tolerations.

How important pods are: a number, or the name of a PriorityClass of the same manifests.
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


KEYS = {
    "kubernetes.io/hostname": HOSTNAME,
    "kubernetes.io/os": "node.platform.os",
    "kubernetes.io/arch": "node.platform.arch",
    "beta.kubernetes.io/os": "node.platform.os",
    "beta.kubernetes.io/arch": "node.platform.arch",
    "metadata.name": HOSTNAME,
}
ALTERNATIVES_MAX = 64
"""Constraints that the terms of one pod may come to."""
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
    "the service's own tasks are kept even over the nodes that suit them",
)


def read_placement(pod: Reader, placement: Placement, scope: PodScope) -> None:
    """Fill in what the pod says of nodes and of its neighbours."""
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
        item.value("labelSelector")  # its own pods: a service keeps no others even
        placement.topology_spread.add(
            topology_key=key_of(item.text("topologyKey")),
            max_skew=item.integer("maxSkew", 1, least=1),
            schedule_anyway=item.choice("whenUnsatisfiable", SPREAD_ANYWAY, default=False),
        )


def key_of(label: str) -> str:
    """Return what the swarm calls a label of a Kubernetes node."""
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
            required.fault("nodeSelectorTerms", what, remedy="label the nodes alike")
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
            item.fault(
                "labelSelector", "is of several kinds of pods, any of which will do", expected
            )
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
    """Yield whom a term is about: the service itself, where its own pods are meant. Of labels with
    several values, each is one to keep near to, or away from.
    """
    scope.context.ignore(term, dict.fromkeys(OF_TERMS, "its labels tell whom it is about"))
    term.value("namespaces")
    key = key_of(term.text("topologyKey"))
    selector = read_selector(term, "labelSelector")
    unequal = [one for one in selector.requirements if one.operator != LABEL_OPERATOR_IN]
    if unequal and is_preferred:
        scope.context.ignore(term, {"labelSelector": "it asks for more than labels with values"})
        return
    if unequal:
        what = f"asks for more of {unequal[0].key} than what it is"
        term.fault("labelSelector", what, "labels with values")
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
