"""Decodes pod scheduling: selectors, affinities, tolerations, topology spread and priority.

A priority is a number, or the name of a PriorityClass.
"""

from collections.abc import Iterator
from itertools import product
from math import prod

from swarmpy.core.model.labels import selects
from swarmpy.core.scheduler.constraint import HOSTNAME, NODE_LABEL, OR
from swarmpy.core.validation.errors import DURATION_MAX_S
from swarmpy.core.validation.placement import SKEW_MAX
from swarmpy.core.validation.update import PRIORITY_MAX
from swarmpy.kubernetes.decode.context import DecodeContext, PriorityClass
from swarmpy.kubernetes.decode.metadata import Metadata, read_selector
from swarmpy.kubernetes.decode.pod.scope import PodScope, read_capped
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder
from swarmpy.manifest.reader import INTEGER_MAX, Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import LABEL_OPERATOR_IN, LabelSelector, Placement, TaskSpec
from swarmpy.pb.types_pb2 import (
    TAINT_EFFECT_NO_EXECUTE,
    TAINT_EFFECT_NO_SCHEDULE,
    TAINT_EFFECT_PREFER_NO_SCHEDULE,
    TAINT_EFFECT_UNSPECIFIED,
    TOLERATION_OPERATOR_EQUAL,
    TOLERATION_OPERATOR_EXISTS,
    TaskAffinity,
    Toleration,
    TopologySpread,
)

PREEMPTION_POLICIES = {"PreemptLowerPriority": False, "Never": True}
DEFAULT_CLASS = ""
"""The key of the class that applies to pods without a priorityClassName."""
BUILT_IN_CLASSES = dict.fromkeys(
    ("system-cluster-critical", "system-node-critical"), PriorityClass(PRIORITY_MAX)
)


def read_priority_class(
    item: Reader, metadata: Metadata, context: DecodeContext, _builder: ApplyRequestBuilder
) -> list[ObjectName]:
    """Read a PriorityClass. It only sets the priority of pods that name it."""
    item.text("description")
    priority_class = PriorityClass(
        item.integer("value", least=-PRIORITY_MAX),
        item.choice("preemptionPolicy", PREEMPTION_POLICIES, default=False),
    )
    context.priorities[metadata.name] = priority_class
    if item.boolean("globalDefault"):
        context.priorities[DEFAULT_CLASS] = priority_class
    return []


def read_priority(pod: Reader, task: TaskSpec, context: DecodeContext) -> None:
    """Read the pod's priority and preemption policy."""
    name = pod.text("priorityClassName")
    classes = {DEFAULT_CLASS: PriorityClass(), **BUILT_IN_CLASSES, **context.priorities}
    if name not in classes:
        reason = "these manifests define no such PriorityClass; set priority instead"
        context.ignore(pod, {"priorityClassName": reason})
    priority_class = classes.get(name, PriorityClass())
    number = pod.integer("priority", priority_class.value, least=-PRIORITY_MAX)
    task.priority = min(number, PRIORITY_MAX)  # Kubernetes' built-in classes exceed the maximum
    task.never_preempts = pod.choice(
        "preemptionPolicy", PREEMPTION_POLICIES, priority_class.never_preempts
    )


NODE_LABEL_KEYS = {
    "kubernetes.io/hostname": HOSTNAME,
    "kubernetes.io/os": "node.platform.os",
    "kubernetes.io/arch": "node.platform.arch",
    "beta.kubernetes.io/os": "node.platform.os",
    "beta.kubernetes.io/arch": "node.platform.arch",
    "metadata.name": HOSTNAME,
}
ALTERNATIVES_MAX = 64
"""The maximum number of constraints that one pod's node selector terms may expand to."""
CONTROL_PLANE_LABELS = ("node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master")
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
IGNORED_TERM_FIELDS = ("namespaceSelector", "matchLabelKeys", "mismatchLabelKeys")
SPREAD_ANYWAY = {"DoNotSchedule": False, "ScheduleAnyway": True}
OWN_PODS_ARE_SPREAD = "a workload's own pods are spread over its eligible nodes"
SPREAD_IGNORED = dict.fromkeys(
    ("matchLabelKeys", "minDomains", "nodeAffinityPolicy", "nodeTaintsPolicy"),
    OWN_PODS_ARE_SPREAD,
)


def read_placement(pod: Reader, placement: Placement, scope: PodScope) -> None:
    """Read the pod's node constraints, tolerations, affinities and topology spread."""
    selector = pod.section("nodeSelector")
    if selector is not None:
        pairs = selector.texts_by_key()
        placement.constraints.extend(
            _equality_constraint(key, value or "") for key, value in pairs.items()
        )
    if node := pod.text("nodeName"):
        placement.constraints.append(f"{HOSTNAME}=={node}")
    for item in pod.readers("tolerations"):
        placement.tolerations.append(_toleration(item))
    affinity = pod.section("affinity")
    if affinity is not None:
        _read_node_affinity(affinity, placement)
        placement.affinity.extend(_pod_affinities(affinity, "podAffinity", scope))
        placement.anti_affinity.extend(_pod_affinities(affinity, "podAntiAffinity", scope))
        affinity.done()
    _read_spread(pod, placement, scope)


def _read_spread(pod: Reader, placement: Placement, scope: PodScope) -> None:
    """Read the topology spread constraints. Of two with one key, the required one is used."""
    rules: dict[str, TopologySpread] = {}
    for item in pod.readers("topologySpreadConstraints"):
        scope.context.ignore(item, SPREAD_IGNORED)
        selector = read_selector(item, "labelSelector")
        if item.has("labelSelector") and not _selects_only_own_pods(selector, scope):
            scope.context.ignore_value(item, "labelSelector", OWN_PODS_ARE_SPREAD)
        rule = TopologySpread(
            topology_key=constraint_key(item.text("topologyKey")),
            max_skew=read_capped(item, "maxSkew", SKEW_MAX, 1, least=1),
            schedule_anyway=item.choice("whenUnsatisfiable", SPREAD_ANYWAY, default=False),
        )
        if rule.topology_key in rules:
            reason = "ScheduleAnyway is dropped for a topologyKey that also has DoNotSchedule"
            scope.context.ignore(item, {"whenUnsatisfiable": reason})
        if rule.topology_key not in rules or not rule.schedule_anyway:
            rules[rule.topology_key] = rule
    for rule in rules.values():  # `extend` would mark an empty placement as set
        placement.topology_spread.append(rule)


def _selects_only_own_pods(selector: LabelSelector, scope: PodScope) -> bool:
    required = {*selector.labels} | {
        one.key
        for one in selector.requirements
        if one.operator == LABEL_OPERATOR_IN and len(one.values) == 1
    }
    return (
        bool(scope.selected)
        and required >= set(scope.selected or ())
        and selects(selector, scope.labels)
    )


def constraint_key(label: str) -> str:
    """Return the swarm's constraint key for a Kubernetes node label."""
    return NODE_LABEL_KEYS.get(label, NODE_LABEL + label)


def _equality_constraint(key: str, value: str) -> str:
    if key in CONTROL_PLANE_LABELS:
        return "node.role==manager"
    return f"{constraint_key(key)}=={value}" if value else f"{constraint_key(key)} exists"


def _read_node_affinity(affinity: Reader, placement: Placement) -> None:
    section = affinity.section("nodeAffinity")
    if section is None:
        return
    required = section.section("requiredDuringSchedulingIgnoredDuringExecution")
    if required is not None:
        placement.constraints.extend(read_node_selector(required))
    for item in section.readers("preferredDuringSchedulingIgnoredDuringExecution"):
        weight = item.integer("weight", 1, least=1)
        preference = item.section("preference")
        for constraint in _constraints(preference) if preference else ():
            placement.preferences.add(constraint=constraint, weight=weight)
    section.done()


def read_node_selector(selector: Reader) -> list[str]:
    """Return the constraints that are equivalent to a selector's `nodeSelectorTerms`."""
    terms = [list(_constraints(term)) for term in selector.readers("nodeSelectorTerms")]
    selector.done()
    if prod(map(len, terms)) > ALTERNATIVES_MAX:
        message = "has too many terms with several expressions"
        selector.error("nodeSelectorTerms", message, remedy="give the nodes a common label")
        return []
    # (a and b) or c  =  (a or c) and (b or c)
    return list(map(OR.join, product(*terms)))


def _constraints(term: Reader) -> Iterator[str]:
    for key in ("matchExpressions", "matchFields"):
        for item in term.readers(key):
            label, values = item.text("key"), item.texts("values")
            operator = item.choice("operator", OPERATORS, "in")
            if label in CONTROL_PLANE_LABELS:
                yield "node.role==manager" if operator in {"in", "exists"} else "node.role==worker"
            elif operator in {"in", "not in"} and values == [""]:  # a label that is only a marker
                yield f"{constraint_key(label)} {'exists' if operator == 'in' else 'not exists'}"
            elif operator in {"in", "not in"}:
                yield f"{constraint_key(label)} {operator} ({', '.join(values)})"
            else:
                yield " ".join((constraint_key(label), operator, *values))


def _pod_affinities(affinity: Reader, key: str, scope: PodScope) -> Iterator[TaskAffinity]:
    section = affinity.section(key)
    if section is None:
        return
    for item in section.readers("requiredDuringSchedulingIgnoredDuringExecution"):
        terms = list(_pod_affinity_term(item, scope))
        if len(terms) > 1 and key == "podAffinity":
            expected = "labels with one value each"
            item.error("labelSelector", "matches several alternative sets of pods", expected)
        yield from terms
    for item in section.readers("preferredDuringSchedulingIgnoredDuringExecution"):
        weight = item.integer("weight", 1, least=1)
        term = item.section("podAffinityTerm")
        if term is not None:
            for preferred in _pod_affinity_term(term, scope, is_preferred=True):
                preferred.weight = weight
                yield preferred
            term.done()
    section.done()


def _pod_affinity_term(
    term: Reader, scope: PodScope, *, is_preferred: bool = False
) -> Iterator[TaskAffinity]:
    """Yield the affinities of one term, one per combination of label values.

    A term that matches the workload's own pods refers to its service instead of to labels.
    """
    scope.context.ignore(
        term, dict.fromkeys(IGNORED_TERM_FIELDS, "only labelSelector selects pods")
    )
    if set(term.texts("namespaces")) - {scope.namespace}:
        scope.context.ignore(term, {"namespaces": "only labelSelector selects pods"})
    key = constraint_key(term.text("topologyKey"))
    selector = read_selector(term, "labelSelector")
    unsupported = [
        requirement
        for requirement in selector.requirements
        if requirement.operator != LABEL_OPERATOR_IN
    ]
    if unsupported and is_preferred:
        scope.context.ignore(
            term, {"labelSelector": "only matchLabels and the In operator are supported"}
        )
        return
    if unsupported:
        message = f"uses an unsupported operator for {unsupported[0].key}"
        term.error("labelSelector", message, "matchLabels or the In operator")
    names = [requirement.key for requirement in selector.requirements]
    for values in product(*(requirement.values for requirement in selector.requirements)):
        labels = {**selector.labels, **dict(zip(names, values, strict=True))}
        if labels.items() <= dict(scope.labels).items():
            yield TaskAffinity(topology_key=key, service=scope.owner)
        else:
            yield TaskAffinity(topology_key=key, labels=labels)


def _toleration(item: Reader) -> Toleration:
    toleration = Toleration(
        key=item.text("key"),
        operator=item.choice("operator", TOLERATIONS, TOLERATION_OPERATOR_EQUAL),
        value=item.text("value"),
        effect=item.choice("effect", EFFECTS, TAINT_EFFECT_UNSPECIFIED),
    )
    if item.has("tolerationSeconds"):
        toleration.stay_s = max(
            0, read_capped(item, "tolerationSeconds", DURATION_MAX_S, least=-INTEGER_MAX)
        )
    return toleration
