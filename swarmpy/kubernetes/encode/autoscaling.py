"""Encodes the autoscale and disruption settings of services as separate Kubernetes objects."""

from __future__ import annotations

from collections.abc import Iterator

from swarmpy.core.model.service import API_VERSION, kind_of, size_of
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.columns import AGE, NAME, spec, status, text
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import given, metadata
from swarmpy.kubernetes.encode.workload import Count, budget
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.types_pb2 import AutoscaleConfig


def _about(swarm: Swarm, row: Service, stored_name: str) -> Object:
    """Return the metadata, using the service's name if `stored_name` is empty."""
    name = swarm.name(stored_name or row.spec.name, row.stack_id)
    return metadata(row, name, namespace=swarm.namespace(row.stack_id))


def autoscalers(swarm: Swarm) -> Iterator[Object]:
    for row in swarm.rows("services"):
        if row.spec.HasField("autoscale"):
            yield _autoscaler(swarm, row, row.spec.autoscale)


def _autoscaler(swarm: Swarm, row: Service, config: AutoscaleConfig) -> Object:
    aims = (("cpu", config.cpu_ratio), ("memory", config.memory_ratio))
    kind = kind_of(row)
    return {
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": _about(swarm, row, config.name),
        "spec": {
            "scaleTargetRef": {
                "apiVersion": API_VERSION[kind],
                "kind": kind,
                "name": swarm.name(row.spec.name, row.stack_id),
            },
            "minReplicas": config.min_replicas,
            "maxReplicas": config.max_replicas,
            "metrics": [
                {
                    "type": "Resource",
                    "resource": {
                        "name": name,
                        "target": {"type": "Utilization", "averageUtilization": round(aim * 100)},
                    },
                }
                for name, aim in aims
                if aim
            ],
        },
        "status": {"currentReplicas": size_of(row), "desiredReplicas": size_of(row)},
    }


def disruption_budgets(swarm: Swarm) -> Iterator[Object]:
    for row in swarm.rows("services"):
        if row.spec.HasField("disruption"):
            yield _disruption_budget(swarm, row)


def _disruption_budget(swarm: Swarm, row: Service) -> Object:
    said = row.spec.disruption
    count = Count.of(swarm, row)
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": _about(swarm, row, said.name),
        "spec": given(
            minAvailable=budget(said.min_available),
            maxUnavailable=budget(said.max_unavailable),
            selector={"matchLabels": swarm.template(row).labels},
        ),
        "status": {"currentHealthy": count.ready, "expectedPods": count.there},
    }


def _reference(one: Object, _now_s: float) -> str:
    target = one["spec"]["scaleTargetRef"]
    return f"{target['kind']}/{target['name']}"


def _targets(one: Object, _now_s: float) -> str:
    resources = [metric["resource"] for metric in one["spec"]["metrics"]]
    return ", ".join(f"{one['name']}: {one['target']['averageUtilization']}%" for one in resources)


AUTOSCALER_COLUMNS = (
    NAME,
    Column("REFERENCE", _reference),
    Column("TARGETS", _targets),
    spec("MINPODS", "minReplicas"),
    spec("MAXPODS", "maxReplicas"),
    status("REPLICAS", "currentReplicas"),
    AGE,
)
DISRUPTION_BUDGET_COLUMNS = (
    NAME,
    Column("MIN AVAILABLE", lambda one, _: text(one, "spec", "minAvailable", default="N/A")),
    Column("MAX UNAVAILABLE", lambda one, _: text(one, "spec", "maxUnavailable", default="N/A")),
    status("HEALTHY", "currentHealthy"),
    AGE,
)
