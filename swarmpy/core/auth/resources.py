"""The Kubernetes resources that RBAC rules refer to, and the store tables behind each."""

from collections.abc import Mapping
from dataclasses import dataclass

from swarmpy.core.model.kubernetes.kubernetes_object import WEBHOOK_GROUP
from swarmpy.core.model.service import kind_of
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import ProxyRequest
from swarmpy.pb.objects_pb2 import KubernetesObject, Service

CORE, APPS, BATCH, EXTENSIONS = "", "apps", "batch", "extensions"
NETWORKING, ACCESS = "networking.k8s.io", "rbac.authorization.k8s.io"


@dataclass(frozen=True, slots=True)
class Resource:
    groups: tuple[str, ...]
    """Current and former API groups, the current one first."""
    tables: tuple[str, ...]
    """The store tables from which its objects are built."""
    is_workload: bool = False
    """Whether it defines containers to run."""


_TASKS = ("stacks", "services", "tasks")
RESOURCES: Mapping[str, Resource] = {
    "pods": Resource((CORE,), (*_TASKS, "nodes"), is_workload=True),
    "replicationcontrollers": Resource((CORE,), _TASKS, is_workload=True),
    "services": Resource((CORE,), ("stacks", "services", "load_balancers", "nodes")),
    "daemonsets": Resource((APPS, EXTENSIONS), (*_TASKS, "nodes"), is_workload=True),
    "deployments": Resource((APPS, EXTENSIONS), _TASKS, is_workload=True),
    "replicasets": Resource((APPS, EXTENSIONS), (*_TASKS, "revisions"), is_workload=True),
    "statefulsets": Resource((APPS,), _TASKS, is_workload=True),
    "controllerrevisions": Resource((APPS,), (*_TASKS, "revisions"), is_workload=True),
    "cronjobs": Resource((BATCH,), ("stacks", "services", "cron_jobs"), is_workload=True),
    "jobs": Resource((BATCH,), (*_TASKS, "cron_jobs"), is_workload=True),
    "horizontalpodautoscalers": Resource(("autoscaling",), ("stacks", "services")),
    "ingresses": Resource((NETWORKING, EXTENSIONS), ("stacks", "routes", "nodes")),
    "networkpolicies": Resource((NETWORKING, EXTENSIONS), ("stacks", "network_policies")),
    "poddisruptionbudgets": Resource(("policy",), _TASKS),
    "persistentvolumeclaims": Resource((CORE,), ("stacks", "volumes")),
    "persistentvolumes": Resource((CORE,), ("stacks", "volumes", "nodes")),
    "networks": Resource((CORE,), ("stacks", "networks")),  # Kubernetes has no such resource
    "configmaps": Resource((CORE,), ("stacks", "configs")),
    "secrets": Resource((CORE,), ("stacks", "secrets")),
    "serviceaccounts": Resource((CORE,), ("stacks", "accounts")),
    "roles": Resource((ACCESS,), ("stacks", "roles")),
    "rolebindings": Resource((ACCESS,), ("stacks", "role_bindings")),
    "clusterroles": Resource((ACCESS,), ("roles",)),
    "clusterrolebindings": Resource((ACCESS,), ("role_bindings",)),
    "nodes": Resource((CORE,), ("nodes",)),
    "namespaces": Resource((CORE,), ("stacks",)),
    "endpoints": Resource((CORE,), (*_TASKS, "load_balancers", "nodes")),
    "endpointslices": Resource(("discovery.k8s.io",), (*_TASKS, "load_balancers", "nodes")),
    "leases": Resource(("coordination.k8s.io",), ("stacks",)),
    "limitranges": Resource((CORE,), ("stacks",)),
    "resourcequotas": Resource((CORE,), ("stacks",)),
    "storageclasses": Resource(("storage.k8s.io",), ("stacks",)),
    "ingressclasses": Resource((NETWORKING,), ("stacks",)),
    "priorityclasses": Resource(("scheduling.k8s.io",), ("stacks",)),
    "apiservices": Resource(("apiregistration.k8s.io",), ("stacks",)),
    "csidrivers": Resource(("storage.k8s.io",), ("stacks",)),
    "runtimeclasses": Resource(("node.k8s.io",), ("stacks",)),
    "mutatingwebhookconfigurations": Resource((WEBHOOK_GROUP,), ("stacks",)),
    "validatingwebhookconfigurations": Resource((WEBHOOK_GROUP,), ("stacks",)),
    "validatingadmissionpolicies": Resource((WEBHOOK_GROUP,), ("stacks",)),
    "validatingadmissionpolicybindings": Resource((WEBHOOK_GROUP,), ("stacks",)),
    "customresourcedefinitions": Resource(("apiextensions.k8s.io",), ("stacks",)),
    "events": Resource((CORE, "events.k8s.io"), (*_TASKS, "nodes", "events")),
}


def resource_of(service: Service) -> str:
    """Return the Kubernetes resource of a service, such as "deployments"."""
    return f"{kind_of(service).lower()}s"


def is_built_in(group: str, resource: str) -> bool:
    return resource in RESOURCES and group in RESOURCES[resource].groups


def object_permission(verb: str, row: KubernetesObject, subresource: str = "") -> AccessQuestion:
    """Return the permission to apply a verb to a stored Kubernetes object."""
    return AccessQuestion(
        verb=verb,
        group="" if is_built_in(row.group, row.resource) else row.group,
        resource=f"{row.resource}/{subresource}" if subresource else row.resource,
        namespace=row.namespace,
        name=row.name,
    )


def proxy_permission(request: ProxyRequest) -> AccessQuestion:
    """Return the permission for an HTTP request to a pod or a Service."""
    verbs = {"POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
    verbs |= dict.fromkeys(("GET", "HEAD", "OPTIONS"), "get")
    return AccessQuestion(
        verb=verbs.get(request.method, "*"),
        resource="services/proxy" if request.is_service else "pods/proxy",
        namespace=request.namespace,
        name=request.name,
    )
