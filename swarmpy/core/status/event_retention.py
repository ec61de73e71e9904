"""Chooses the events that the leader deletes before the store has to drop the oldest ones.

Events do not expire by age. When there are too many, repeats go first, so that a crash loop or a
frequent cron job displaces only itself. After that, the stack with the most events loses its
oldest.
"""

from collections import defaultdict, deque
from collections.abc import Container, Iterator, Sequence
from itertools import islice, pairwise
from typing import Final

from swarmpy.core.model.events import SERVICE_UPDATED, STACK_DEPLOYED
from swarmpy.pb.objects_pb2 import Event

TRIM_ABOVE: Final = 800
"""It leaves room for the events that are written before the deletion."""
TRIM_TO: Final = 700
NEWEST_KEPT: Final = 100
"""The newest events are never deleted, because someone may be looking into a current failure."""
REPEAT_WINDOW_MS: Final = 12 * 3600_000
"""An event that follows a like one after a longer time is a new occurrence, and no repeat."""
NEVER_REPEATS: Final = frozenset({
    STACK_DEPLOYED, SERVICE_UPDATED, "Stopped", "Started", "Removed", "StackRestored",
    "RevisionFailed", "RollingBack", "RolloutPaused", "VolumeFailedOver",
})  # fmt: skip
"""Actions of users, and the events for which a notification is sent each time."""


def surplus_events(stored: Sequence[Event], stack_ids: Container[str]) -> list[Event]:
    """Return the events to delete. `stored` is oldest first; `stack_ids` are of current stacks."""
    if len(stored) <= TRIM_ABOVE:
        return []
    count = len(stored) - TRIM_TO
    newest_ids = {event.id for event in stored[-NEWEST_KEPT:]}
    repeats = [event for event in _repeats(stored) if event.id not in newest_ids][:count]
    excluded_ids = newest_ids | {event.id for event in repeats}
    others = [event for event in stored if event.id not in excluded_ids]
    return [*repeats, *islice(_oldest_of_largest(others, stack_ids), count - len(repeats))]


def _repeats(stored: Sequence[Event]) -> list[Event]:
    """Return the events between the first and the last of each series, most frequent first."""
    series: dict[tuple[str, ...], list[Event]] = defaultdict(list)
    for event in stored:
        if not event.problem and event.reason not in NEVER_REPEATS:
            subject = event.parent_name or event.service_name or event.object_name
            series[event.stack_id, event.kind, subject, event.reason].append(event)
    found: list[tuple[int, Event]] = []
    for events in series.values():
        for previous, event in pairwise(events[:-1]):
            gap_ms = event.created_at_ms - previous.created_at_ms
            if gap_ms < REPEAT_WINDOW_MS:
                found.append((gap_ms, event))
    found.sort(key=lambda pair: pair[0])
    return [event for _, event in found]


def _oldest_of_largest(events: Sequence[Event], stack_ids: Container[str]) -> Iterator[Event]:
    """Yield the oldest event of the stack that has the most left, again and again.

    All removed stacks count as one, and so do the objects without a stack.
    """
    shares: dict[str, deque[Event]] = defaultdict(deque)
    for event in events:
        is_removed = event.stack_id and event.stack_id not in stack_ids
        shares["removed" if is_removed else event.stack_id].append(event)
    for _ in events:
        yield max(shares.values(), key=len).popleft()
