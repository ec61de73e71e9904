"""Encodes the autoscale and disruption settings of services as separate Kubernetes objects."""

from collections.abc import Iterator

from swarmpy.core.model.service import API_VERSION, desired_replicas, kind_of, resolve_budget
from swarmpy.core.model.slots import occupied_slots
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.columns import AGE, NAME, field_text, spec_column, status_column
from swarmpy.kubernetes.encode.counts import ReplicaCounts
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import metadata, omit_empty
from swarmpy.kubernetes.encode.workload import budget
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.types_pb2 import AutoscaleConfig


def _metadata(swarm: ClusterView, service: Service, stored_name: str) -> Object:
    """Return the metadata, using the service's name if `stored_name` is empty."""
    name = swarm.name(stored_name or service.spec.name, service.stack_id)
    return metadata(service, name, namespace=swarm.namespace(service.stack_id))


def autoscalers(swarm: ClusterView) -> Iterator[Object]:
    for service in swarm.sources("services"):
        if service.spec.HasField("autoscale"):
            yield _autoscaler(swarm, service, service.spec.autoscale)


def _autoscaler(swarm: ClusterView, service: Service, config: AutoscaleConfig) -> Object:
    targets = (("cpu", config.cpu_ratio), ("memory", config.memory_ratio))
    kind = kind_of(service)
    return {
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": _metadata(swarm, service, config.name),
        "spec": {
            "scaleTargetRef": {
                "apiVersion": API_VERSION[kind],
                "kind": kind,
                "name": swarm.name(service.spec.name, service.stack_id),
            },
            "minReplicas": config.min_replicas,
            "maxReplicas": config.max_replicas,
            "metrics": [
                {
                    "type": "Resource",
                    "resource": {
                        "name": name,
                        "target": {"type": "Utilization", "averageUtilization": round(ratio * 100)},
                    },
                }
                for name, ratio in targets
                if ratio
            ],
        },
        "status": {
            "currentReplicas": desired_replicas(service),
            "desiredReplicas": desired_replicas(service),
        },
    }


def disruption_budgets(swarm: ClusterView) -> Iterator[Object]:
    for service in swarm.sources("services"):
        if service.spec.HasField("disruption"):
            yield _disruption_budget(swarm, service)


def _disruption_budget(swarm: ClusterView, service: Service) -> Object:
    from swarmpy.core.orchestrator.disruption import disruptions_allowed  # noqa: PLC0415

    disruption = service.spec.disruption
    count = ReplicaCounts.of(swarm, service)
    slots = occupied_slots(swarm.tasks_of(service.id)).values()
    allowed = max(0, disruptions_allowed(service, slots))
    if disruption.HasField("min_available"):
        desired = resolve_budget(disruption.min_available, count.total, rounds_up=True)
    else:
        unavailable = resolve_budget(disruption.max_unavailable, count.total, rounds_up=False)
        desired = max(0, count.total - unavailable)
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": _metadata(swarm, service, disruption.name),
        "spec": omit_empty(
            minAvailable=budget(disruption.min_available),
            maxUnavailable=budget(disruption.max_unavailable),
            selector={"matchLabels": swarm.template(service).labels},
        ),
        "status": {
            "currentHealthy": count.ready,
            "desiredHealthy": desired,
            "disruptionsAllowed": allowed,
            "expectedPods": count.total,
        },
    }


def _reference(obj: Object, _now_s: float) -> str:
    target = obj["spec"]["scaleTargetRef"]
    return f"{target['kind']}/{target['name']}"


def _targets(obj: Object, _now_s: float) -> str:
    resources = [one["resource"] for one in obj["spec"].get("metrics", ()) if "resource" in one]
    return ", ".join(f"{one['name']}: {_target(one['target'])}" for one in resources)


def _target(target: Object) -> str:
    percent = target.get("averageUtilization")
    return str(target.get("averageValue", "")) if percent is None else f"{percent}%"


AUTOSCALER_COLUMNS = (
    NAME,
    Column("REFERENCE", _reference),
    Column("TARGETS", _targets),
    spec_column("MINPODS", "minReplicas"),
    spec_column("MAXPODS", "maxReplicas"),
    status_column("REPLICAS", "currentReplicas"),
    AGE,
)
DISRUPTION_BUDGET_COLUMNS = (
    NAME,
    Column("MIN AVAILABLE", lambda obj, _: field_text(obj, "spec", "minAvailable", default="N/A")),
    Column(
        "MAX UNAVAILABLE", lambda obj, _: field_text(obj, "spec", "maxUnavailable", default="N/A")
    ),
    status_column("HEALTHY", "currentHealthy"),
    AGE,
)
