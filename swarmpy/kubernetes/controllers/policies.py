"""Resolves autoscalers and disruption budgets, which are stored inside the services they apply to.

The derivation of a workload includes those that apply to it. Their own derivations only report why
they have no effect, and cover services that were not created from a Kubernetes object.
"""

from collections.abc import Iterator, Mapping

from swarmpy.core.model.kubernetes.kubernetes_index import (
    labels_with_wildcard,
    section_at,
    selector_term,
    target_term,
)
from swarmpy.core.model.labels import labels_of, selects
from swarmpy.core.model.requests import reservations_of
from swarmpy.core.model.service import AUTOSCALABLE_MODES, kind_of
from swarmpy.kubernetes.controllers.stored import applied_spec, content, decoded
from swarmpy.kubernetes.decode.pod.scope import to_stored_name
from swarmpy.kubernetes.decode.request import RESOURCES
from swarmpy.manager.kubernetes.interface import Derivation, ObjectSet
from swarmpy.pb.control_pb2 import ApplyObjectsRequest, ServiceCare
from swarmpy.pb.objects_pb2 import KubernetesObject, Service
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec
from swarmpy.pb.types_pb2 import AutoscaleConfig

SCALE_TARGETS = {
    "Deployment": "apps",
    "ReplicaSet": "apps",
    "StatefulSet": "apps",
    "ReplicationController": "",
}
"""The kinds that an autoscaler can scale -> their group."""


def selecting(
    kind: str, namespace: str, labels: Mapping[str, str], objects: ObjectSet
) -> list[KubernetesObject]:
    """Return, by name, the Services or budgets whose selector may match these labels."""
    terms = (selector_term(namespace, label) for label in labels_with_wildcard(labels))
    rows = (row for term in terms for row in objects.find(term) if row.kind == kind)
    return sorted(rows, key=lambda row: row.name)


def add_policies(row: KubernetesObject, spec: ServiceSpec, objects: ObjectSet) -> None:
    """Set a workload's autoscaler and budget. If several apply, the first by name is used."""
    autoscaler = next(_autoscalers_of(row.namespace, row.kind, row.name, objects), None)
    if autoscaler is not None and row.kind in SCALE_TARGETS:
        config, problem = _autoscale_config(autoscaler, spec)
        if not problem:
            spec.autoscale.CopyFrom(config)
    if (budget := _budget_for(row.namespace, spec, objects)) is not None:
        spec.disruption.CopyFrom(decoded(budget).builder.service_policies[0].disruption)


def scale_target(autoscaler: KubernetesObject) -> tuple[str, str]:
    """Return the kind and name of an autoscaler's target."""
    target = section_at(content(autoscaler), ("spec", "scaleTargetRef"))
    return target.get("kind", ""), target.get("name", "")


def derive_autoscaler(row: KubernetesObject, objects: ObjectSet) -> Derivation:
    kind, name = scale_target(row)
    nothing = ApplyObjectsRequest()
    if kind not in SCALE_TARGETS:
        return Derivation(nothing, f'kind "{kind}" cannot be scaled', "FailedGetScale")
    first = next(_autoscalers_of(row.namespace, kind, name, objects), row)
    if first.name != row.name:
        waiting = f'autoscaler "{first.name}" already scales {kind.lower()} "{name}"'
        return Derivation(nothing, waiting, "AmbiguousSelector")
    target = objects.get(SCALE_TARGETS[kind], kind, row.namespace, name)
    spec = _native_target(row, objects) if target is None else _workload_spec(target, objects)
    if spec is None:
        return Derivation(nothing, f'{kind.lower()} "{name}" not found', "FailedGetScale")
    config, problem = _autoscale_config(row, spec)
    if problem or target is not None:
        return Derivation(nothing, problem, "FailedGetResourceMetric")
    return _care(row, [ServiceCare(stack=row.namespace, service=spec.name, autoscale=config)])


def derive_budget(row: KubernetesObject, objects: ObjectSet) -> Derivation:
    care = [
        ServiceCare(stack=row.namespace, service=service.spec.name, disruption=policy.disruption)
        for policy in decoded(row).builder.service_policies
        for service in _native_services(row.namespace, objects)
        if selects(policy.tasks, labels_of(service.spec.task))
        and (_budget_for(row.namespace, service.spec, objects) or row).name == row.name
    ]
    return _care(row, care)


def _care(row: KubernetesObject, care: list[ServiceCare]) -> Derivation:
    stacks = [StackSpec(name=row.namespace)] if care else []
    return Derivation(ApplyObjectsRequest(stacks=stacks, care=care))


def _autoscalers_of(
    namespace: str, kind: str, name: str, objects: ObjectSet
) -> Iterator[KubernetesObject]:
    rows = objects.find(target_term(namespace, name))
    return (row for row in rows if scale_target(row)[0] == kind)


def _budget_for(namespace: str, spec: ServiceSpec, objects: ObjectSet) -> KubernetesObject | None:
    labels = labels_of(spec.task)
    for row in selecting("PodDisruptionBudget", namespace, labels, objects):
        if any(selects(policy.tasks, labels) for policy in decoded(row).builder.service_policies):
            return row
    return None


def _autoscale_config(row: KubernetesObject, spec: ServiceSpec) -> tuple[AutoscaleConfig, str]:
    """Return an autoscaler's settings for a service, and why they cannot be used, or ""."""
    builder, config = decoded(row).builder, AutoscaleConfig()
    if not builder.service_policies:
        return config, "it has no cpu or memory metric, and no other metrics are measured"
    config.CopyFrom(builder.service_policies[0].autoscale)
    amounts = {average.resource: average.amount for _, average in builder.averages}
    requested = reservations_of(spec.task)
    for resource, (_, field) in RESOURCES.items():
        request = getattr(requested, field) or getattr(spec.task.limits, field)
        if not request and (resource in amounts or getattr(config, f"{resource}_ratio")):
            return config, f'missing request for {resource} in the pods of "{scale_target(row)[1]}"'
        if resource in amounts:
            setattr(config, f"{resource}_ratio", amounts[resource] / request)
    return config, ""


def _workload_spec(row: KubernetesObject, objects: ObjectSet) -> ServiceSpec:
    """Prefer the applied spec, which includes the default requests of LimitRanges."""
    return applied_spec(row, objects) or decoded(row).builder.stacks[row.namespace].services[0]


def _native_target(autoscaler: KubernetesObject, objects: ObjectSet) -> ServiceSpec | None:
    kind, name = scale_target(autoscaler)
    view = objects.view
    stack_ids = {stack.id for stack in view.stacks.by("name", autoscaler.namespace)}
    for service in view.services.by("name", to_stored_name(autoscaler.namespace, name)):
        is_scalable = service.spec.WhichOneof("mode") in AUTOSCALABLE_MODES
        is_target = service.stack_id in stack_ids and kind_of(service) == kind
        if is_scalable and is_target and _is_native(service, objects):
            return service.spec
    return None


def _native_services(namespace: str, objects: ObjectSet) -> Iterator[Service]:
    for stack in objects.view.stacks.by("name", namespace):
        services = objects.view.services.by("stack_id", stack.id)
        yield from (service for service in services if _is_native(service, objects))


def _is_native(service: Service, objects: ObjectSet) -> bool:
    """Return whether a service was created by Compose or the SDK."""
    owners = objects.view.kubernetes_objects.by("derived", f"service/{service.spec.name}")
    return not (owners or service.removing or service.cron_job_id)
