"""Decodes a PodSpec, from a Pod or from the template of a workload."""

from swarmpy.core.auth.service_accounts import DEFAULT_ACCOUNT
from swarmpy.core.model.kubernetes.pod_identity import DNS_LABEL
from swarmpy.core.model.pod import all_containers
from swarmpy.core.network.kubernetes_service import HOST_NETWORK, POD_NETWORK
from swarmpy.core.validation.errors import DURATION_MAX_S
from swarmpy.kubernetes.decode.pod.container import read_container
from swarmpy.kubernetes.decode.pod.placement import read_placement, read_priority
from swarmpy.kubernetes.decode.pod.scope import PodScope, read_capped, to_stored_name
from swarmpy.kubernetes.decode.pod.security import read_fs_group
from swarmpy.kubernetes.decode.pod.volumes import read_volumes
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_ALWAYS,
    CONTAINER_RESTART_NEVER,
    CONTAINER_RESTART_ON_FAILURE,
    ContainerSpec,
    DnsOptions,
    PodOptions,
    ServiceSpec,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE

RESTART_POLICIES = {
    "Always": CONTAINER_RESTART_ALWAYS,
    "OnFailure": CONTAINER_RESTART_ON_FAILURE,
    "Never": CONTAINER_RESTART_NEVER,
}
DEFAULT_GRACE_S = 30
NETWORKS_ANNOTATION = "swarmpy.io/networks"
"""A comma-separated list of additional networks for the pod."""
IGNORED = {
    "dnsPolicy": "pods use the cluster's DNS, and with hostNetwork only the node's",
    "evictionResponders": "an evicted pod stops within its grace period",
    "os": "only Linux containers are supported",
    "overhead": "pod overhead is not counted",
    "readinessGates": "a pod is ready when its containers are",
    "resourceClaims": "resource claims are not supported",
    "resources": "set resources on each container",
    "schedulerName": "there is only one scheduler",
    "schedulingGroup": "pods are scheduled individually",
    "shareProcessNamespace": "each container has its own process namespace",
}
ORDINARY_RUNTIMES = ("crun", "nvidia", "runc")
"""Runtime classes that isolate a pod no further than the engine's default runtime."""
UNSUPPORTED = {"ephemeralContainers": "use swarmpy task exec instead"}


def read_pod(template: Reader, spec: ServiceSpec, scope: PodScope) -> None:
    """Read a pod spec into the task spec and ports of a service.

    An init container with `restartPolicy: Always` is a sidecar and runs with the main containers.
    """
    pod = template.section("spec")
    if pod is None:
        template.error("spec", "is missing", "the pod's containers")
        return
    task = spec.task
    _read_service_account(pod, scope)
    volumes = read_volumes(pod, scope)
    grace_s = read_capped(pod, "terminationGracePeriodSeconds", DURATION_MAX_S, DEFAULT_GRACE_S)
    sidecars: list[ContainerSpec] = []
    for key, containers in (
        ("initContainers", task.init_containers),
        ("containers", task.containers),
    ):
        for position, (path, value) in enumerate(pod.items(key), 1):
            item = Reader(value, path, pod.problems)
            container, ports = read_container(pod, item, volumes, scope)
            container.stop_grace_s = grace_s
            container.no_stop_grace = not container.stop_grace_s
            is_sidecar = key == "initContainers" and item.text("restartPolicy") == "Always"
            if not is_sidecar and item.text("restartPolicy") not in {"", pod.text("restartPolicy")}:
                scope.context.ignore(item, {"restartPolicy": "the pod's restartPolicy applies"})
            container.sidecar_position = position if is_sidecar else 0
            (sidecars if is_sidecar else containers).append(container)
            spec.endpoint.ports.extend(ports)
    task.containers.extend(sidecars)
    by_name = {entry.name: entry for entry in all_containers(task)}
    for fill in scope.deferred:
        fill(by_name)
    if len(task.containers) == len(sidecars):
        pod.error("containers", "is empty", "at least one container")
        return
    task.service_account.CopyFrom(scope.account)
    task.labels.update(scope.labels)
    task.containers[0].labels.update(scope.annotations)
    task.container_restart = pod.choice("restartPolicy", RESTART_POLICIES, CONTAINER_RESTART_ALWAYS)
    read_priority(pod, task, scope.context)
    _read_options(pod, task.pod, scope)
    _read_host(pod, task, scope)
    _read_networks(pod, task, scope)
    read_placement(pod, task.placement, scope)
    scope.context.ignore(pod, IGNORED)
    if not pod.boolean("hostUsers", default=True):
        scope.context.unenforced.append(pod.path_of("hostUsers"))
    scope.context.cannot_enforce(pod, "runtimeClassName", ORDINARY_RUNTIMES)
    scope.context.cannot_enforce(pod, "schedulingGates")
    pod.done(UNSUPPORTED)


def _read_options(pod: Reader, options: PodOptions, scope: PodScope) -> None:
    options.SetInParent()
    options.service_links = pod.boolean("enableServiceLinks", default=True)
    options.active_deadline_s = pod.integer("activeDeadlineSeconds")
    read_fs_group(pod, options)
    for entry in pod.readers("imagePullSecrets"):
        if name := entry.text("name"):  # charts often render an empty entry
            stored = to_stored_name(scope.namespace, name)
            options.pull_secrets.add(name=stored, on_change=FILE_CHANGE_LIVE, optional=True)


def _read_service_account(pod: Reader, scope: PodScope) -> None:
    deprecated = pod.text("serviceAccount")
    scope.account.name = pod.text("serviceAccountName") or deprecated or DEFAULT_ACCOUNT
    if pod.has("automountServiceAccountToken"):
        scope.account.automount = pod.boolean("automountServiceAccountToken")


def _read_host(pod: Reader, task: TaskSpec, scope: PodScope) -> None:
    """Read the pod's hostname, DNS settings and host aliases."""
    dns = pod.section("dnsConfig")
    if dns is not None:
        _read_dns(dns, task.containers[0].dns)
    first = task.containers[0]
    first.hostname = pod.text("hostnameOverride") or pod.text("hostname")
    task.pod.hostname_is_fqdn = pod.boolean("setHostnameAsFQDN")
    if DNS_LABEL.fullmatch(subdomain := pod.text("subdomain")):
        task.pod.subdomain = subdomain
    else:
        scope.context.ignore(pod, {"subdomain": "it is not the name of a Service"})
    for alias in pod.readers("hostAliases"):
        address = alias.text("ip")
        first.extra_hosts.extend(f"{name}:{address}" for name in alias.texts("hostnames"))


def _read_dns(section: Reader, dns: DnsOptions) -> None:
    dns.servers.extend(section.texts("nameservers"))
    dns.search.extend(section.texts("searches"))
    for option in section.readers("options"):
        dns.options.append(":".join(filter(None, (option.text("name"), option.text("value")))))
    section.done()


def _read_networks(pod: Reader, task: TaskSpec, scope: PodScope) -> None:
    if pod.boolean("hostNetwork"):
        task.networks.add(network=HOST_NETWORK)
        return
    extra = scope.annotations.get(NETWORKS_ANNOTATION, "")
    for name in (POD_NETWORK, *(name.strip() for name in extra.split(",") if name.strip())):
        task.networks.add(network=name)
