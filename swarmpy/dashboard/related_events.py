"""Finds the events that explain what happened to a service, a task or a node.

A graph marks them, and the Events tab beside it lists the same ones.
"""

from collections.abc import Iterable
from typing import Any

from swarmpy.core.model.events import event_matches
from swarmpy.core.model.task import should_run
from swarmpy.core.model.volumes import mounted_volumes
from swarmpy.core.routes.hosts.host_certificates import hosts_to_certify
from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.endpoints import balancers_of, routes_of
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_WARNING, Event, Service, Task


def events_of(state: SwarmState, reference: str) -> list[Event]:
    """Return the events of the object with this ID or name, and of its parts. "" selects all.

    A service or a task also gets the events of what it depends on, such as routes and volumes,
    and the warnings of its nodes. All three get the warnings about the whole swarm.
    """
    events: list[Event] = list(state.tables["events"].values())
    related_ids: set[str] = set()
    if service := state.services.get(reference) or state.service_named(reference):
        reference = service.spec.name
        related_ids = _dependency_events(state, service, events)
        related_ids |= _host_warnings(state.tasks_of(service), events)
    elif task := state.tasks.get(reference):
        related_ids = _host_warnings([task], events)
        if service := state.services.get(task.service_id):
            during = [event for event in events if _was_assigned(task, event)]
            related_ids |= _dependency_events(state, service, during)
    elif reference in state.nodes:
        related_ids = {event.id for event in events if _is_swarm_warning(event)}
    return [event for event in events if event.id in related_ids or event_matches(event, reference)]


def _dependency_events(state: SwarmState, service: Service, events: Iterable[Event]) -> set[str]:
    """Return the IDs of the events of a service itself, its stack, its traffic and its data."""
    routes = routes_of(state, service)
    mounted = set(mounted_volumes(service.spec.task))
    volumes = [
        row
        for row in state.tables["volumes"].values()
        if row.service_id == service.id or row.spec.name in mounted
    ]
    rows: list[Any] = [service, *routes, *balancers_of(state, service), *volumes]
    object_ids = {row.id for row in rows}
    if service.stack_id:
        object_ids.add(service.stack_id)
    certificates = {*hosts_to_certify(routes), *(route.spec.tls.secret for route in routes)}
    found = set()
    for event in events:
        is_its_certificate = event.kind == "certificate" and event.object_name in certificates
        if event.object_id in object_ids or is_its_certificate:
            found.add(event.id)
    return found


def _host_warnings(tasks: Iterable[Task], events: Iterable[Event]) -> set[str]:
    """Return the IDs of the warnings about the swarm, and about nodes while they had the tasks."""
    tasks_by_node: dict[str, list[Task]] = {}
    for task in tasks:
        if task.node_id:
            tasks_by_node.setdefault(task.node_id, []).append(task)
    found = set()
    for event in events:
        has_task = any(_was_assigned(one, event) for one in tasks_by_node.get(event.object_id, ()))
        if _is_swarm_warning(event) or (has_task and event.level == EVENT_LEVEL_WARNING):
            found.add(event.id)
    return found


def _is_swarm_warning(event: Event) -> bool:
    return event.kind == "cluster" and event.level == EVENT_LEVEL_WARNING


def _was_assigned(task: Task, event: Event) -> bool:
    """Return whether an event happened between a task's creation and its replacement."""
    if event.created_at_ms < task.created_at_ms:
        return False
    return should_run(task) or event.created_at_ms <= task.updated_at_ms
