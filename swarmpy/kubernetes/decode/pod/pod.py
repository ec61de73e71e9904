"""A pod's spec, as it stands in a Pod and in the template of every workload."""

from __future__ import annotations

from swarmpy.core.model.pod import all_containers
from swarmpy.kubernetes.decode.pod.container import read_container
from swarmpy.kubernetes.decode.pod.placement import read_placement, read_priority
from swarmpy.kubernetes.decode.pod.scope import PodScope
from swarmpy.kubernetes.decode.pod.volumes import read_volumes
from swarmpy.kubernetes.decode.request import HOST, PODS
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_ALWAYS,
    CONTAINER_RESTART_NEVER,
    CONTAINER_RESTART_ON_FAILURE,
    ContainerSpec,
    DnsOptions,
    ServiceSpec,
    TaskSpec,
)

RESTARTS = {
    "Always": CONTAINER_RESTART_ALWAYS,
    "OnFailure": CONTAINER_RESTART_ON_FAILURE,
    "Never": CONTAINER_RESTART_NEVER,
}
GRACE_S = 30
NETWORKS_ANNOTATION = "swarmpy.io/networks"
"""Names of more networks that the pod is on, with commas between them."""
IGNORED = {
    "activeDeadlineSeconds": "write it in a Job's own spec",
    "automountServiceAccountToken": "pods are given no token",
    "dnsPolicy": "names are answered by the pod's node",
    "enableServiceLinks": "services are found by their names",
    "evictionResponders": "a pod that has to go ends within its grace period",
    "hostUsers": "the engine decides",
    "imagePullSecrets": "nodes log in by `swarmpy registry login`",
    "os": "containers are Linux's",
    "overhead": "there is none",
    "readinessGates": "a pod is ready when its containers are",
    "resourceClaims": "no node has claims of devices",
    "resources": "say it of each container",
    "runtimeClassName": "the engine's own runtime runs it",
    "schedulerName": "there is one scheduler",
    "schedulingGates": "pods are placed at once",
    "schedulingGroup": "each pod is placed by itself",
    "serviceAccount": "pods are given no token",
    "serviceAccountName": "pods are given no token",
    "shareProcessNamespace": "each container has its own processes",
    "setHostnameAsFQDN": "a hostname is short",
    "subdomain": "a pod is found below its Service's name",
}
REFUSED = {"ephemeralContainers": "run one beside it: swarmpy task exec"}


def read_pod(template: Reader, spec: ServiceSpec, scope: PodScope) -> None:
    """Fill in the tasks of a service, and where they listen.

    An init container that is always restarted is one that runs beside the others.
    """
    pod = template.section("spec")
    if pod is None:
        template.fault("spec", "is missing", "the pod's containers")
        return
    task = spec.task
    volumes = read_volumes(pod, scope)
    beside: list[ContainerSpec] = []
    for key, containers in (
        ("initContainers", task.init_containers),
        ("containers", task.containers),
    ):
        for path, value in pod.items(key):
            item = Reader(value, path, pod.problems)
            container, ports = read_container(pod, item, volumes, scope)
            container.stop_grace_s = pod.integer("terminationGracePeriodSeconds", GRACE_S)
            is_beside = key == "initContainers" and item.text("restartPolicy") == "Always"
            (beside if is_beside else containers).append(container)
            spec.endpoint.ports.extend(ports)
    task.containers.extend(beside)
    by_name = {one.name: one for one in all_containers(task)}
    for fill in scope.later:
        fill(by_name)
    if not task.containers:
        pod.fault("containers", "is empty", "at least one container")
        return
    task.labels.update(scope.labels)
    task.containers[0].labels.update(scope.annotations)
    task.container_restart = pod.choice("restartPolicy", RESTARTS, CONTAINER_RESTART_ALWAYS)
    read_priority(pod, task, scope.context)
    _read_host(pod, task)
    _read_networks(pod, task, scope)
    read_placement(pod, task.placement, scope)
    scope.context.ignore(pod, IGNORED)
    pod.done(REFUSED)


def _read_host(pod: Reader, task: TaskSpec) -> None:
    """Fill in what the pod is called, and what it calls others."""
    dns = pod.section("dnsConfig")
    if dns is not None:
        _read_dns(dns, task.containers[0].dns)
    first = task.containers[0]
    first.hostname = pod.text("hostnameOverride") or pod.text("hostname")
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
        task.networks.add(network=HOST)
        return
    more = scope.annotations.get(NETWORKS_ANNOTATION, "")
    for name in (PODS, *(name.strip() for name in more.split(",") if name.strip())):
        task.networks.add(network=name)
