"""Decides which messages a receiver gets, from the tracked problems and what it has been sent."""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from typing import Final, NamedTuple

from swarmpy.core.notifications.receivers import matches
from swarmpy.core.notifications.text import Writer
from swarmpy.core.notifications.tracker import Key, Tracker, key_of
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING, HealthProblem
from swarmpy.pb.notifications_pb2 import Receiver, ReceiverState
from swarmpy.pb.objects_pb2 import Event

REPORTED_MAX: Final = 1000
QUEUE_MAX: Final = 20
QUEUED_MAX_MS: Final = 3_600_000

EVENT_SEVERITIES: Final = {
    "RevisionFailed": SEVERITY_WARNING,
    "RollingBack": SEVERITY_WARNING,
    "RolloutPaused": SEVERITY_WARNING,
    "VolumeFailedOver": SEVERITY_CRITICAL,
}
"""The events that are announced each time, even if their problem is brief or already known."""

_OVERFLOW: Final = HealthProblem(
    reason="TooManyProblems",
    kind="cluster",
    name="swarm",
    cause=f"problems beyond the first {REPORTED_MAX} are not announced",
    remedy="swarmpy status",
)


class Occurrence(NamedTuple):
    """An event in the form of a problem."""

    version: int
    problem: HealthProblem


def occurrence_of(event: Event, namespace: str) -> Occurrence:
    problem = HealthProblem(
        severity=EVENT_SEVERITIES[event.reason],
        reason=event.reason,
        kind=event.kind,
        id=event.object_id,
        name=event.object_name,
        namespace=namespace,
        cause=event.message,
        remedy=f"swarmpy events {event.object_name}",
    )
    return Occurrence(event.version, problem)


def plan_messages(
    receiver: Receiver, tracker: Tracker, occurrences: Sequence[Occurrence], writer: Writer
) -> ReceiverState:
    """Return the receiver's next state, with at most one message each for ends and new problems.

    Repeating it with the result changes nothing.
    """
    state = ReceiverState()
    state.CopyFrom(receiver.state)
    reported = {key_of(item): item for item in receiver.state.reported}
    overflow = reported.pop(key_of(_OVERFLOW), None)
    ended = _remove_ended(reported, tracker)
    new = _add_due(reported, receiver, tracker)
    for version, problem in () if tracker.is_grouping else occurrences:
        if version > receiver.state.event_index and matches(receiver, problem):
            state.event_index = max(state.event_index, version)
            new[key_of(problem)] = _add_occurrence(reported, problem, tracker)

    left_out = [
        track
        for track in (tracker if len(reported) >= REPORTED_MAX else ())
        if matches(receiver, track.problem) and key_of(track.problem) not in reported
    ]
    severity = max((track.problem.severity for track in left_out if track.is_due), default=0)
    if severity > (overflow.severity if overflow else 0):
        overflow = new[key_of(_OVERFLOW)] = _changed(_OVERFLOW, severity=severity)
    elif overflow and not left_out:
        ended.append(overflow)
        overflow = None

    del state.reported[:]
    kept = (*reported.values(), *([overflow] if overflow else ()))
    state.reported.extend(_changed(item, cause="", remedy="") for item in kept)
    if ended:
        state.queue.append(writer.resolved(ended))
    if new:
        state.queue.append(writer.problems(new.values()))
    _drop_surplus(state, writer.now_ms)
    return state


def _remove_ended(reported: dict[Key, HealthProblem], tracker: Tracker) -> list[HealthProblem]:
    """A problem that is no longer critical is lowered, so that its next rise is announced."""
    ended = []
    for key, problem in list(reported.items()) if tracker.knows_ends else ():
        if tracker.find(problem) is None:
            ended.append(reported.pop(key))
        elif tracker.find(problem, problem.severity) is None:
            reported[key] = _changed(problem, severity=SEVERITY_WARNING)
    return ended


def _add_due(
    reported: dict[Key, HealthProblem], receiver: Receiver, tracker: Tracker
) -> dict[Key, HealthProblem]:
    """A rise in severity has its own delay, unless the problem is announced for the first time."""
    new = {}
    for track in sorted(tracker, key=lambda track: -track.problem.severity):
        problem, key = track.problem, key_of(track.problem)
        if not (track.is_due and track.severity >= receiver.severity):
            continue
        known = reported.get(key)
        is_news = track.severity > known.severity if known else len(reported) < REPORTED_MAX
        if is_news and matches(receiver, problem):
            reported[key] = new[key] = problem
    return new


def _add_occurrence(
    reported: dict[Key, HealthProblem], problem: HealthProblem, tracker: Tracker
) -> HealthProblem:
    """If an event has left a problem, take its remedy, and do not announce that problem again."""
    if (track := tracker.find(problem)) is None:
        return problem
    if len(reported) < REPORTED_MAX:
        reported[key_of(problem)] = track.problem
    return _changed(problem, remedy=track.problem.remedy)


def _drop_surplus(state: ReceiverState, now_ms: int) -> None:
    queue = state.queue
    while len(queue) > QUEUE_MAX or (queue and now_ms - queue[0].created_at_ms > QUEUED_MAX_MS):
        del queue[0]
        state.dropped += 1


def _changed(problem: HealthProblem, **fields: object) -> HealthProblem:
    copy = HealthProblem()
    copy.CopyFrom(problem)
    for name, value in fields.items():
        setattr(copy, name, value)
    return copy


def is_healthy_for(
    receiver: Receiver, problems: Iterable[HealthProblem], heartbeat_ids: Container[str]
) -> bool:
    """Return whether a heartbeat is sent. Two that fail must not block each other's recovery."""
    return not any(matches(receiver, item) and item.id not in heartbeat_ids for item in problems)
