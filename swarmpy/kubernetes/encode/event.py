"""Encodes swarm events as Kubernetes Events."""

from __future__ import annotations

from collections.abc import Iterator

from swarmpy.core.model.service import kind_of
from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE, Object, Swarm
from swarmpy.kubernetes.encode.metadata import metadata, timestamp
from swarmpy.kubernetes.encode.pod import pod_name
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_WARNING, Event

_KINDS = {"node": "Node", "cron job": "CronJob", "volume": "PersistentVolume"}


def events(swarm: Swarm) -> Iterator[Object]:
    tasks = {task.id: task for task in swarm.rows("tasks")}
    for row in sorted(swarm.rows("events"), key=lambda row: row.created_at_ms):
        namespace, involved = DEFAULT_NAMESPACE, _plainly(row)
        task = tasks.get(row.object_id)
        service = swarm.service(task.service_id if task is not None else row.object_id)
        if service is not None:
            namespace = swarm.namespace(service.stack_id)
            is_pod = task is not None
            involved = {
                "kind": "Pod" if is_pod else kind_of(service),
                "name": pod_name(swarm, service, task)
                if task is not None
                else swarm.name(service.spec.name, service.stack_id),
            }
        yield _event(row, namespace, involved)


def _plainly(row: Event) -> Object:
    """Return the involved object as the event recorded it, for a deleted or cluster-
    scoped object.
    """
    kind = _KINDS.get(row.kind) or ("Pod" if row.kind == "task" else row.kind.capitalize())
    return {"kind": kind, "name": row.object_name or row.object_id}


def _event(row: Event, namespace: str, involved: Object) -> Object:
    when = timestamp(row.created_at_ms)
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": metadata(row, f"{involved['name']}.{row.id}", namespace=namespace),
        "involvedObject": {**involved, "namespace": namespace, "uid": row.object_id},
        "type": "Warning" if row.level == EVENT_LEVEL_WARNING else "Normal",
        "reason": row.reason,
        "message": row.message,
        "source": {"component": "swarmpy"},
        "firstTimestamp": when,
        "lastTimestamp": when,
        "count": 1,
    }
