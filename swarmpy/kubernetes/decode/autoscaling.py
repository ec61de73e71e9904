"""Decodes HorizontalPodAutoscaler and PodDisruptionBudget."""

from swarmpy.core.findings.catalogue.manifest import NO_EFFECT
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.metadata import Metadata, read_selector
from swarmpy.kubernetes.decode.pod.scope import to_stored_name
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder, read_metrics
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.tree import child_text
from swarmpy.pb.control_pb2 import ObjectName, ServiceCare
from swarmpy.pb.types_pb2 import AutoscaleConfig, DisruptionBudget

DEFAULT_CPU_PERCENT = 80
"""The target CPU utilization of an autoscaler that has no metrics."""
DEFAULT_POLICIES = {
    "scaleUp": {("Pods", "4", "15"), ("Percent", "100", "15")},
    "scaleDown": {("Percent", "100", "15")},
}
"""The default scaling policies, as (type, value, periodSeconds)."""
IGNORED_POLICY_FIELDS = dict.fromkeys(
    ("policies", "selectPolicy"), "one step at most doubles the replicas or adds four"
)


def read_autoscaler(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    """Read an autoscaler of any API version."""
    section = item.section("spec")
    if section is None:
        item.error("spec", "is missing", "a scaleTargetRef and maxReplicas")
        return []
    config = AutoscaleConfig(
        name=metadata.stored_name,
        min_replicas=section.integer("minReplicas", 1, least=1),
        max_replicas=section.integer("maxReplicas", 1, least=1),
        cpu_ratio=section.integer("targetCPUUtilizationPercentage") / 100,
    )
    target = section.section("scaleTargetRef")
    name = target.text("name") if target else ""
    if not name:
        section.error("scaleTargetRef", "has no name", "the kind and name of a Deployment")
    if target is not None:
        target.text("kind")
        target.text("apiVersion")
        target.done()
    averages = read_metrics(section, config, context)
    _read_behaviour(section, config, context)
    section.done()
    if config.min_replicas > config.max_replicas:
        section.error("maxReplicas", f"is {config.max_replicas}", "at least minReplicas")
    if not (config.cpu_ratio or config.memory_ratio or averages):
        if any(section.items("metrics")):
            return []  # It only has metrics that are not measured.
        config.cpu_ratio = DEFAULT_CPU_PERCENT / 100
    service = to_stored_name(metadata.namespace, name)
    builder.service_policies.append(
        ServiceCare(stack=metadata.namespace, service=service, autoscale=config)
    )
    builder.averages.extend((builder.service_policies[-1], average) for average in averages)
    builder.stack(metadata)
    return [ObjectName(kind="autoscaler", name=config.name)]


def read_disruption_budget(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    section = item.section("spec")
    if section is None:
        item.error("spec", "is missing", "minAvailable or maxUnavailable, and a selector")
        return []
    budget = DisruptionBudget(name=metadata.stored_name)
    if section.has("minAvailable") and section.has("maxUnavailable"):
        message = "has both minAvailable and maxUnavailable"
        section.problems.add(section.place, section.path, message, "only one")
    elif section.has("minAvailable"):
        budget.min_available.CopyFrom(section.budget("minAvailable"))
    elif section.has("maxUnavailable"):
        budget.max_unavailable.CopyFrom(section.budget("maxUnavailable"))
    tasks = read_selector(section, "selector")
    context.ignore(section, {"unhealthyPodEvictionPolicy": "unready pods can always be evicted"})
    section.done()
    if not section.has("selector") or budget == DisruptionBudget(name=budget.name):
        message = "has no effect: it needs a selector, and minAvailable or maxUnavailable"
        section.problems.warn(section.place, section.path, message, NO_EFFECT)
        return []
    builder.service_policies.append(
        ServiceCare(stack=metadata.namespace, tasks=tasks, disruption=budget)
    )
    builder.stack(metadata)
    return [ObjectName(kind="disruption budget", name=budget.name)]


def _read_behaviour(section: Reader, config: AutoscaleConfig, context: DecodeContext) -> None:
    behaviour = section.section("behavior")
    if behaviour is None:
        return
    for key, field in (
        ("scaleDown", "scale_down_window_s"),
        ("scaleUp", "scale_up_window_s"),
    ):
        inner = behaviour.section(key)
        if inner is None:
            continue
        window_s = inner.integer("stabilizationWindowSeconds")
        if window_s or (key == "scaleDown" and inner.has("stabilizationWindowSeconds")):
            setattr(config, field, window_s)
        if inner.has("tolerance"):
            config.tolerance = inner.number("tolerance")
        policies = {
            tuple(child_text(policy, name) for name in ("type", "value", "periodSeconds"))
            for _, policy in inner.items("policies")
        }
        ignored = dict(IGNORED_POLICY_FIELDS)
        if policies == DEFAULT_POLICIES[key]:
            del ignored["policies"]
        context.ignore(inner, ignored)
        inner.done()
    behaviour.done()
