"""Combines a stored object with what the swarm computes for it: its status and assigned fields.

The computed part comes from the view of the derived native object, which has the same name.
"""

import copy
from collections.abc import Callable, Mapping, Sequence

from swarmpy.core.model.kubernetes.kubernetes_object import object_of, resource_version, with_field
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.metadata import omit_empty
from swarmpy.kubernetes.machinery.schema import get_path
from swarmpy.pb.objects_pb2 import KubernetesObject

REVISION = "deployment.kubernetes.io/revision"
JOB_NAME_LABEL = "job-name"
WRITE_ONLY = "swarmpy.io/write-only"
"""The annotation that explains why a Secret has no `data`."""

ASSIGNED: Mapping[str, Sequence[tuple[str, ...]]] = {
    "Deployment": [("metadata", "annotations", REVISION)],
    "Job": [("spec", "selector")],
    "PersistentVolume": [("spec", "claimRef"), ("spec", "nodeNames")],
    "PersistentVolumeClaim": [("spec", "volumeName")],
    "Pod": [("spec", "nodeName")],
    "Service": [
        ("spec", name) for name in ("clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy")
    ],
}
"""Kind -> the fields that are served from the swarm's state unless the client has set them."""


def serve(swarm: ClusterView, row: KubernetesObject, view: Object | None) -> Object:
    """Return a stored built-in object as clients read it."""
    obj = object_of(row)
    if row.kind in _STATUS:
        obj["status"] = _STATUS[row.kind](obj, row, (view or {}).get("status"))
    if row.kind == "Job":
        obj["spec"].setdefault("selector", job_selector(row.name))
    if row.kind == "Service" and obj["spec"].get("type") != "ExternalName":
        obj["spec"] = {"ipFamilies": ["IPv4"], "ipFamilyPolicy": "SingleStack", **obj["spec"]}
    if view is None:
        return obj
    for *parents, name in ASSIGNED.get(row.kind, ()):
        if value := _parent(view, parents).get(name):
            _parent(obj, parents, create=True).setdefault(name, value)
    if row.kind == "Service":
        _add_service_addresses(obj, view)
    if row.kind == "Endpoints":  # Its Service has a selector, which decides the addresses.
        obj.pop("subsets", None)
        obj |= omit_empty(subsets=view.get("subsets"))
        versions = (one["metadata"]["resourceVersion"] for one in (obj, view))
        obj["metadata"]["resourceVersion"] = max(versions, key=int)
    if row.kind in _STATUS:
        version = max(row.version, swarm.latest_version(view["metadata"]["uid"]))
        obj["metadata"]["resourceVersion"] = resource_version(version)
    return obj


def without_assigned(obj: Object, served: Object, stored: Object) -> Object:
    """Return a copy of a submitted object without the assigned values that it only repeats."""
    result = copy.deepcopy(obj)
    for *parents, name in ASSIGNED.get(served["kind"], ()):
        holder = _parent(result, parents)
        is_repeated = holder.get(name) == _parent(served, parents).get(name)
        if name == REVISION or (is_repeated and name not in _parent(stored, parents)):
            holder.pop(name, None)
    if served["kind"] == "Service":
        assigned = _node_ports(served).items() - _node_ports(stored).items()
        for port in filter(None, get_path(result, "spec.ports") or ()):
            if (_port_key(port), port.get("nodePort")) in assigned:
                del port["nodePort"]
    return result


def with_revision_of(before: Object, written: Object) -> Object:
    """Return the reply to an update of a Deployment, with the revision from before the update.

    In Kubernetes a controller increments it later. Terraform fails if the reply has changed it.
    """
    path = ("metadata", "annotations")
    if (number := _parent(before, path).get(REVISION)) is None:
        return written
    return with_field(written, ".".join(path), _parent(written, path) | {REVISION: number})


def has_computed_status(kind: str) -> bool:
    return kind in _STATUS


def job_selector(name: str) -> Object:
    return {"matchLabels": {JOB_NAME_LABEL: name}}


def _parent(obj: Object, path: Sequence[str], *, create: bool = False) -> Object:
    for name in path:
        obj = obj.setdefault(name, {}) if create else obj.get(name) or {}
    return obj


def _port_key(port: Object) -> tuple[int | None, str]:
    return port.get("port"), port.get("protocol") or "TCP"


def _node_ports(service: Object) -> dict[tuple[int | None, str], int]:
    ports = get_path(service, "spec.ports") or ()
    return {_port_key(port): port["nodePort"] for port in ports if "nodePort" in port}


def _add_service_addresses(service: Object, view: Object) -> None:
    spec, node_ports = service["spec"], _node_ports(view)
    if spec.get("clusterIP"):
        spec.setdefault("clusterIPs", [spec["clusterIP"]])
    for port in spec.get("ports", ()) if spec.get("type") in {"NodePort", "LoadBalancer"} else ():
        if _port_key(port) in node_ports:
            port.setdefault("nodePort", node_ports[_port_key(port)])


def _condition(name: str, reason: str, message: str = "", *, holds: bool = True) -> Object:
    return {"type": name, "status": str(holds), "reason": reason, **omit_empty(message=message)}


def _workload_status(obj: Object, row: KubernetesObject, computed: Object | None) -> Object:
    """While a workload waits, any pods that it has are those of an earlier generation."""
    is_daemon_set = row.kind == "DaemonSet"
    counts = _DAEMON_SET_COUNTS if is_daemon_set else ("replicas",)
    status = {**dict.fromkeys(counts, 0), **(computed or {})}
    # A waiting object has been observed too; its conditions and counts say that it is not done.
    status["observedGeneration"] = row.generation if row.waiting else row.observed_generation
    if not row.waiting:
        return status
    is_held_back = row.observed_generation != row.generation
    if is_daemon_set:
        if is_held_back:
            status["updatedNumberScheduled"] = 0
        status["desiredNumberScheduled"] = max(1, status["desiredNumberScheduled"])
    elif is_held_back and row.kind in {"Deployment", "StatefulSet"}:
        status["updatedReplicas"] = 0
    if is_held_back and row.kind == "StatefulSet":
        status["updateRevision"] = f"{row.name}-pending"
    conditions = [entry for entry in status.get("conditions", ()) if entry["type"] != "Progressing"]
    if row.kind == "Deployment":
        if computed is None:
            conditions.append(_condition("Available", "MinimumReplicasUnavailable", holds=False))
            status |= omit_empty(unavailableReplicas=obj["spec"].get("replicas"))
        conditions.append(_condition("Progressing", "ReplicaSetUpdated", row.waiting))
    conditions.append(_condition("ReplicaFailure", "FailedCreate", row.waiting))
    return status | {"conditions": conditions}


_DAEMON_SET_COUNTS = (
    "currentNumberScheduled", "desiredNumberScheduled", "numberMisscheduled", "numberReady",
)  # fmt: skip


def _job_status(_obj: Object, _row: KubernetesObject, computed: Object | None) -> Object:
    return {name: value for name, value in (computed or {}).items() if name != "observedGeneration"}


def _pod_status(_obj: Object, row: KubernetesObject, computed: Object | None) -> Object:
    return computed or {"phase": "Pending", **omit_empty(message=row.waiting)}


def _service_status(obj: Object, _row: KubernetesObject, computed: Object | None) -> Object:
    """Another load balancer or ingress controller may have written the status."""
    is_balanced = obj["kind"] == "Ingress" or obj["spec"].get("type") == "LoadBalancer"
    written: Object = obj.get("status") or {}
    if is_balanced and get_path(written, "loadBalancer.ingress"):
        return written
    return written | (computed if computed and is_balanced else {"loadBalancer": {}})


def _autoscaler_status(_obj: Object, row: KubernetesObject, computed: Object | None) -> Object:
    is_active = computed is not None and not row.waiting
    reason = "ReadyForNewScale" if is_active else "FailedGetScale"
    return {
        "observedGeneration": row.generation,
        **(computed or {"currentReplicas": 0, "desiredReplicas": 0}),
        "conditions": [_condition("AbleToScale", reason, row.waiting, holds=is_active)],
    }


def _budget_status(_obj: Object, row: KubernetesObject, computed: Object | None) -> Object:
    counts = ("currentHealthy", "desiredHealthy", "disruptionsAllowed", "expectedPods")
    status = {**dict.fromkeys(counts, 0), **(computed or {}), "observedGeneration": row.generation}
    is_allowed = bool(status["disruptionsAllowed"])
    reason = "SufficientPods" if is_allowed else "InsufficientPods"
    return status | {"conditions": [_condition("DisruptionAllowed", reason, holds=is_allowed)]}


def _claim_status(obj: Object, _row: KubernetesObject, computed: Object | None) -> Object:
    if computed is None or computed["phase"] != "Bound":
        return {"phase": "Pending"}
    spec = obj["spec"]
    capacity = get_path(spec, "resources.requests")
    return computed | omit_empty(accessModes=spec.get("accessModes"), capacity=capacity)


def _volume_status(obj: Object, _row: KubernetesObject, computed: Object | None) -> Object:
    return computed or {"phase": "Released" if get_path(obj, "spec.claimRef.uid") else "Available"}


def _namespace_status(_obj: Object, row: KubernetesObject, computed: Object | None) -> Object:
    return {"phase": "Terminating"} if row.deleted_at_ms else computed or {"phase": "Active"}


def _definition_status(obj: Object, _row: KubernetesObject, _computed: Object | None) -> Object:
    """A definition is served as soon as it is stored."""
    since = {"lastTransitionTime": obj["metadata"].get("creationTimestamp")}
    storage = [one["name"] for one in obj["spec"]["versions"] if one.get("storage")]
    written = get_path(obj, "status.storedVersions") or ()
    conditions = filter(None, get_path(obj, "status.conditions") or ())
    return {
        "acceptedNames": obj["spec"]["names"],
        "storedVersions": list(dict.fromkeys([*written, *storage])),
        "conditions": [
            _condition("NamesAccepted", "NoConflicts") | since,
            _condition("Established", "InitialNamesAccepted") | since,
            *(one for one in conditions if one.get("type") not in {"NamesAccepted", "Established"}),
        ],
    }


_STATUS: Mapping[str, Callable[[Object, KubernetesObject, Object | None], Object]] = {
    **dict.fromkeys(
        ("DaemonSet", "Deployment", "ReplicaSet", "ReplicationController", "StatefulSet"),
        _workload_status,
    ),
    "CronJob": _job_status,
    "CustomResourceDefinition": _definition_status,
    "HorizontalPodAutoscaler": _autoscaler_status,
    "Ingress": _service_status,
    "Job": _job_status,
    "Namespace": _namespace_status,
    "PersistentVolume": _volume_status,
    "PersistentVolumeClaim": _claim_status,
    "Pod": _pod_status,
    "PodDisruptionBudget": _budget_status,
    "Service": _service_status,
}
