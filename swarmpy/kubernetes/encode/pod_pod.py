"""Pods: each task that runs, or may yet, and those of jobs that are over.

A pod's name ends with the last letters of its task's id, so whoever takes its place has another
name, as in Kubernetes. Tasks of stateful services, and those without a service's care, keep theirs.
"""

from __future__ import annotations

from collections.abc import Iterator

from swarmpy.core.model.kind import DEPLOYMENT, JOB, kind_of
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import is_job
from swarmpy.core.model.task import has_node, is_being_stopped, is_live, keeps_slot
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.metadata import metadata, timestamp
from swarmpy.kubernetes.encode.owner import owner_of_pod
from swarmpy.kubernetes.encode.pod_status import last_heard, pod_status
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.types_pb2 import TASK_STATE_REMOVE

ID_LETTERS = 5


def pods(swarm: Swarm) -> Iterator[Object]:
    for task in swarm.rows("tasks"):
        service = swarm.service(task.service_id)
        if service is not None and is_shown(service, task):
            yield pod(swarm, service, task)


def is_shown(service: Service, task: Task) -> bool:
    """Say whether Kubernetes would still have it: what was replaced or scaled away is forgotten."""
    if task.desired_state == TASK_STATE_REMOVE:
        return is_live(task)
    return is_live(task) or keeps_slot(task) or is_job(service)


def pod(swarm: Swarm, service: Service, task: Task) -> Object:
    made_like = swarm.template(task)
    labels = dict(made_like.labels)
    kind = kind_of(service)
    if kind == DEPLOYMENT:
        labels["pod-template-hash"] = made_like.hash
    elif kind == JOB:
        labels["job-name"] = swarm.name(service.spec.name, service.stack_id)
    node = swarm.node(task.node_id)
    about = metadata(
        task,
        pod_name(swarm, service, task),
        namespace=swarm.namespace(service.stack_id),
        labels=labels,
        owner=owner_of_pod(swarm, service, made_like),
    )
    if is_being_stopped(task):
        about["deletionTimestamp"] = timestamp(task.updated_at_ms)
    spec = made_like.spec
    if task.node_id:
        spec = {**spec, "nodeName": swarm.node_name(task.node_id)}
    status = pod_status(task, node.status.address if node is not None else "")
    if is_down(node) and has_node(task) and is_live(task):
        status = last_heard(status)
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": about,
        "spec": spec,
        "status": status,
    }


def pod_name(swarm: Swarm, service: Service, task: Task) -> str:
    if task.name:
        return swarm.name(task.name, service.stack_id)
    name = swarm.name(service.spec.name, service.stack_id)
    if kind_of(service) == DEPLOYMENT:
        name = f"{name}-{swarm.template(task).hash}"
    return f"{name}-{task.id[-ID_LETTERS:]}"
