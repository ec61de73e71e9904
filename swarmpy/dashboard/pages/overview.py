"""The overview's health summary, recent deploys and events, and what the navigation shows."""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any

from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.model.events import SERVICE_UPDATED, STACK_DEPLOYED, is_in_range
from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.pages.members import administered_namespaces
from swarmpy.dashboard.pages.nodes import LIST_NODES
from swarmpy.dashboard.pages.stacks import deployable_namespaces
from swarmpy.dashboard.related_events import events_of
from swarmpy.dashboard.views import Json, View, ViewContext, paged, searched
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, HealthProblem
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_WARNING, Event, Revision

PROBLEMS_MAX = 100
RECENT = 7


async def access(ctx: ViewContext) -> Json:
    return {
        "admin": await ctx.permissions.is_admin(),
        "deploy": await ctx.may_act(EVERYTHING) or bool(await deployable_namespaces(ctx)),
        "members": await ctx.permissions.is_admin()
        or bool(await administered_namespaces(ctx, "list")),
        "nodes": await ctx.permissions.allows(LIST_NODES),
        "secrets": await _may_list_secrets(ctx),
    }


async def _may_list_secrets(ctx: ViewContext) -> bool:
    for namespace in ("", "default", *(stack.name for stack in list(ctx.state.stacks.values()))):
        question = AccessQuestion(verb="list", resource="secrets", namespace=namespace)
        if await ctx.permissions.allows(question):
            return True
    return False


async def health(ctx: ViewContext) -> Json:
    """Return the swarm's problems and notes, or only those of the object `id`."""
    found = await ctx.client.health()
    object_id = ctx.params.text("id", "")
    problems = [item for item in found.problems if object_id in {"", item.id}]
    totals = {
        field.name: getattr(found.totals, field.name) for field in found.totals.DESCRIPTOR.fields
    }
    notes = [item for item in found.notes if object_id in {"", item.id}]
    return {
        "problems": [_problem(item) for item in problems[:PROBLEMS_MAX]],
        "notes": [_problem(item) | {"tone": "info"} for item in notes[:PROBLEMS_MAX]],
        "totals": totals,
    }


def _problem(problem: HealthProblem) -> Json:
    return {
        "tone": "bad" if problem.severity == SEVERITY_CRITICAL else "warn",
        "reason": problem.reason,
        "kind": problem.kind,
        "id": problem.id,
        "name": problem.name,
        "namespace": problem.namespace,
        "cause": problem.cause,
        "remedy": problem.remedy,
    }


def _newest_first(rows: Any) -> list[Any]:
    return sorted(rows, key=lambda row: (row.created_at_ms, row.version, row.id), reverse=True)


async def activity(ctx: ViewContext) -> Json:
    """Return the latest deploys and events. Revisions from one commit count as one deploy."""
    state = ctx.state
    deploys: dict[tuple[int, str], list[Revision]] = {}
    for revision in _newest_first(state.tables["revisions"].values()):
        service = state.services.get(revision.service_id)
        if service is not None and not service.cron_job_id:
            key = (revision.created_at_ms, state.stack_name(service))
            if key not in deploys and len(deploys) == RECENT:
                break
            deploys.setdefault(key, []).append(revision)
    return {
        "deploys": [
            {
                "id": revisions[0].id,
                "at_ms": at_ms,
                "stack": stack,
                "service": state.services[revisions[0].service_id].spec.name,
                "services": len(revisions),
                "revision": revisions[0].number,
                "reason": revisions[0].reason,
                "by": revisions[0].deployed_by,
            }
            for (at_ms, stack), revisions in deploys.items()
        ],
        "events": [
            _event(state, group)
            for group in _grouped(_newest_first(state.tables["events"].values()))[:RECENT]
        ],
        "empty": not (state.services or state.tables["cron_jobs"]),
    }


def _grouped(events: Iterable[Event]) -> list[list[Event]]:
    """Group the events that have the same reason and object. A service's tasks count as one object.

    Messages are not compared, because those of a repeated failure have counts and delays.
    """
    groups: dict[object, list[Event]] = {}
    for event in events:
        subject = event.service_name or (
            event.object_id if event.kind == "node" else event.object_name
        )
        if event.reason in {STACK_DEPLOYED, SERVICE_UPDATED}:  # each names another revision
            subject = event.id
        groups.setdefault((event.kind, subject, event.reason, event.level), []).append(event)
    return list(groups.values())


def _event(state: SwarmState, group: Sequence[Event]) -> Json:
    """Describe a group by its first, newest event.

    An event outlives its object, so it links to the service of a task that is gone.
    """
    event, link = group[0], None
    name = state.hostname(event.object_id) if event.object_id in state.nodes else event.object_name
    if event.service_name and any(other.object_name != name for other in group):
        name, link = event.service_name, ["services", event.service_name]
    elif event.object_id in state.tasks:
        link = ["tasks", event.object_id]
    elif event.object_id in state.nodes:
        link = ["nodes", event.object_id]
    elif event.object_id in state.services:
        link = ["services", event.object_name]
    elif event.object_id in state.stacks:
        link = ["stacks", event.object_name]
    elif event.service_name:
        link = ["services", event.service_name]
    return {
        "id": event.id,
        "at_ms": event.created_at_ms,
        "tone": "warn" if event.level == EVENT_LEVEL_WARNING else "neutral",
        "reason": event.reason,
        "name": name,
        "count": len(group),
        "first_at_ms": group[-1].created_at_ms,
        "message": event.message,
        "link": link,
    }


async def events(ctx: ViewContext) -> Json:
    """List the events that concern the `object` (an ID or a name), or all, newest first.

    `since` and `until` limit the time. Repeated events are grouped, unless `ungrouped` is set.
    """
    reference, only_warnings = ctx.params.text("object", ""), ctx.params.flag("warnings")
    since_ms, until_ms = ctx.params.number("since", 0), ctx.params.number("until", 0)
    found = _newest_first(
        row
        for row in events_of(ctx.state, reference)
        if is_in_range(row.created_at_ms, since_ms, until_ms)
        and (row.level == EVENT_LEVEL_WARNING or not only_warnings)
    )
    matching = await searched(ctx, found, _event_text)
    groups = [[row] for row in matching] if ctx.params.flag("ungrouped") else _grouped(matching)
    return await paged(ctx, groups, partial(_event, ctx.state), lambda group: _event_text(group[0]))


def _event_text(event: Event) -> str:
    return f"{event.service_name} {event.object_name} {event.reason} {event.message}"


VIEWS = {
    "access": View(access, ("stacks", "services", "cron_jobs"), throttle_s=1),
    "health": View(
        health, ("nodes", "services", "tasks", "routes"), 5, throttle_s=1, reads_state=False
    ),
    "activity": View(activity, ("revisions", "events", "services"), throttle_s=0.5),
    "events": View(events, ("events",), throttle_s=0.5),
}
