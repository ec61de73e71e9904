"""All resource types, in the order of `get all`, and the columns of several non-workload types."""

from collections.abc import Iterable

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode import columns, rbac
from swarmpy.kubernetes.encode.autoscaling import (
    AUTOSCALER_COLUMNS,
    DISRUPTION_BUDGET_COLUMNS,
    autoscalers,
    disruption_budgets,
)
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns import (
    AGE,
    NAME,
    NO_VALUE,
    POD_COLUMNS,
    field_text,
    format_selector,
)
from swarmpy.kubernetes.encode.config import config_maps, secrets
from swarmpy.kubernetes.encode.endpoints import ENDPOINT_KINDS
from swarmpy.kubernetes.encode.event import EVENT_COLUMNS, EVENTS_VERSION, events
from swarmpy.kubernetes.encode.ingress import INGRESS_COLUMNS, ingresses
from swarmpy.kubernetes.encode.job import cron_jobs, jobs
from swarmpy.kubernetes.encode.kind import Column, ResourceType
from swarmpy.kubernetes.encode.network_policy import NETWORK_POLICY_COLUMNS, network_policies
from swarmpy.kubernetes.encode.node import ROLE_LABEL, namespaces, nodes
from swarmpy.kubernetes.encode.pods.pod import pods
from swarmpy.kubernetes.encode.services import services
from swarmpy.kubernetes.encode.stored_kinds import STORED_KINDS
from swarmpy.kubernetes.encode.volume import CLAIM_COLUMNS, VOLUME_COLUMNS, claims, volumes
from swarmpy.kubernetes.encode.workload import (
    controller_revisions,
    daemon_sets,
    deployments,
    replica_sets,
    replication_controllers,
    stateful_sets,
)


def _node_status(node: Object, _now_s: float) -> str:
    [ready] = (
        condition["status"]
        for condition in node["status"]["conditions"]
        if condition["type"] == "Ready"
    )
    status = "Ready" if ready == "True" else "NotReady"
    return f"{status},SchedulingDisabled" if node["spec"].get("unschedulable") else status


def _roles(node: Object, _now_s: float) -> str:
    labels = node["metadata"]["labels"]
    roles = sorted(key.removeprefix(ROLE_LABEL) for key in labels if key.startswith(ROLE_LABEL))
    return ",".join(roles) or NO_VALUE


def _node_info_column(header: str, field: str, *, wide: bool = False) -> Column:
    return Column(header, lambda node, _: field_text(node, "status", "nodeInfo", field), wide)


NODE_COLUMNS = (
    NAME,
    Column("STATUS", _node_status),
    Column("ROLES", _roles),
    AGE,
    _node_info_column("VERSION", "kubeletVersion"),
    Column("INTERNAL-IP", lambda node, _: node["status"]["addresses"][0]["address"], wide=True),
    _node_info_column("OS", "operatingSystem", wide=True),
    _node_info_column("ARCHITECTURE", "architecture", wide=True),
    _node_info_column("CONTAINER-RUNTIME", "containerRuntimeVersion", wide=True),
)


def _external_ips(service: Object, _now_s: float) -> str:
    spec = service["spec"]
    if spec["type"] == "ExternalName":
        return str(spec["externalName"])
    ingress = service["status"]["loadBalancer"].get("ingress", ())
    addresses = [
        *spec.get("externalIPs", ()),
        *(field_text(one, "ip") or field_text(one, "hostname") for one in ingress),
    ]
    placeholder = "<pending>" if spec["type"] == "LoadBalancer" else NO_VALUE
    return ",".join(addresses) or placeholder


def _ports(service: Object, _now_s: float) -> str:
    ports = [
        f"{port['port']}:{port['nodePort']}/{port['protocol']}"
        if port.get("nodePort", port["port"]) != port["port"]
        else f"{port['port']}/{port['protocol']}"
        for port in service["spec"].get("ports", ())
    ]
    return ",".join(ports) or NO_VALUE


SERVICE_COLUMNS = (
    NAME,
    Column("TYPE", lambda obj, _: obj["spec"]["type"]),
    Column("CLUSTER-IP", lambda obj, _: obj["spec"].get("clusterIP") or NO_VALUE),
    Column("EXTERNAL-IP", _external_ips),
    Column("PORT(S)", _ports),
    AGE,
    Column("SELECTOR", lambda obj, _: format_selector(obj["spec"].get("selector", {})), wide=True),
)


def _key_count(obj: Object, _now_s: float) -> str:
    return str(sum(len(obj.get(name, ())) for name in ("data", "binaryData", "sizes")))


CONFIG_MAP_COLUMNS = (NAME, Column("DATA", _key_count), AGE)
SECRET_COLUMNS = (NAME, Column("TYPE", lambda obj, _: obj["type"]), Column("DATA", _key_count), AGE)
NAMESPACE_COLUMNS = (NAME, Column("STATUS", lambda obj, _: obj["status"]["phase"]), AGE)


WORKLOADS = (
    "CronJob", "DaemonSet", "Deployment", "Job", "Pod", "ReplicaSet", "ReplicationController",
    "StatefulSet",
)  # fmt: skip
KINDS = (
    ResourceType(
        "Pod", "pods", "v1", pods, POD_COLUMNS, ("po",), in_all=True, related_kinds=WORKLOADS
    ),
    ResourceType(
        "ReplicationController",
        "replicationcontrollers",
        "v1",
        replication_controllers,
        columns.REPLICA_SET_COLUMNS,
        ("rc",),
        in_all=True,
    ),
    ResourceType(
        "Service",
        "services",
        "v1",
        services,
        SERVICE_COLUMNS,
        ("svc",),
        related_tables=("networks",),
        in_all=True,
    ),
    ResourceType(
        "DaemonSet",
        "daemonsets",
        "apps/v1",
        daemon_sets,
        columns.DAEMON_SET_COLUMNS,
        ("ds",),
        in_all=True,
    ),
    ResourceType(
        "Deployment",
        "deployments",
        "apps/v1",
        deployments,
        columns.DEPLOYMENT_COLUMNS,
        ("deploy",),
        in_all=True,
    ),
    ResourceType(
        "ReplicaSet",
        "replicasets",
        "apps/v1",
        replica_sets,
        columns.REPLICA_SET_COLUMNS,
        ("rs",),
        related_kinds=("Deployment",),
        in_all=True,
    ),
    ResourceType(
        "StatefulSet",
        "statefulsets",
        "apps/v1",
        stateful_sets,
        columns.STATEFUL_SET_COLUMNS,
        ("sts",),
        in_all=True,
    ),
    ResourceType(
        "CronJob",
        "cronjobs",
        "batch/v1",
        cron_jobs,
        columns.CRON_JOB_COLUMNS,
        ("cj",),
        in_all=True,
    ),
    ResourceType(
        "Job",
        "jobs",
        "batch/v1",
        jobs,
        columns.JOB_COLUMNS,
        related_kinds=("CronJob",),
        in_all=True,
    ),
    ResourceType(
        "HorizontalPodAutoscaler",
        "horizontalpodautoscalers",
        "autoscaling/v2",
        autoscalers,
        AUTOSCALER_COLUMNS,
        ("hpa",),
        in_all=True,
    ),
    ResourceType(
        "Ingress",
        "ingresses",
        "networking.k8s.io/v1",
        ingresses,
        INGRESS_COLUMNS,
        ("ing",),
    ),
    ResourceType(
        "NetworkPolicy",
        "networkpolicies",
        "networking.k8s.io/v1",
        network_policies,
        NETWORK_POLICY_COLUMNS,
        ("netpol",),
    ),
    ResourceType(
        "PodDisruptionBudget",
        "poddisruptionbudgets",
        "policy/v1",
        disruption_budgets,
        DISRUPTION_BUDGET_COLUMNS,
        ("pdb",),
    ),
    ResourceType(
        "PersistentVolumeClaim",
        "persistentvolumeclaims",
        "v1",
        claims,
        CLAIM_COLUMNS,
        ("pvc",),
    ),
    ResourceType(
        "PersistentVolume",
        "persistentvolumes",
        "v1",
        volumes,
        VOLUME_COLUMNS,
        ("pv",),
        has_namespace=False,
    ),
    ResourceType(
        "ConfigMap",
        "configmaps",
        "v1",
        config_maps,
        CONFIG_MAP_COLUMNS,
        ("cm",),
    ),
    ResourceType("Secret", "secrets", "v1", secrets, SECRET_COLUMNS),
    ResourceType(
        "ServiceAccount",
        "serviceaccounts",
        "v1",
        rbac.service_accounts,
        rbac.SERVICE_ACCOUNT_COLUMNS,
        ("sa",),
    ),
    ResourceType("Role", "roles", rbac.API_VERSION, rbac.roles, rbac.ROLE_COLUMNS),
    ResourceType(
        "RoleBinding",
        "rolebindings",
        rbac.API_VERSION,
        rbac.role_bindings,
        rbac.ROLE_BINDING_COLUMNS,
    ),
    ResourceType(
        "ClusterRole",
        "clusterroles",
        rbac.API_VERSION,
        rbac.cluster_roles,
        rbac.ROLE_COLUMNS,
        has_namespace=False,
    ),
    ResourceType(
        "ClusterRoleBinding",
        "clusterrolebindings",
        rbac.API_VERSION,
        rbac.cluster_role_bindings,
        rbac.ROLE_BINDING_COLUMNS,
        has_namespace=False,
    ),
    ResourceType(
        "Node",
        "nodes",
        "v1",
        nodes,
        NODE_COLUMNS,
        ("no",),
        has_namespace=False,
        is_stored=False,
    ),
    ResourceType(
        "Namespace",
        "namespaces",
        "v1",
        namespaces,
        NAMESPACE_COLUMNS,
        ("ns",),
        has_namespace=False,
    ),
    ResourceType(
        "Event",
        "events",
        "v1",
        events,
        EVENT_COLUMNS,
        ("ev",),
        related_kinds=(
            *WORKLOADS,
            "HorizontalPodAutoscaler",
            "Ingress",
            "PersistentVolumeClaim",
            "PodDisruptionBudget",
            "Service",
        ),
        other_versions=(EVENTS_VERSION,),
    ),
    ResourceType(
        "ControllerRevision",
        "controllerrevisions",
        "apps/v1",
        controller_revisions,
        (NAME, Column("REVISION", lambda obj, _: str(obj["revision"])), AGE),
        is_stored=False,
        related_kinds=("DaemonSet", "StatefulSet"),
    ),
    *ENDPOINT_KINDS,
    *STORED_KINDS,
)


def find_kind(name: str, kinds: Iterable[ResourceType] = KINDS) -> ResourceType:
    """Return the resource type for a name such as "pods", "pod", "po" or "deployments.apps".

    Raises:
        InvalidInput: no type has this name.
    """
    for kind in kinds:
        if kind.matches_name(name):
            return kind
    raise InvalidInput(
        f"the server doesn't have a resource type {name!r}", remedy="kubectl api-resources"
    )
