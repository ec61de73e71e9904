"""Encodes tasks as Pods: those that run or may still run, and the finished tasks of jobs.

A pod's name ends with the last characters of its task ID, so its replacement has a different name,
as in Kubernetes. Tasks of stateful services and standalone pods keep their names, so such a task
appears only after its predecessor has disappeared.
"""

import copy
import json
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Any

from swarmpy.core.findings.causes import cause_of
from swarmpy.core.model.kubernetes.kubernetes_object import POD_UID_ANNOTATION
from swarmpy.core.model.kubernetes.pod_identity import COMPLETION_INDEX_LABEL, pod_identity
from swarmpy.core.model.labels import with_changes
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import is_job
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.task import (
    has_node,
    has_run_before,
    is_being_stopped,
    is_live,
    is_ready,
    is_terminated,
    is_unstarted_pod,
    occupies_slot,
    readiness_since_ms,
    since_ms,
)
from swarmpy.kubernetes.encode.cluster import ClusterView, Object, owner_of_pod
from swarmpy.kubernetes.encode.metadata import metadata, omit_empty, timestamp
from swarmpy.kubernetes.encode.pods.pod_containers import container_statuses, is_initialized
from swarmpy.kubernetes.encode.pods.pod_spec import PodTemplate
from swarmpy.pb.causes_pb2 import CAUSE_DEADLINE
from swarmpy.pb.objects_pb2 import PodIdentity, Service, Task
from swarmpy.pb.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_REJECTED,
    TASK_STATE_REMOVE,
    TASK_STATE_STARTING,
)


def pod_status(task: Task, host_address: str) -> dict[str, Any]:
    return {
        "phase": phase(task),
        "conditions": _conditions(task),
        **omit_empty(
            reason=cause_of(task.status) == CAUSE_DEADLINE and "DeadlineExceeded",
            message=task.pending_reason or task.status.error,
            hostIP=host_address,
            podIP=pod_address(task),
            startTime=timestamp(task.created_at_ms) if has_node(task) else None,
            initContainerStatuses=container_statuses(task, init=True),
            containerStatuses=container_statuses(task),
        ),
    }


def node_lost_status(status: dict[str, Any]) -> dict[str, Any]:
    """Return the status of a pod whose node is down, so that its current state is unknown.

    Source: Kubernetes, Pod lifecycle, phase Unknown; the node controller's reason NodeLost.
    """
    ready = {"Ready", "ContainersReady"}
    return {
        **status,
        "phase": "Unknown",
        "reason": "NodeLost",
        "conditions": [
            {**entry, "status": "Unknown"} if entry["type"] in ready else entry
            for entry in status["conditions"]
        ],
        "containerStatuses": [
            {**entry, "ready": False} for entry in status.get("containerStatuses", ())
        ],
    }


def phase(task: Task) -> str:
    """Return the pod phase of a task. As in Kubernetes, a pod that failed to be created
    is Pending.
    """
    if task.status.state == TASK_STATE_COMPLETE:
        return "Succeeded"
    if is_terminated(task) and task.status.state != TASK_STATE_REJECTED:
        return "Failed"
    if task.status.state == TASK_STATE_REJECTED or not is_initialized(task):
        return "Pending"
    has_started = task.status.state >= TASK_STATE_STARTING
    return "Running" if has_started or (has_node(task) and has_run_before(task)) else "Pending"


def pod_address(task: Task) -> str:
    """Return the task's address on its first network."""
    return task.addresses[0].address.partition("/")[0] if task.addresses else ""


def _conditions(task: Task) -> list[dict[str, Any]]:
    if not has_node(task):
        reason = omit_empty(
            reason=task.pending_reason and "Unschedulable", message=task.pending_reason
        )
        return [{"type": "PodScheduled", "status": "False", **reason}]
    ready = "True" if is_ready(task) else "False"
    changed = timestamp(readiness_since_ms(task) if ready == "True" else since_ms(task))
    return [
        {
            "type": "PodScheduled",
            "status": "True",
            "lastTransitionTime": timestamp(task.created_at_ms),
        },
        {
            "type": "Initialized",
            "status": str(is_initialized(task)),
            "lastTransitionTime": timestamp(task.status.started_at_ms or task.created_at_ms),
        },
        {"type": "ContainersReady", "status": ready, "lastTransitionTime": changed},
        {"type": "Ready", "status": ready, "lastTransitionTime": changed},
    ]


def pods(swarm: ClusterView) -> Iterator[Object]:
    return pods_of(swarm, swarm.sources("tasks"))


def pods_of(swarm: ClusterView, tasks: Iterable[Task]) -> Iterator[Object]:
    for task in tasks:
        service = swarm.service(task.service_id)
        if service is not None and is_listed(swarm, service, task):
            yield pod(swarm, service, task)


def is_listed(swarm: ClusterView, service: Service, task: Task) -> bool:
    """Return whether a task appears as a pod. Of several with one name, only the oldest does."""
    if not _exists(service, task):
        return False
    if not task.name or POD_UID_ANNOTATION in service.spec.annotations:
        return True  # a stored Pod is one object, whichever task runs it
    return not any(
        oldest_first(other) < oldest_first(task) and _exists(service, other)
        for other in swarm.by("tasks", "name", task.name)
    )


def _exists(service: Service, task: Task) -> bool:
    """Return whether Kubernetes would still have the pod: it was not replaced or scaled away."""
    if task.desired_state == TASK_STATE_REMOVE:
        return is_live(task)
    return is_live(task) or occupies_slot(task) or (is_job(service) and not is_unstarted_pod(task))


def pod(swarm: ClusterView, service: Service, task: Task) -> Object:
    pod_template = swarm.template(task)
    identity = _identity(swarm, service, task)
    labels, annotations = _initial_metadata(task, identity, pod_template)
    if task.HasField("metadata"):
        labels = with_changes(labels, task.metadata.labels)
        annotations = with_changes(annotations, task.metadata.annotations)
    node = swarm.node(task.node_id)
    meta = metadata(
        task,
        identity.name,
        namespace=swarm.namespace(service.stack_id),
        labels=labels,
        annotations=annotations,
        owner=owner_of_pod(swarm, service, pod_template),
    )
    if is_being_stopped(task):
        meta["deletionTimestamp"] = timestamp(task.updated_at_ms)
    names = omit_empty(hostname=identity.hostname, subdomain=identity.subdomain)
    spec = _pod_spec(swarm, service, task) | names
    if task.node_id:
        spec = {**spec, "nodeName": swarm.node_name(task.node_id)}
    status = pod_status(task, node.status.address if node is not None else "")
    if is_down(node) and has_node(task) and is_live(task):
        status = node_lost_status(status)
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": meta,
        "spec": spec,
        "status": status,
    }


def initial_metadata(
    swarm: ClusterView, service: Service, task: Task
) -> tuple[dict[str, str], dict[str, str]]:
    """Return the labels and annotations that a pod was created with."""
    return _initial_metadata(task, _identity(swarm, service, task), swarm.template(task))


def _initial_metadata(
    task: Task, identity: PodIdentity, template: PodTemplate
) -> tuple[dict[str, str], dict[str, str]]:
    labels, first = {**identity.labels, **template.labels}, task.spec.containers[0]
    annotations = dict(first.labels) if first.expands else {}
    if COMPLETION_INDEX_LABEL in labels:
        annotations[COMPLETION_INDEX_LABEL] = labels[COMPLETION_INDEX_LABEL]
    return labels, annotations


def _pod_spec(swarm: ClusterView, service: Service, task: Task) -> Object:
    """Return the spec from the workload's template if the pod runs that, or else the task's."""
    encoded, row = swarm.template(task).spec, swarm.stored_workload(service)
    if row is None or row.kind == "Pod":
        return encoded
    workload = _workload_spec(row.json)
    is_applied = row.observed_generation == row.generation and not row.waiting
    is_current = (
        is_applied and task.spec_version == service.spec_version and not workload.get("paused")
    )
    spec: Object = workload["template"]["spec"] if is_current else encoded
    claims = [claim["metadata"]["name"] for claim in workload.get("volumeClaimTemplates", ())]
    return (
        _with_own_claims(spec, claims, row.name, pod_name(swarm, service, task)) if claims else spec
    )


@lru_cache(maxsize=256)
def _workload_spec(stored: bytes) -> Object:
    """The result is shared by all pods of the workload. Do not modify it."""
    spec: Object = json.loads(stored)["spec"]
    return spec


def _with_own_claims(spec: Object, claims: list[str], owner: str, pod_name: str) -> Object:
    """Return the spec of a StatefulSet's pod, with its own claim for each claim template."""
    result = copy.deepcopy(spec)
    encoded_names = {f"{owner}-{claim}": claim for claim in claims}
    renamed: dict[str, str] = {}
    volumes = [
        {"name": claim, "persistentVolumeClaim": {"claimName": f"{claim}-{pod_name}"}}
        for claim in claims
    ]
    for volume in result.get("volumes", ()):
        source = volume.get("persistentVolumeClaim", {}).get("claimName")
        if source in encoded_names:
            renamed[volume["name"]] = encoded_names[source]
        elif volume["name"] not in claims:
            volumes.append(volume)
    for container in (*result.get("initContainers", ()), *result["containers"]):
        for mount in container.get("volumeMounts", ()):
            mount["name"] = renamed.get(mount["name"], mount["name"])
    return result | {"volumes": volumes}


def pod_name(swarm: ClusterView, service: Service, task: Task) -> str:
    return _identity(swarm, service, task).name


def _identity(swarm: ClusterView, service: Service, task: Task) -> PodIdentity:
    """Only Kubernetes pods have a stored identity; that of other tasks is computed."""
    if task.HasField("pod"):
        return task.pod
    namespace = swarm.namespace(service.stack_id)
    return pod_identity(service, task, namespace, swarm.template(task).hash, swarm.uid(service))
