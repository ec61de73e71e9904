"""Encodes swarm events as Kubernetes Events."""

from __future__ import annotations

from collections.abc import Iterator

from swarmpy.core.model.kubernetes_object import TABLE
from swarmpy.core.model.service import kind_of
from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE, ClusterView, Object
from swarmpy.kubernetes.encode.metadata import metadata, timestamp
from swarmpy.kubernetes.encode.pod import pod_name
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_WARNING, Event

_KINDS = {"node": "Node", "cron job": "CronJob", "volume": "PersistentVolume"}


def events(swarm: ClusterView) -> Iterator[Object]:
    for event in sorted(swarm.sources("events"), key=lambda event: event.created_at_ms):
        namespace, involved = DEFAULT_NAMESPACE, _recorded_object(event)
        task = swarm.find("tasks", event.object_id)
        service = swarm.service(task.service_id if task is not None else event.object_id)
        if service is not None:
            namespace = swarm.namespace(service.stack_id)
            is_pod = task is not None
            involved = {
                "kind": "Pod" if is_pod else kind_of(service),
                "name": pod_name(swarm, service, task)
                if task is not None
                else swarm.name(service.spec.name, service.stack_id),
            }
            involved["uid"] = event.object_id if is_pod else swarm.uid(service)
            if kind_of(service) == "Pod" and swarm.stored_workload(service):
                involved["uid"] = swarm.uid(service)
        elif (row := swarm.find(TABLE, event.object_id)) is not None:
            namespace, involved = row.namespace or namespace, {"kind": row.kind, "name": row.name}
        yield _event(event, namespace, involved)


def _recorded_object(event: Event) -> Object:
    """Return the involved object as the event recorded it, for a deleted or cluster-
    scoped object.
    """
    kind = _KINDS.get(event.kind) or ("Pod" if event.kind == "task" else event.kind.capitalize())
    return {"kind": kind, "name": event.object_name or event.object_id}


def _event(event: Event, namespace: str, involved: Object) -> Object:
    when = timestamp(event.created_at_ms)
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": metadata(event, f"{involved['name']}.{event.id}", namespace=namespace),
        "involvedObject": {
            **involved,
            "namespace": namespace,
            "uid": involved.get("uid", event.object_id),
        },
        "type": "Warning" if event.level == EVENT_LEVEL_WARNING else "Normal",
        "reason": event.reason,
        "message": event.message,
        "source": {"component": "swarmpy"},
        "firstTimestamp": when,
        "lastTimestamp": when,
        "count": 1,
    }
