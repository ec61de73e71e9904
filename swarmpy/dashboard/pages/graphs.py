"""The metrics of a service, task or node in a range of time, and what happened in it."""

import math
from collections.abc import Iterable, Iterator, Sequence
from copy import deepcopy
from typing import Final

from swarmpy.core.model.events import SERVICE_UPDATED, STACK_DEPLOYED
from swarmpy.core.model.pod import all_containers
from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.related_events import events_of
from swarmpy.dashboard.views import Json, View, ViewContext
from swarmpy.errors import InvalidInput
from swarmpy.pb.metric_history_pb2 import MetricHistory, MetricSeries
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_WARNING, Event, Node, Revision, Service, Task

HOUR_MS: Final = 3_600_000
RANGES_MS: Final = {
    "hour": HOUR_MS,
    "day": 24 * HOUR_MS,
    "week": 7 * 24 * HOUR_MS,
    "month": 31 * 24 * HOUR_MS,
}
SAMPLE_MS: Final = 30_000
GAP_STEPS: Final = 1.9
"""Values that are more steps apart than this are not connected. A round of samples can be late."""
REFRESH_S: Final = 15.0
ROLLOUT_KINDS: Final = {"RolloutCompleted": "deployment", "RolledBack": "rollback"}
"""The kinds of mark for the events that end a rollout."""
NEW_REVISION: Final = frozenset({STACK_DEPLOYED, SERVICE_UPDATED, "RollingBack"})
"""The reasons of the events that are written together with a revision, and so have its time."""


async def graphs(ctx: ViewContext) -> Json:
    """Return the times, and the means and peaks of each field that has values. A gap is null."""
    name = ctx.params.text("range", "hour")
    if name not in RANGES_MS:
        raise InvalidInput(f"invalid range {name!r}: expected one of {', '.join(RANGES_MS)}")
    since_ms = ctx.now_ms - RANGES_MS[name]
    history = await ctx.client.metric_history(
        service=ctx.params.text("service", ""),
        task=ctx.params.text("task", ""),
        node=ctx.params.text("node", ""),
        since_ms=since_ms,
    )
    step_ms = history.step_ms or SAMPLE_MS
    positions = dict(_positions(history, step_ms))
    return {
        "since_ms": since_ms,
        "until_ms": since_ms + RANGES_MS[name],
        "step_ms": step_ms,
        "at_ms": list(positions),
        "values": _columns(history.series, list(positions.values())),
        "peaks": _columns(history.peaks, list(positions.values())) if step_ms > SAMPLE_MS else {},
        "warnings": list(history.warnings),
    }


def _positions(history: MetricHistory, step_ms: int) -> Iterator[tuple[int, int | None]]:
    """Yield each time with its position in the series, and the start of each gap with None."""
    for position, at_ms in enumerate(history.at_ms):
        if position and at_ms - history.at_ms[position - 1] > GAP_STEPS * step_ms:
            yield history.at_ms[position - 1] + step_ms, None
        yield at_ms, position


def _columns(found: Iterable[MetricSeries], positions: Sequence[int | None]) -> Json:
    return {
        field.name: [None if one is None else _rounded(column[one]) for one in positions]
        for series in found
        for field, column in series.ListFields()
        if not isinstance(column, str)
    }


def _rounded(value: float) -> float | None:
    return float(f"{value:.5g}") if math.isfinite(value) else None


async def graph_marks(ctx: ViewContext) -> Json:
    """List the deployments, rollbacks and problems of a service, task or node, oldest first."""
    state = ctx.state
    subject: Service | Task | Node
    if reference := ctx.params.text("service", ""):
        subject = state.service(reference)
    elif reference := ctx.params.text("task", ""):
        subject = state.task(reference)
    else:
        subject = state.node(ctx.params.text("node"))
    # A removed service may have had the same name.
    events = [
        row for row in events_of(state, subject.id) if row.created_at_ms >= subject.created_at_ms
    ]
    marks = []
    if isinstance(subject, Service):
        marks = _rollout_marks(state, subject, events)
    for event in events:
        if event.level == EVENT_LEVEL_WARNING and event.reason not in ROLLOUT_KINDS:
            text = f"{event.object_name}: {event.message}"
            marks.append(_mark(event.created_at_ms, "problem", text, event.id))
    return {"marks": sorted(marks, key=lambda mark: mark["at_ms"])}


def _rollout_marks(state: SwarmState, service: Service, events: Sequence[Event]) -> list[Json]:
    """Only the latest revisions are kept, so earlier rollouts are taken from the events."""
    revisions = [row for row in state.tables["revisions"].values() if row.service_id == service.id]
    revisions.sort(key=lambda row: row.number)
    announcements = {row.created_at_ms: row.id for row in events if row.reason in NEW_REVISION}
    marks: list[Json] = []
    earlier: list[object] = []
    for revision in revisions:
        version = _version_of(revision)
        has_returned = version in earlier and version != earlier[-1]
        earlier.append(version)
        kind = "rollback" if has_returned else "deployment"
        author = f" by {revision.deployed_by}" if revision.deployed_by else ""
        text = f"Service revision {revision.number}{author}: {revision.reason}"
        at_ms = revision.created_at_ms
        marks.append(_mark(at_ms, kind, text, announcements.get(at_ms, "")))
    first_ms = revisions[0].created_at_ms if revisions else math.inf
    marks += [
        _mark(event.created_at_ms, ROLLOUT_KINDS[event.reason], event.message, event.id)
        for event in events
        if event.reason in ROLLOUT_KINDS and event.created_at_ms < first_ms
    ]
    return marks


def _version_of(revision: Revision) -> object:
    """Return what a revision runs. A rollback gives restored configs and secrets new ids."""
    task = deepcopy(revision.spec.task)
    for container in all_containers(task):
        for reference in (*container.configs, *container.secrets):
            reference.ClearField("id")
    return task, dict(revision.image_digests)


def _mark(at_ms: int, kind: str, text: str, event_id: str) -> Json:
    return {"at_ms": at_ms, "kind": kind, "text": text, "event": event_id}


VIEWS = {
    "graphs": View(graphs, refresh_s=REFRESH_S),
    "graph_marks": View(graph_marks, ("events", "revisions"), throttle_s=2),
}
