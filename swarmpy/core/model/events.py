"""Builds user-facing events, and formats the names, durations and times that appear in them."""

import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from swarmpy.core.model.protocol import format_protocol
from swarmpy.pb.objects_pb2 import (
    EVENT_LEVEL_NORMAL,
    EVENT_LEVEL_WARNING,
    CronJob,
    Event,
    LoadBalancer,
    Node,
    Route,
    Service,
    Stack,
    Task,
    TaskStatus,
    Volume,
)

STACK_DEPLOYED: Final = "StackDeployed"
SERVICE_UPDATED: Final = "ServiceUpdated"


@dataclass(frozen=True, slots=True)
class RecordEvent:
    """Action that records an event. The event's id is generated when the action is applied."""

    event: Event


def task_event(task: Task, reason: str, message: str, *, warning: bool = False) -> RecordEvent:
    """Return an event about a task. `reason` is one CamelCase word."""
    action = _record_event("task", task.id, task_name(task), reason, message, warning=warning)
    action.event.service_name = task.service_name
    return action


def service_event(
    service: Service, reason: str, message: str, *, warning: bool = False
) -> RecordEvent:
    """Return an event about a service. `reason` is one CamelCase word."""
    return _record_event("service", service.id, service.spec.name, reason, message, warning=warning)


def node_event(node: Node, reason: str, message: str, *, warning: bool = False) -> RecordEvent:
    """Return an event about a node. `reason` is one CamelCase word."""
    return _record_event(
        "node", node.id, node_name(node, node.id), reason, message, warning=warning
    )


def balancer_event(balancer: LoadBalancer, reason: str, message: str) -> RecordEvent:
    """Return a warning event about a load balancer. `reason` is one CamelCase word."""
    return _record_event(
        "load balancer", balancer.id, balancer.spec.name, reason, message, warning=True
    )


def cron_job_event(
    cron_job: CronJob, reason: str, message: str, *, warning: bool = False
) -> RecordEvent:
    """Return an event about a cron job. `reason` is one CamelCase word."""
    return _record_event(
        "cron job", cron_job.id, cron_job.spec.name, reason, message, warning=warning
    )


def route_event(route: Route, reason: str, message: str, *, warning: bool = False) -> RecordEvent:
    """Return an event about a route. `reason` is one CamelCase word."""
    return _record_event("route", route.id, route.spec.name, reason, message, warning=warning)


def volume_event(
    volume: Volume, reason: str, message: str, *, warning: bool = False
) -> RecordEvent:
    """Return an event about a volume. `reason` is one CamelCase word."""
    action = _record_event("volume", volume.id, volume.spec.name, reason, message, warning=warning)
    action.event.stack_id = volume.stack_id  # the volume may not be stored yet
    return action


def stack_event(stack: Stack, reason: str, message: str, *, warning: bool = False) -> RecordEvent:
    """Return an event about a stack. `reason` is one CamelCase word."""
    action = _record_event("stack", stack.id, stack.name, reason, message, warning=warning)
    action.event.stack_id, action.event.stack_name = stack.id, stack.name
    return action


def event_matches(event: Event, reference: str) -> bool:
    """Return whether an event is about the object with this id or name, or about a part of it.

    The parts of a stack are its objects, those of a service its tasks, and those of a cron job its
    runs. "" matches every event.
    """
    return reference in {
        "",
        event.object_id,
        event.object_name,
        event.service_id,
        event.service_name,
        event.parent_name,
        event.stack_id,
        event.stack_name,
    }


def is_in_range(at_ms: int, since_ms: int, until_ms: int) -> bool:
    """Return whether a time is in a range that includes both ends. 0 leaves an end open."""
    return since_ms <= at_ms and (not until_ms or at_ms <= until_ms)


def task_name(task: Task, hostnames: Mapping[str, str] | None = None) -> str:
    """Return a task's display name: "web.2", "agent@host-1" (global) or "db-0" (named task).

    The node id is used if `hostnames` does not have the node.
    """
    if task.name:
        return task.name
    if task.slot:
        return f"{task.service_name}.{task.slot}"
    return f"{task.service_name}@{(hostnames or {}).get(task.node_id, task.node_id)}"


def node_name(node: Node | None, node_id: str) -> str:
    """Return a node's hostname, or its id if the node was removed or has no hostname."""
    return (node.description.hostname if node is not None else "") or node_id


def node_display_name(node: Node) -> str:
    """Return a node's hostname, or its id if it has not reported one yet."""
    return node_name(node, node.id)


def start_hint(node: Node | None, node_id: str) -> str:
    """Return the remedy that brings back a node that is not ready. Its host may still be up."""
    name = node_name(node, node_id)
    if node is not None and node.status.engine_silence:
        return f"start the Docker Engine of {name}; on that host, run: systemctl restart docker"
    return f"start {name}"


def down_node_hint(node: Node | None, node_id: str) -> str:
    """Return both remedies for a node that is not ready. The one that loses nothing comes first."""
    return f"{start_hint(node, node_id)}; {lost_node_hint(node, node_id)}"


def lost_node_hint(node: Node | None, node_id: str) -> str:
    """Return the remedy for a node that does not return. Only storage/what_if.py has the steps."""
    command = shlex.join(("swarmpy", "node", "what-if", node_name(node, node_id)))
    return f"if it is permanently lost, follow the steps of: {command}"


def removed_node_hint(node_id: str) -> str:
    """Return the remedy for data on a removed node. The step that loses nothing comes first."""
    command = f"swarmpy machine add --replace {node_id} USER@HOST"
    return f"add its host again, which keeps the data: {command}; {lost_node_hint(None, node_id)}"


def port_name(protocol: int, number: int) -> str:
    """Format a port: "8080/tcp"."""
    return f"{number}/{format_protocol(protocol)}"


def describe_failing_check(status: TaskStatus) -> str:
    """Name a task's failing health check, its origin and its last output; "" if it has none."""
    if not status.failing_checks:
        return ""
    check = status.failing_checks[0]
    owner = "the image's" if check.is_from_image else "the"
    container = check.container and f" of container {check.container}"
    result = "failed" if check.since_ms else "has not passed"
    output = check.output and f": {check.output}"
    return f"{owner} health check{container} {result} ({check.command}){output}"


def termination_reason(task: Task) -> str:
    """Return a one-line description of why a task terminated."""
    if task.status.error:
        return task.status.error
    if task.status.exited:
        from swarmpy.core.container.messages import describe_exit_code  # noqa: PLC0415

        return describe_exit_code(task.status.exit_code)
    return task.status.message or "terminated"


def format_ms_as_seconds(milliseconds: float) -> str:
    """Format a duration in seconds: "0.5 s", "64 s"."""
    return f"{milliseconds / 1000:g} s"


def format_utc_time(time_ms: int) -> str:
    """Format a time in UTC: "2026-11-25 21:30:00Z"."""
    return f"{datetime.fromtimestamp(time_ms / 1000, UTC):%Y-%m-%d %H:%M:%SZ}"


def _record_event(
    kind: str, object_id: str, name: str, reason: str, message: str, *, warning: bool
) -> RecordEvent:
    return RecordEvent(
        Event(
            level=EVENT_LEVEL_WARNING if warning else EVENT_LEVEL_NORMAL,
            kind=kind,
            object_id=object_id,
            object_name=name,
            reason=reason,
            message=message,
        )
    )
