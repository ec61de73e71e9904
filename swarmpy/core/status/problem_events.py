"""Turns successive lists of problems into the events ProblemStarted and ProblemEnded.

    present   ####  ####                 ##
    events    started         ended      started                ended
                        |-----|            |--------------------|
                        CLEAR_MS           twice that after one recent end

The stored events are the only lasting state, so a new leader continues from them.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Final

from swarmpy.core.model.events import format_utc_time
from swarmpy.pb.monitoring_pb2 import HealthProblem
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_NORMAL, EVENT_LEVEL_WARNING, Event

STARTED: Final = "ProblemStarted"
ENDED: Final = "ProblemEnded"
CLEAR_MS: Final = 60_000
CLEAR_MAX_MS: Final = 30 * 60_000
FLAP_WINDOW_MS: Final = 6 * 3600_000
CAUSE_MAX_CHARS: Final = 1000
ADMINISTRATOR_KINDS: Final = frozenset({"repository", "receiver"})
"""Only administrators may read the causes of their problems, but others may read events."""

type Key = tuple[str, str, str]


def start_event(problem: HealthProblem, stack_id: str) -> Event:
    cause = "see swarmpy status" if problem.kind in ADMINISTRATOR_KINDS else problem.cause
    return Event(
        level=EVENT_LEVEL_WARNING,
        kind=problem.kind,
        object_id=problem.id,
        object_name=problem.name,
        reason=STARTED,
        message=f"{problem.reason}: {cause[:CAUSE_MAX_CHARS]}",
        problem=problem.reason,
        stack_id=stack_id,
    )


class OpenProblems:
    """The problems whose start has been recorded, but not their end."""

    def __init__(self, stored: Iterable[Event]) -> None:
        self._starts: dict[Key, Event] = {}
        self._absent_since_ms: dict[Key, int] = {}
        self.mark_recorded(stored)

    def mark_recorded(self, events: Iterable[Event]) -> None:
        for event in events:
            if event.reason == STARTED:
                self._starts[_key(event)] = event
            elif event.reason == ENDED:
                self._starts.pop(_key(event), None)

    def observe(
        self, present: Iterable[Event], stored: Iterable[Event], now_ms: int
    ) -> list[Event]:
        """Return the events to record. `present` has the start event of each current problem."""
        current: dict[Key, Event] = {}
        for event in present:
            current.setdefault(_key(event), event)
        self._absent_since_ms = {
            key: min(now_ms, self._absent_since_ms.get(key, now_ms))  # the clock may be set back
            for key in self._starts
            if key not in current
        }
        ends = (event for event in stored if event.reason == ENDED)
        flaps = Counter(_key(one) for one in ends if now_ms - one.created_at_ms < FLAP_WINDOW_MS)
        due = [event for key, event in current.items() if key not in self._starts]
        for key, since_ms in self._absent_since_ms.items():
            if now_ms - since_ms >= min(CLEAR_MS * 2 ** flaps[key], CLEAR_MAX_MS):
                due.append(_end_event(self._starts[key], since_ms))
        return due


def _key(event: Event) -> Key:
    return event.kind, event.object_id, event.problem


def _end_event(start: Event, absent_since_ms: int) -> Event:
    return Event(
        level=EVENT_LEVEL_NORMAL,
        kind=start.kind,
        object_id=start.object_id,
        object_name=start.object_name,
        reason=ENDED,
        message=f"{start.problem}: not seen since {format_utc_time(absent_since_ms)}",
        problem=start.problem,
        stack_id=start.stack_id,
        stack_name=start.stack_name,
    )
