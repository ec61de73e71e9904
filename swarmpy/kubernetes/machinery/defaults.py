"""The API server's defaulting. Values that it allocates, such as uid and clusterIP, are not set."""

import base64
import copy
import math
from collections.abc import Callable, Mapping
from fractions import Fraction
from typing import Any

from swarmpy.kubernetes.machinery.normalize import normalize
from swarmpy.kubernetes.machinery.quantity import format_quantity, parse_quantity
from swarmpy.kubernetes.machinery.schema import Object, Schema, get_path, schema_of
from swarmpy.kubernetes.machinery.validation import require_types

_RBAC = "rbac.authorization.k8s.io"
_CONTAINER = {"terminationMessagePath": "/dev/termination-log", "terminationMessagePolicy": "File"}
_WEBHOOK = {
    "failurePolicy": "Fail",
    "matchPolicy": "Equivalent",
    "namespaceSelector": {},
    "objectSelector": {},
    "reinvocationPolicy": "Never",
    "timeoutSeconds": 10,
}
_CONSTANTS: Mapping[str, Object] = {
    "PodSpec": {
        "dnsPolicy": "ClusterFirst",
        "restartPolicy": "Always",
        "schedulerName": "default-scheduler",
        "securityContext": {},
        "terminationGracePeriodSeconds": 30,
    },
    "Container": _CONTAINER,
    "EphemeralContainer": _CONTAINER,
    "Probe": {
        "timeoutSeconds": 1,
        "periodSeconds": 10,
        "successThreshold": 1,
        "failureThreshold": 3,
    },
    "HTTPGetAction": {"path": "/", "scheme": "HTTP"},
    "GRPCAction": {"service": ""},
    "ObjectFieldSelector": {"apiVersion": "v1"},
    "FileKeySelector": {"optional": False},
    "SecretVolumeSource": {"defaultMode": 0o644},
    "ConfigMapVolumeSource": {"defaultMode": 0o644},
    "DownwardAPIVolumeSource": {"defaultMode": 0o644},
    "ProjectedVolumeSource": {"defaultMode": 0o644},
    "ServiceAccountTokenProjection": {"expirationSeconds": 3600},
    "HostPathVolumeSource": {"type": ""},
    "AzureDiskVolumeSource": {"readOnly": False},
    "PersistentVolumeSpec": {"persistentVolumeReclaimPolicy": "Retain", "volumeMode": "Filesystem"},
    "PersistentVolumeClaimSpec": {"volumeMode": "Filesystem"},
    "PersistentVolumeClaimStatus": {"phase": "Pending"},
    "Secret": {"type": "Opaque"},
    "ServiceSpec": {"type": "ClusterIP", "sessionAffinity": "None"},
    "EndpointPort": {"protocol": "TCP"},
    "ReplicationControllerSpec": {"replicas": 1},
    "ReplicaSetSpec": {"replicas": 1},
    "DeploymentSpec": {"replicas": 1, "revisionHistoryLimit": 10, "progressDeadlineSeconds": 600},
    "extensions.v1beta1.DeploymentSpec": {
        "replicas": 1,
        "revisionHistoryLimit": 2**31 - 1,
        "progressDeadlineSeconds": 2**31 - 1,
    },
    "DeploymentStrategy": {"type": "RollingUpdate"},
    "DaemonSetSpec": {"revisionHistoryLimit": 10},
    "DaemonSetUpdateStrategy": {"type": "RollingUpdate"},
    "StatefulSetSpec": {
        "replicas": 1,
        "revisionHistoryLimit": 10,
        "podManagementPolicy": "OrderedReady",
        "persistentVolumeClaimRetentionPolicy": {},
    },
    "StatefulSetPersistentVolumeClaimRetentionPolicy": {
        "whenDeleted": "Retain",
        "whenScaled": "Retain",
    },
    "CronJobSpec": {
        "concurrencyPolicy": "Allow",
        "suspend": False,
        "successfulJobsHistoryLimit": 3,
        "failedJobsHistoryLimit": 1,
    },
    "PodFailurePolicyOnPodConditionsPattern": {"status": "True"},
    "HorizontalPodAutoscalerSpec": {"minReplicas": 1},
    "NetworkPolicyPort": {"protocol": "TCP"},
    "IngressClassParametersReference": {"scope": "Cluster"},
    "StorageClass": {"reclaimPolicy": "Delete", "volumeBindingMode": "Immediate"},
    "CSIDriverSpec": {
        "attachRequired": True,
        "fsGroupPolicy": "ReadWriteOnceWithFSType",
        "podInfoOnMount": False,
        "requiresRepublish": False,
        "seLinuxMount": False,
        "storageCapacity": False,
        "volumeLifecycleModes": ["Persistent"],
    },
    "PriorityClass": {"preemptionPolicy": "PreemptLowerPriority"},
    "RoleRef": {"apiGroup": _RBAC},
    "TokenRequestSpec": {"expirationSeconds": 3600},
    "CustomResourceDefinitionSpec": {"conversion": {"strategy": "None"}},
    "ServiceReference": {"port": 443},
    "MutatingWebhook": _WEBHOOK,
    "ValidatingWebhook": _WEBHOOK,
    "RuleWithOperations": {"scope": "*"},
}
"""Struct name, short or full -> the defaults that do not depend on other fields."""
_RESOURCE_LISTS = frozenset(
    [
        "limits",
        "requests",
        "overhead",
        "hard",
        "used",
        "capacity",
        "allocatable",
        "max",
        "min",
        "default",
        "defaultRequest",
        "maxLimitRequestRatio",
    ]
)


def apply_defaults(obj: Object, schema: Schema | None = None) -> Object:
    """Return the object as the API server would store it. Idempotent; drops unknown fields.

    Raises:
        InvalidObject: a value has the wrong type.
    """
    schema = schema_of(obj, schema)
    require_types(obj, schema)
    result: Object = normalize(obj, schema)
    if schema.ref:
        _visit(result, schema)
    return result


def _visit(value: Any, schema: Schema) -> None:
    """Set defaults in place, parents before their children."""
    if schema.items is not None:
        for item in value.values() if isinstance(value, dict) else value:
            _visit(item, schema.items)
    elif schema.ref:
        name, fields = schema.ref.rpartition(".")[2], schema.properties
        constants = {key: one.default for key, one in fields.items() if one.default is not None}
        constants |= _CONSTANTS.get(schema.ref) or _CONSTANTS.get(name, {})
        for key, default in constants.items():
            if key in fields and (key not in value or not (fields[key].pointer or value[key])):
                value[key] = copy.deepcopy(default)
        if rule := _RULES.get(name):
            rule(value, schema.ref)
        for key, child in value.items():
            if key in _RESOURCE_LISTS and (fields[key].items or fields[key]).type == "quantity":
                child.update({resource: _round_up(one) for resource, one in child.items()})
            else:
                _visit(child, fields[key])


def _round_up(quantity: str) -> str:
    return format_quantity(Fraction(math.ceil(parse_quantity(quantity) * 1000), 1000), quantity)


def _fill(target: Object, key: str, defaults: Object) -> None:
    """Add the entries that `target[key]` lacks, without creating an empty map."""
    if defaults:
        target[key] = copy.deepcopy(defaults) | target.get(key, {})


def default_pull_policy(image: str) -> str:
    name, _, digest = image.partition("@")
    tag = name.rpartition("/")[2].partition(":")[2]
    is_valid = name and not any(
        c.isupper() or c in " <>$" for c in name.split("/")[-1].split(":")[0]
    )
    return "Always" if is_valid and (tag == "latest" or not (tag or digest)) else "IfNotPresent"


def _container(container: Object, _: str) -> None:
    container.setdefault("imagePullPolicy", default_pull_policy(container.get("image", "")))


def _pod_spec(spec: Object, _: str) -> None:
    if account := spec.get("serviceAccountName") or spec.get("serviceAccount"):
        spec["serviceAccountName"] = spec["serviceAccount"] = account


def _pod(pod: Object, _: str) -> None:
    """Set the defaults that pods get and pod templates do not."""
    spec = pod["spec"]
    spec.setdefault("enableServiceLinks", True)
    for container in (*spec.get("containers", ()), *spec.get("initContainers", ())):
        _fill(container["resources"], "requests", container["resources"].get("limits", {}))
        for port in container.get("ports", ()) if spec.get("hostNetwork") else ():
            if port["containerPort"]:
                port.setdefault("hostPort", port["containerPort"])


def _volume(volume: Object, _: str) -> None:
    if volume.keys() == {"name"}:
        volume["emptyDir"] = {}


def _secret(secret: Object, _: str) -> None:
    for key, text in secret.pop("stringData", {}).items():
        secret.setdefault("data", {})[key] = base64.b64encode(
            text.encode(errors="replace")
        ).decode()


def _service_spec(spec: Object, _: str) -> None:
    for port in spec.get("ports", ()):
        port["targetPort"] = port["targetPort"] or port["port"]
    if spec["sessionAffinity"] == "ClientIP":
        _fill(spec.setdefault("sessionAffinityConfig", {}), "clientIP", {"timeoutSeconds": 10800})
    else:
        spec.pop("sessionAffinityConfig", None)
    if spec["type"] != "ExternalName":
        spec.setdefault("internalTrafficPolicy", "Cluster")
    has_external_ips = spec["type"] == "ClusterIP" and spec.get("externalIPs")
    if spec["type"] in {"NodePort", "LoadBalancer"} or has_external_ips:
        spec.setdefault("externalTrafficPolicy", "Cluster")
    if spec["type"] == "LoadBalancer":
        spec.setdefault("allocateLoadBalancerNodePorts", True)


def _namespace(namespace: Object, _: str) -> None:
    if name := namespace["metadata"].get("name"):
        namespace["metadata"].setdefault("labels", {})["kubernetes.io/metadata.name"] = name


def _inherit_labels(obj: Object) -> Object:
    """Give an unlabelled workload the labels of its pod template, and return those."""
    labels: Object = get_path(obj, "spec.template.metadata.labels") or {}
    if labels:
        obj["metadata"].setdefault("labels", dict(labels))
    return labels


def _replication_controller(obj: Object, _: str) -> None:
    if labels := _inherit_labels(obj):
        obj["spec"].setdefault("selector", dict(labels))


def _workload(obj: Object, ref: str) -> None:
    """The first beta versions derive the selector from the pod template."""
    if ".v1beta1." in ref and (labels := _inherit_labels(obj)):
        obj["spec"].setdefault("selector", {"matchLabels": dict(labels)})


def _rolling_update(strategy: Object, ref: str) -> None:
    if strategy["type"] == "RollingUpdate":
        is_daemon_set = "DaemonSet" in ref
        unavailable, surge = (1, 0) if is_daemon_set else ("25%", "25%")
        if ref.startswith("extensions.") and not is_daemon_set:
            unavailable, surge = 1, 1
        _fill(strategy, "rollingUpdate", {"maxUnavailable": unavailable, "maxSurge": surge})


def _stateful_set_spec(spec: Object, _: str) -> None:
    strategy = spec["updateStrategy"]
    if "type" not in strategy:
        strategy["type"] = "RollingUpdate"
        strategy.setdefault("rollingUpdate", {})
    if strategy["type"] == "RollingUpdate" and "rollingUpdate" in strategy:
        strategy["rollingUpdate"].setdefault("partition", 0)
    for claim in spec.get("volumeClaimTemplates", ()):
        claim.update(apiVersion="v1", kind="PersistentVolumeClaim")
        claim.setdefault("status", {})


def _job(job: Object, _: str) -> None:
    spec = job["spec"]
    _inherit_labels(job)
    if "parallelism" not in spec:
        spec.setdefault("completions", 1)
    defaults = {
        "parallelism": 1,
        "backoffLimit": 2**31 - 1 if "backoffLimitPerIndex" in spec else 6,
        "completionMode": "NonIndexed",
        "suspend": False,
        "manualSelector": False,
        "podReplacementPolicy": "Failed" if "podFailurePolicy" in spec else "TerminatingOrFailed",
    }
    _fill(job, "spec", defaults)


def _autoscaler_spec(spec: Object, ref: str) -> None:
    if ref.startswith(("autoscaling.v2.", "autoscaling.v2beta2.")):
        target = {"type": "Utilization", "averageUtilization": 80}
        metric = {"type": "Resource", "resource": {"name": "cpu", "target": target}}
        spec.setdefault("metrics", [metric])


def _autoscaler_behavior(behavior: Object, _: str) -> None:
    percent = {"type": "Percent", "value": 100, "periodSeconds": 15}
    pods = {"type": "Pods", "value": 4, "periodSeconds": 15}
    up = {"stabilizationWindowSeconds": 0, "selectPolicy": "Max", "policies": [pods, percent]}
    _fill(behavior, "scaleUp", up)
    _fill(behavior, "scaleDown", {"selectPolicy": "Max", "policies": [percent]})


def _network_policy_spec(spec: Object, _: str) -> None:
    spec.setdefault("policyTypes", ["Ingress", "Egress"] if "egress" in spec else ["Ingress"])


def _subject(subject: Object, _: str) -> None:
    if subject["kind"] in {"User", "Group"}:
        subject.setdefault("apiGroup", _RBAC)


def _limit_range_item(item: Object, _: str) -> None:
    if item["type"] == "Container":
        _fill(item, "default", item.get("max", {}))
        _fill(item, "defaultRequest", item.get("min", {}) | item.get("default", {}))


def _endpoint_port(port: Object, ref: str) -> None:
    if ref.startswith("discovery."):
        port.setdefault("name", "")


def _ingress_path(path: Object, ref: str) -> None:
    if ".v1beta1." in ref:
        path.setdefault("pathType", "ImplementationSpecific")


def _definition_spec(spec: Object, _: str) -> None:
    names = spec["names"]
    if names["kind"]:
        names.setdefault("singular", names["kind"].lower())
        names.setdefault("listKind", names["kind"] + "List")


_RULES: Mapping[str, Callable[[Object, str], None]] = {
    "Pod": _pod,
    "PodSpec": _pod_spec,
    "Container": _container,
    "EphemeralContainer": _container,
    "Volume": _volume,
    "Secret": _secret,
    "ServiceSpec": _service_spec,
    "Namespace": _namespace,
    "ReplicationController": _replication_controller,
    **dict.fromkeys(("Deployment", "DaemonSet", "ReplicaSet", "StatefulSet"), _workload),
    "DeploymentStrategy": _rolling_update,
    "DaemonSetUpdateStrategy": _rolling_update,
    "StatefulSetSpec": _stateful_set_spec,
    "Job": _job,
    "HorizontalPodAutoscalerSpec": _autoscaler_spec,
    "HorizontalPodAutoscalerBehavior": _autoscaler_behavior,
    "NetworkPolicySpec": _network_policy_spec,
    "Subject": _subject,
    "LimitRangeItem": _limit_range_item,
    "EndpointPort": _endpoint_port,
    "HTTPIngressPath": _ingress_path,
    "CustomResourceDefinitionSpec": _definition_spec,
}
"""Struct name -> the function that sets its other defaults, given the value and the full name."""
