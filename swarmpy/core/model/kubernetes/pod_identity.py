"""The name, labels and service variables that Kubernetes gives each pod.

Sources:
https://kubernetes.io/docs/reference/labels-annotations-taints/
https://kubernetes.io/docs/concepts/services-networking/service/#environment-variables
"""

import hashlib
import json
import re
from collections.abc import Iterable
from functools import lru_cache

from swarmpy.core.model.kubernetes.kubernetes_index import TEMPLATE_PATHS, section_at
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.protocol import format_protocol
from swarmpy.core.model.service import DEPLOYMENT, JOB, is_stateful, kind_of, ordinal_of
from swarmpy.pb.objects_pb2 import KubernetesObject, LoadBalancer, PodIdentity, Service, Task
from swarmpy.pb.specs_pb2 import TaskSpec

HASH_LETTERS = "bcdfghjklmnpqrstvwxz2456789"
"""No vowels or vowel-like digits, so that hashes do not spell words. Source: Kubernetes."""
HASH_LENGTH = 10
ID_SUFFIX_LENGTH = 5
HOSTNAME_MAX = 63
DNS_LABEL = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")

TEMPLATE_HASH_LABEL = "pod-template-hash"
REVISION_LABEL = "controller-revision-hash"
POD_NAME_LABEL = "statefulset.kubernetes.io/pod-name"
POD_INDEX_LABEL = "apps.kubernetes.io/pod-index"
JOB_PREFIX = "batch.kubernetes.io/"
COMPLETION_INDEX_LABEL = f"{JOB_PREFIX}job-completion-index"
SELECTED_LABELS = frozenset({TEMPLATE_HASH_LABEL, "job-name", f"{JOB_PREFIX}controller-uid"})
"""The controller's labels by which ReplicaSets and Jobs select their pods."""


def template_hash(spec: TaskSpec) -> str:
    digest = hashlib.sha256(spec.SerializeToString(deterministic=True)).digest()
    return "".join(HASH_LETTERS[byte % len(HASH_LETTERS)] for byte in digest[:HASH_LENGTH])


def pod_identity(
    service: Service, task: Task, namespace: str, spec_hash: str, owner_uid: str
) -> PodIdentity:
    """Return the identity of a task that has its id.

    `spec_hash` is its `template_hash`, and `owner_uid` the uid of its workload.
    """
    prefix = f"{namespace}_" if service.stack_id else ""
    owner, kind = service.spec.name.removeprefix(prefix), kind_of(service)
    identity = PodIdentity(name=task.name.removeprefix(prefix), namespace=namespace)
    base, labels = owner, identity.labels
    if kind == DEPLOYMENT:
        base = f"{owner}-{spec_hash}"
        labels[TEMPLATE_HASH_LABEL] = spec_hash
    elif is_stateful(service):
        labels[POD_NAME_LABEL] = identity.name
        labels[POD_INDEX_LABEL] = str(ordinal_of(task.slot))
        labels[REVISION_LABEL] = f"{owner}-{spec_hash}"
    elif kind == "DaemonSet":
        labels[REVISION_LABEL] = spec_hash
    elif kind == "Pod" and owner_uid != service.id:
        identity.uid = owner_uid
    elif kind == JOB:
        for key, value in (("job-name", owner), ("controller-uid", owner_uid)):
            labels[key] = labels[JOB_PREFIX + key] = task.spec.labels.get(key, value)
        if task.spec.pod.indexed:
            base = f"{owner}-{ordinal_of(task.slot)}"
            labels[COMPLETION_INDEX_LABEL] = str(ordinal_of(task.slot))
    if not identity.name:
        base = f"{base}-"
        if follows_kubernetes_rules(task.spec):
            base = base[: HOSTNAME_MAX - ID_SUFFIX_LENGTH]
        identity.name = base + task.id[-ID_SUFFIX_LENGTH:]
    return identity


def hostname_of(task: Task) -> str:
    """Return a pod's hostname: its name, without the random suffix in an indexed job."""
    name = task.pod.name
    if COMPLETION_INDEX_LABEL in task.pod.labels:
        name = name[:-ID_SUFFIX_LENGTH]
    return name[:HOSTNAME_MAX].rstrip("-.")


def set_dns_name(task: Task, workload: KubernetesObject | None) -> None:
    """Add the subdomain, and the hostname below it, to the identity of a new pod.

    The stored `workload` has a StatefulSet's serviceName. It also has the subdomain of a spec from
    release 0.3, to which adding the field would have replaced the pods.
    """
    subdomain = task.spec.pod.subdomain
    if workload is not None and (not subdomain or workload.kind == "StatefulSet"):
        subdomain = _written_subdomain(workload.group, workload.kind, workload.json)
    if DNS_LABEL.fullmatch(subdomain):
        has_ordinal = task.hostname or COMPLETION_INDEX_LABEL in task.pod.labels
        hostname = task.spec.containers[0].hostname or (hostname_of(task) if has_ordinal else "")
        task.pod.subdomain = subdomain
        task.pod.hostname = hostname if DNS_LABEL.fullmatch(hostname) else ""


@lru_cache(maxsize=16)
def _written_subdomain(group: str, kind: str, stored: bytes) -> str:
    obj = json.loads(stored)
    if kind == "StatefulSet":
        return str(obj["spec"].get("serviceName") or "")
    return str(section_at(obj, (*TEMPLATE_PATHS[group, kind], "spec")).get("subdomain") or "")


def service_variables(task: Task, balancers: Iterable[LoadBalancer]) -> dict[str, str]:
    """Return the variables for the load balancers of a pod's namespace that have a VIP."""
    networks = {address.network_id for address in task.addresses}
    variables: dict[str, str] = {}
    for balancer in balancers:
        addresses = (
            entry.address
            for entry in balancer.virtual_addresses
            if not networks or entry.network_id in networks
        )
        if (host := next(addresses, "")) and balancer.spec.ports:
            name = _variable_name(balancer.spec.name.removeprefix(f"{task.pod.namespace}_"))
            variables |= {f"{name}_{key}": text for key, text in _links(balancer, host).items()}
    return variables


def _links(balancer: LoadBalancer, host: str) -> dict[str, str]:
    """Return one load balancer's variables, without the prefix of their names."""
    links = {"SERVICE_HOST": host, "SERVICE_PORT": str(balancer.spec.ports[0].port)}
    for port in balancer.spec.ports:
        protocol = format_protocol(port.protocol)
        url, key = f"{protocol}://{host}:{port.port}", f"PORT_{port.port}_{protocol.upper()}"
        if port.name:
            links[f"SERVICE_PORT_{_variable_name(port.name)}"] = str(port.port)
        links.setdefault("PORT", url)
        links |= {
            key: url,
            f"{key}_PROTO": protocol,
            f"{key}_PORT": str(port.port),
            f"{key}_ADDR": host,
        }
    return links


def _variable_name(name: str) -> str:
    return name.upper().replace("-", "_")
