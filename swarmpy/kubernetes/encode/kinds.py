"""Every kind there is, in the order of `get all`."""

from __future__ import annotations

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode import columns, other_columns, rbac
from swarmpy.kubernetes.encode.autoscaling import (
    AUTOSCALER_COLUMNS,
    DISRUPTION_BUDGET_COLUMNS,
    autoscalers,
    disruption_budgets,
)
from swarmpy.kubernetes.encode.config import config_maps, secrets
from swarmpy.kubernetes.encode.event import events
from swarmpy.kubernetes.encode.ingress_ingress import INGRESS_COLUMNS, ingresses
from swarmpy.kubernetes.encode.job import cron_jobs, jobs
from swarmpy.kubernetes.encode.kind import Kind
from swarmpy.kubernetes.encode.namespace import namespaces
from swarmpy.kubernetes.encode.network_policy import NETWORK_POLICY_COLUMNS, network_policies
from swarmpy.kubernetes.encode.node import nodes
from swarmpy.kubernetes.encode.pod_columns import POD_COLUMNS
from swarmpy.kubernetes.encode.pod_pod import pods
from swarmpy.kubernetes.encode.replica_set import replica_sets
from swarmpy.kubernetes.encode.services import services
from swarmpy.kubernetes.encode.volume import CLAIM_COLUMNS, VOLUME_COLUMNS, claims, volumes
from swarmpy.kubernetes.encode.workload import (
    daemon_sets,
    deployments,
    replication_controllers,
    stateful_sets,
)

KINDS = (
    Kind("Pod", "pods", "v1", pods, POD_COLUMNS, ("po",), in_all=True),
    Kind(
        "ReplicationController",
        "replicationcontrollers",
        "v1",
        replication_controllers,
        columns.REPLICA_SET_COLUMNS,
        ("rc",),
        in_all=True,
    ),
    Kind(
        "Service",
        "services",
        "v1",
        services,
        other_columns.SERVICE_COLUMNS,
        ("svc",),
        in_all=True,
    ),
    Kind(
        "DaemonSet",
        "daemonsets",
        "apps/v1",
        daemon_sets,
        columns.DAEMON_SET_COLUMNS,
        ("ds",),
        in_all=True,
    ),
    Kind(
        "Deployment",
        "deployments",
        "apps/v1",
        deployments,
        columns.DEPLOYMENT_COLUMNS,
        ("deploy",),
        in_all=True,
    ),
    Kind(
        "ReplicaSet",
        "replicasets",
        "apps/v1",
        replica_sets,
        columns.REPLICA_SET_COLUMNS,
        ("rs",),
        in_all=True,
    ),
    Kind(
        "StatefulSet",
        "statefulsets",
        "apps/v1",
        stateful_sets,
        columns.STATEFUL_SET_COLUMNS,
        ("sts",),
        in_all=True,
    ),
    Kind(
        "CronJob",
        "cronjobs",
        "batch/v1",
        cron_jobs,
        columns.CRON_JOB_COLUMNS,
        ("cj",),
        in_all=True,
    ),
    Kind(
        "Job",
        "jobs",
        "batch/v1",
        jobs,
        columns.JOB_COLUMNS,
        in_all=True,
    ),
    Kind(
        "HorizontalPodAutoscaler",
        "horizontalpodautoscalers",
        "autoscaling/v2",
        autoscalers,
        AUTOSCALER_COLUMNS,
        ("hpa",),
        in_all=True,
    ),
    Kind(
        "Ingress",
        "ingresses",
        "networking.k8s.io/v1",
        ingresses,
        INGRESS_COLUMNS,
        ("ing",),
    ),
    Kind(
        "NetworkPolicy",
        "networkpolicies",
        "networking.k8s.io/v1",
        network_policies,
        NETWORK_POLICY_COLUMNS,
        ("netpol",),
    ),
    Kind(
        "PodDisruptionBudget",
        "poddisruptionbudgets",
        "policy/v1",
        disruption_budgets,
        DISRUPTION_BUDGET_COLUMNS,
        ("pdb",),
    ),
    Kind(
        "PersistentVolumeClaim",
        "persistentvolumeclaims",
        "v1",
        claims,
        CLAIM_COLUMNS,
        ("pvc",),
    ),
    Kind(
        "PersistentVolume",
        "persistentvolumes",
        "v1",
        volumes,
        VOLUME_COLUMNS,
        ("pv",),
        has_namespace=False,
    ),
    Kind(
        "ConfigMap",
        "configmaps",
        "v1",
        config_maps,
        other_columns.CONFIG_MAP_COLUMNS,
        ("cm",),
    ),
    Kind("Secret", "secrets", "v1", secrets, other_columns.SECRET_COLUMNS),
    Kind(
        "ServiceAccount",
        "serviceaccounts",
        "v1",
        rbac.service_accounts,
        rbac.SERVICE_ACCOUNT_COLUMNS,
        ("sa",),
    ),
    Kind("Role", "roles", rbac.API_VERSION, rbac.roles, rbac.ROLE_COLUMNS),
    Kind(
        "RoleBinding",
        "rolebindings",
        rbac.API_VERSION,
        rbac.role_bindings,
        rbac.ROLE_BINDING_COLUMNS,
    ),
    Kind(
        "ClusterRole",
        "clusterroles",
        rbac.API_VERSION,
        rbac.cluster_roles,
        rbac.ROLE_COLUMNS,
        has_namespace=False,
    ),
    Kind(
        "ClusterRoleBinding",
        "clusterrolebindings",
        rbac.API_VERSION,
        rbac.cluster_role_bindings,
        rbac.ROLE_BINDING_COLUMNS,
        has_namespace=False,
    ),
    Kind(
        "Node",
        "nodes",
        "v1",
        nodes,
        other_columns.NODE_COLUMNS,
        ("no",),
        has_namespace=False,
    ),
    Kind(
        "Namespace",
        "namespaces",
        "v1",
        namespaces,
        other_columns.NAMESPACE_COLUMNS,
        ("ns",),
        has_namespace=False,
    ),
    Kind(
        "Event",
        "events",
        "v1",
        events,
        other_columns.EVENT_COLUMNS,
        ("ev",),
    ),
)


def find_kind(word: str) -> Kind:
    """Return the kind that a person means: "pods", "pod", "po", "deployments.apps".

    Raises:
        InvalidInput: there is none.
    """
    for kind in KINDS:
        if kind.is_called(word):
            return kind
    raise InvalidInput(
        f"the server doesn't have a resource type {word!r}", remedy="kubectl api-resources"
    )
