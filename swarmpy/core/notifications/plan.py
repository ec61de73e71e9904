"""Decides which messages a receiver gets, from the tracked problems and what it has been sent."""

from collections.abc import Callable, Collection, Iterable, Sequence
from copy import copy
from functools import partial
from itertools import starmap
from typing import Final, NamedTuple

from swarmpy.core.notifications.receivers import all_states, keeps_incidents, matches
from swarmpy.core.notifications.text import Writer
from swarmpy.core.notifications.tracker import Key, Tracker, key_of
from swarmpy.pb.monitoring_pb2 import (
    SEVERITY_CRITICAL,
    SEVERITY_OK,
    SEVERITY_WARNING,
    HealthProblem,
)
from swarmpy.pb.notifications_pb2 import Notification, Receiver, ReceiverState
from swarmpy.pb.objects_pb2 import Event

REPORTED_MAX: Final = 1000
INCIDENTS_MAX: Final = 20
"""Each is a request and may page someone. PagerDuty accepts about 120 requests a minute."""
EVENT_LATE_MS: Final = 15_000
"""An older event is no longer an alarm, unless it has left a problem."""
QUEUE_MAX: Final = 20
QUEUED_MAX_MS: Final = 3_600_000

EVENT_SEVERITIES: Final = {
    "RevisionFailed": SEVERITY_WARNING,
    "RollingBack": SEVERITY_WARNING,
    "RolloutPaused": SEVERITY_WARNING,
    "VolumeFailedOver": SEVERITY_CRITICAL,
}
"""The events that are announced each time, even if their problem is brief or already known."""

DEPLOYED: Final = "Deployed"

_OVERFLOW: Final = HealthProblem(
    reason="TooManyProblems",
    kind="cluster",
    name="swarm",
    cause="further problems are not announced",
    remedy="swarmpy status",
)
_UNTRACKED: Final = frozenset({*EVENT_SEVERITIES, _OVERFLOW.reason})


class Occurrence(NamedTuple):
    """An event in the form of a problem."""

    version: int
    problem: HealthProblem
    at_ms: int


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
    return Occurrence(event.version, problem, event.created_at_ms)


def plan_messages(
    receiver: Receiver, tracker: Tracker, occurrences: Sequence[Occurrence], writer: Writer
) -> ReceiverState:
    """Return the receiver's next state. Repeating it with the result changes nothing.

    New problems share one message, and so do ends, unless the receiver keeps incidents.
    """
    state, has_incidents = copy(receiver.state), keeps_incidents(receiver)
    limit = INCIDENTS_MAX if has_incidents else REPORTED_MAX
    reported = {key_of(item): item for item in receiver.state.reported}

    def is_over(event: HealthProblem, at_ms: int) -> bool:
        is_late = has_incidents or writer.now_ms - at_ms > EVENT_LATE_MS
        return is_late and not tracker.is_present(event)

    events = _withdraw(state, reported, tracker, is_over, has_incidents)
    overflow = reported.pop(key_of(_OVERFLOW), None)
    ended = _remove_ended(reported, tracker)
    new = _add_due(reported, receiver, tracker, limit)
    for version, problem, at_ms in () if tracker.is_grouping else occurrences:
        if version > receiver.state.event_index and matches(receiver, problem):
            state.event_index = max(state.event_index, version)
            events.append((problem, at_ms))
    for event in (event for event, at_ms in events if not is_over(event, at_ms)):
        new[key_of(event)] = _add_occurrence(reported, event, tracker)

    left_out = [
        track
        for track in (tracker if len(reported) >= limit else ())
        if matches(receiver, track.problem) and key_of(track.problem) not in reported
    ]
    severity = max((track.problem.severity for track in left_out if track.is_due), default=0)
    if severity > (overflow.severity if overflow else 0):
        overflow = new[key_of(_OVERFLOW)] = _changed(_OVERFLOW, severity=severity)
    elif overflow and not left_out:
        ended.append(overflow)
        overflow = None

    del state.reported[:]
    state.reported.extend(map(_without_text, (*reported.values(), *filter(None, [overflow]))))
    if has_incidents:
        alarms = (_about(writer.incident(one, is_open=True), [one]) for one in new.values())
        queue_by_incident(state, *(writer.incident(one, is_open=False) for one in ended), *alarms)
    else:
        _add_deployments(state, receiver, occurrences, writer)
        over = [_changed(event, remedy="") for event, at_ms in events if is_over(event, at_ms)]
        state.queue.extend([writer.earlier(over)] if over else ())
        state.queue.extend([writer.resolved(ended)] if ended else ())
        state.queue.extend([_about(writer.problems(new.values()), new.values())] if new else ())
        _drop_surplus(state, writer.now_ms)
    return state


def _add_deployments(
    state: ReceiverState, receiver: Receiver, occurrences: Sequence[Occurrence], writer: Writer
) -> None:
    since_ms, names = receiver.deployments_since_ms, receiver.namespaces
    found = [x for x in occurrences if since_ms and x.problem.reason == DEPLOYED]
    found = [x for x in found if not names or x.problem.name in names]
    if new := [
        x for _, x, at_ms in found if at_ms > max(since_ms, state.deployed_at_ms.get(x.name, 0))
    ]:
        state.queue.append(writer.deployed(new))
        state.deployed_at_ms.clear()
        state.deployed_at_ms.update({x.name: at_ms for _, x, at_ms in found})


def queue_by_incident(state: ReceiverState, *messages: Notification) -> None:
    """Keep only the last message of each incident, alarms first. These messages do not expire."""
    latest = {message.incident: message for message in (*copy(state).queue, *messages)}
    del state.queue[:]
    state.queue.extend(sorted(latest.values(), key=lambda one: -one.severity)[:REPORTED_MAX])


def _about(message: Notification, problems: Iterable[HealthProblem]) -> Notification:
    message.problems.extend(
        p if p.reason in EVENT_SEVERITIES else _without_text(p) for p in problems
    )
    return message


def _withdraw(
    state: ReceiverState,
    reported: dict[Key, HealthProblem],
    tracker: Tracker,
    is_over: Callable[[HealthProblem, int], bool],
    has_incidents: bool,
) -> list[tuple[HealthProblem, int]]:
    """Remove the undelivered alarms that are no longer true, and return their events.

    Their problems are announced again while they are present, and get their Resolved in any case,
    because an attempt that seemed to fail may have arrived.
    """
    events, keys = [], set[Key]()
    if has_incidents and (state.dropped or not all(one.incident for one in state.queue)):
        keys, state.dropped = set(reported), 0  # release 0.3 has left messages without a key
    for message in copy(state).queue:
        own = [(p, message.created_at_ms) for p in message.problems if p.reason in EVENT_SEVERITIES]
        tracked = (p for p in message.problems if p.reason not in _UNTRACKED)
        is_true = all(tracker.is_present(p, p.severity) for p in tracked)
        if not is_true or any(starmap(is_over, own)) or (has_incidents and not message.incident):
            events += own
            keys.update(map(key_of, message.problems))
            state.queue.remove(message)
    reported.update(
        {k: _changed(reported[k], severity=SEVERITY_OK) for k in keys & reported.keys()}
    )
    return events


def _remove_ended(reported: dict[Key, HealthProblem], tracker: Tracker) -> list[HealthProblem]:
    """A problem that is no longer critical is lowered, so that its next rise is announced."""
    ended = []
    for key, problem in list(reported.items()) if tracker.knows_ends else ():
        if tracker.find(problem) is None:
            ended.append(reported.pop(key))
        elif problem.severity and tracker.find(problem, problem.severity) is None:
            reported[key] = _changed(problem, severity=SEVERITY_WARNING)
    return ended


def _add_due(
    reported: dict[Key, HealthProblem], receiver: Receiver, tracker: Tracker, limit: int
) -> dict[Key, HealthProblem]:
    """A rise in severity has its own delay, unless the problem is announced for the first time.

    A consequence opens no incident while the receiver has one for its cause that is as severe.
    """
    new = {}
    matching = [track for track in tracker if matches(receiver, track.problem)]
    causes = {(one.problem.id, one.severity) for one in matching if keeps_incidents(receiver)}
    for track in sorted(matching, key=lambda track: -track.problem.severity):
        problem, key = track.problem, key_of(track.problem)
        if not (track.is_due and track.severity >= receiver.severity):
            continue
        known = reported.get(key)
        is_news = track.severity > known.severity if known else len(reported) < limit
        is_explained = track.caused_by and (track.caused_by, problem.severity) in causes
        if is_news and tracker.is_present(problem, track.severity) and not is_explained:
            reported[key] = new[key] = problem
    return new


def _add_occurrence(
    reported: dict[Key, HealthProblem], event: HealthProblem, tracker: Tracker
) -> HealthProblem:
    """If an event has left a problem, take its remedy, and do not announce that problem again."""
    if (track := tracker.find(event)) is None or not tracker.is_present(event):
        return event
    if len(reported) < REPORTED_MAX:
        reported[key_of(event)] = track.problem
    severity = max(event.severity, track.problem.severity)
    return _changed(event, remedy=track.problem.remedy, severity=severity)


def _drop_surplus(state: ReceiverState, now_ms: int) -> None:
    queue = state.queue
    while len(queue) > QUEUE_MAX or (queue and now_ms - queue[0].created_at_ms > QUEUED_MAX_MS):
        del queue[0]
        state.dropped += 1


def _changed(problem: HealthProblem, **fields: object) -> HealthProblem:
    changed = copy(problem)
    for name, value in fields.items():
        setattr(changed, name, value)
    return changed


_without_text: Final = partial(_changed, cause="", remedy="")


def is_healthy_for(
    receiver: Receiver, problems: Iterable[HealthProblem], receivers: Collection[Receiver]
) -> bool:
    """Return whether a heartbeat is sent. Two that fail must not block each other's recovery."""
    if receiver.ignores_problems:
        general = (one for one in receivers if not (one.heartbeat or one.namespaces))
        errors = [state.error for one in general for state in all_states(one).values()]
        return not (errors and all(errors))
    heartbeat_ids = {one.id for one in receivers if one.heartbeat}
    return not any(matches(receiver, item) and item.id not in heartbeat_ids for item in problems)
