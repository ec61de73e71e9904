"""Encodes swarm events as Kubernetes Events, and converts Events between their two API groups."""

import copy
import re
from collections.abc import Iterator

from swarmpy.core.model.kubernetes.kubernetes_object import TABLE, object_of
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.service import API_VERSION, kind_of
from swarmpy.core.model.task import has_node
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.columns import field_text
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import format_age, metadata, parse_timestamp, timestamp
from swarmpy.kubernetes.encode.pods.pod import is_listed, pod_name
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_WARNING, Event, Task
from swarmpy.pb.types_pb2 import CONTAINER_STATE_RUNNING

_KINDS = {"node": "Node", "cron job": "CronJob", "volume": "PersistentVolume"}
_VERSIONS = {**API_VERSION, "CronJob": "batch/v1"}
EVENTS_VERSION = "events.k8s.io/v1"
_CORE_NAMES = {
    "regarding": "involvedObject",
    "note": "message",
    "reportingController": "reportingComponent",
    "deprecatedCount": "count",
    "deprecatedFirstTimestamp": "firstTimestamp",
    "deprecatedLastTimestamp": "lastTimestamp",
    "deprecatedSource": "source",
}
"""The fields of events.k8s.io that have another name in the core group."""
_EVENTS_NAMES = {core: name for name, core in _CORE_NAMES.items()}


def events(swarm: ClusterView) -> Iterator[Object]:
    computed = (event for task in swarm.sources("tasks") for event in _start_events(swarm, task))
    for event in sorted((*swarm.sources("events"), *computed), key=lambda one: one.created_at_ms):
        namespace, involved = swarm.namespace(event.stack_id), _recorded_object(event)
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
            if row.json:
                involved["apiVersion"] = object_of(row)["apiVersion"]
        yield _event(event, namespace, involved)


def _start_events(swarm: ClusterView, task: Task) -> Iterator[Event]:
    """Yield the Normal events of a Kubernetes pod.

    They are computed from its status and not stored, so they take no place from a warning. None of
    them ever changes, which is why their version is constant.
    """
    if not (has_node(task) and follows_kubernetes_rules(task.spec)):
        return
    service = swarm.service(task.service_id)
    if service is None or not is_listed(swarm, service, task):
        return
    found = {"scheduled": (task.created_at_ms, "Scheduled", "assigned to a node")}
    for index, status in enumerate(task.status.containers):
        if status.state == CONTAINER_STATE_RUNNING or (status.run_id and not status.start_failed):
            at_ms = status.started_at_ms
            found[f"{index}-{at_ms}"] = at_ms, "Started", f"started container {status.name}"
    for key, (at_ms, reason, message) in found.items():
        yield Event(
            id=f"{task.id}-{key}", version=1, created_at_ms=at_ms, kind="task", object_id=task.id,
            reason=reason, message=message,
        )  # fmt: skip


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
            "apiVersion": _VERSIONS.get(involved["kind"], "v1"),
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


def convert_event(event: Object, api_version: str) -> Object:
    """Return a copy of an Event in the other API group."""
    names = _EVENTS_NAMES if api_version == EVENTS_VERSION else _CORE_NAMES
    converted = {names.get(name, name): value for name, value in copy.deepcopy(event).items()}
    return converted | {"apiVersion": api_version}


def core_field_selector(selector: str) -> str:
    """Return a field selector of either API group with the field paths of the core form."""
    paths = _CORE_NAMES | {"source": "source.component"}
    pattern = r"(?<![^,])(regarding(?=\.)|(?:reportingController|source)(?=[!=]))"
    return re.sub(pattern, lambda match: paths[match[1]], selector)


def last_seen(event: Object) -> str:
    """Return the time of an Event's latest occurrence. Clients fill in different fields."""
    paths = (
        "series.lastObservedTime", "lastTimestamp", "eventTime", "firstTimestamp",
        "metadata.creationTimestamp",
    )  # fmt: skip
    return next(filter(None, (field_text(event, *path.split(".")) for path in paths)), "")


def last_seen_s(event: Object) -> float:
    return parse_timestamp(seen) if (seen := last_seen(event)) else 0.0


def _involved(event: Object, _now_s: float) -> str:
    kind, name = (field_text(event, "involvedObject", field) for field in ("kind", "name"))
    return f"{kind.lower()}/{name}" if name else kind.lower()


def message_of(event: Object) -> str:
    """Return the message as one line without control characters."""
    return " ".join(re.sub(r"[\x00-\x1f\x7f-\x9f]", " ", field_text(event, "message")).split())


EVENT_COLUMNS = (
    Column("LAST SEEN", lambda event, now_s: format_age(last_seen(event), now_s)),
    Column("TYPE", lambda event, _: field_text(event, "type")),
    Column("REASON", lambda event, _: field_text(event, "reason")),
    Column("OBJECT", _involved),
    Column("MESSAGE", lambda event, _: message_of(event)),
)
