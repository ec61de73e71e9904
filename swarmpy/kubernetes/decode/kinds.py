"""The supported Kubernetes kinds with their decoders, and the kinds that are skipped."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from swarmpy.kubernetes.decode.autoscaling import read_autoscaler, read_disruption_budget
from swarmpy.kubernetes.decode.classes import read_ingress_class, read_policy, read_storage_class
from swarmpy.kubernetes.decode.config import read_config_map, read_secret
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.ingress import read_ingress
from swarmpy.kubernetes.decode.jobs import read_bare_pod, read_cron_job, read_job
from swarmpy.kubernetes.decode.metadata import Metadata
from swarmpy.kubernetes.decode.network_policy import read_network_policy
from swarmpy.kubernetes.decode.pod.placement import read_priority_class
from swarmpy.kubernetes.decode.rbac import (
    read_cluster_role,
    read_cluster_role_binding,
    read_role,
    read_role_binding,
    read_service_account,
)
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder, read_namespace
from swarmpy.kubernetes.decode.services import read_service
from swarmpy.kubernetes.decode.stateful_set import read_stateful_set
from swarmpy.kubernetes.decode.volume_claims import read_claim, read_volume
from swarmpy.kubernetes.decode.workloads import (
    read_daemon_set,
    read_deployment,
    read_replica_set,
    read_replication_controller,
)
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName

type DecodeFunction = Callable[
    [Reader, Metadata, DecodeContext, ApplyRequestBuilder], list[ObjectName]
]


@dataclass(frozen=True, slots=True)
class KindDecoder:
    read: DecodeFunction
    versions: tuple[str, ...]
    """The accepted `apiVersion` values, the current one first."""
    allows_colons: bool = False
    """Whether names may contain colons, because they are not used as host names."""


APPS_VERSIONS = ("apps/v1", "apps/v1beta2", "apps/v1beta1")
EXTENSIONS_V1BETA1 = "extensions/v1beta1"
RBAC_VERSIONS = ("rbac.authorization.k8s.io/v1", "rbac.authorization.k8s.io/v1beta1")
KINDS: Mapping[str, KindDecoder] = {
    "Pod": KindDecoder(read_bare_pod, ("v1",)),
    "ReplicationController": KindDecoder(read_replication_controller, ("v1",)),
    "ReplicaSet": KindDecoder(read_replica_set, (*APPS_VERSIONS, EXTENSIONS_V1BETA1)),
    "Deployment": KindDecoder(read_deployment, (*APPS_VERSIONS, EXTENSIONS_V1BETA1)),
    "DaemonSet": KindDecoder(read_daemon_set, (*APPS_VERSIONS, EXTENSIONS_V1BETA1)),
    "StatefulSet": KindDecoder(read_stateful_set, APPS_VERSIONS),
    "Job": KindDecoder(read_job, ("batch/v1",)),
    "CronJob": KindDecoder(read_cron_job, ("batch/v1", "batch/v1beta1", "batch/v2alpha1")),
    "ConfigMap": KindDecoder(read_config_map, ("v1",)),
    "Secret": KindDecoder(read_secret, ("v1",)),
    "Service": KindDecoder(read_service, ("v1",)),
    "Ingress": KindDecoder(
        read_ingress, ("networking.k8s.io/v1", "networking.k8s.io/v1beta1", EXTENSIONS_V1BETA1)
    ),
    "NetworkPolicy": KindDecoder(read_network_policy, ("networking.k8s.io/v1", EXTENSIONS_V1BETA1)),
    "HorizontalPodAutoscaler": KindDecoder(
        read_autoscaler,
        ("autoscaling/v2", "autoscaling/v1", "autoscaling/v2beta2", "autoscaling/v2beta1"),
    ),
    "PodDisruptionBudget": KindDecoder(read_disruption_budget, ("policy/v1", "policy/v1beta1")),
    "PersistentVolumeClaim": KindDecoder(read_claim, ("v1",)),
    "PersistentVolume": KindDecoder(read_volume, ("v1",)),
    "PriorityClass": KindDecoder(
        read_priority_class,
        ("scheduling.k8s.io/v1", "scheduling.k8s.io/v1beta1", "scheduling.k8s.io/v1alpha1"),
    ),
    "StorageClass": KindDecoder(
        read_storage_class, ("storage.k8s.io/v1", "storage.k8s.io/v1beta1")
    ),
    "IngressClass": KindDecoder(
        read_ingress_class, ("networking.k8s.io/v1", "networking.k8s.io/v1beta1")
    ),
    "LimitRange": KindDecoder(read_policy, ("v1",)),
    "ResourceQuota": KindDecoder(read_policy, ("v1",)),
    "ServiceAccount": KindDecoder(read_service_account, ("v1",)),
    "Role": KindDecoder(read_role, RBAC_VERSIONS, allows_colons=True),
    "ClusterRole": KindDecoder(read_cluster_role, RBAC_VERSIONS, allows_colons=True),
    "RoleBinding": KindDecoder(read_role_binding, RBAC_VERSIONS, allows_colons=True),
    "ClusterRoleBinding": KindDecoder(read_cluster_role_binding, RBAC_VERSIONS, allows_colons=True),
    "Namespace": KindDecoder(read_namespace, ("v1",)),
}
NAME_LENGTHS = {
    **dict.fromkeys(("ConfigMap", "Secret", "ServiceAccount"), 253),
    **dict.fromkeys(("DaemonSet", "Deployment", "Job", "Pod", "ReplicaSet", "Service"), 63),
}
"""The longest name of the kinds whose limit does not include the namespace."""
UNPREFIXED_KINDS = frozenset({
    "IngressClass", "LimitRange", "Namespace", "PersistentVolume", "PriorityClass", "ResourceQuota",
    "StorageClass",
})  # fmt: skip
"""Kinds that do not become a native object called NAMESPACE_NAME, whose length is limited."""
SKIPPED_KINDS: Mapping[str, str] = {
    "RuntimeClass": "all pods use the container engine's default runtime",
    "PodSecurityPolicy": "its restrictions are not enforced",
    "CustomResourceDefinition": "only built-in kinds are supported",
    "APIService": "only built-in kinds are supported",
    **dict.fromkeys(
        ("MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"),
        "only swarmpy apply and the Kubernetes API store it",
    ),
    **dict.fromkeys(
        ("ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"),
        "CEL is not supported, so the policy is not enforced",
    ),
    **dict.fromkeys(
        ("Endpoints", "EndpointSlice"),
        "a Service routes to the pods that it selects; use ExternalName for external backends",
    ),
    **dict.fromkeys(
        ("CSIDriver", "CSINode", "VolumeAttachment"), "the container engine manages volumes"
    ),
    **dict.fromkeys(("ControllerRevision", "Event", "Lease", "Node"), "the swarm creates its own"),
    "PodTemplate": "put the template in a workload",
    "Kustomization": "apply the output of `kubectl kustomize DIRECTORY`",
}
"""Kind -> the reason why it is skipped with a warning."""
