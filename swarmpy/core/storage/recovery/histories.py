"""Tells apart the histories of a swarm in a repository.

A restored swarm keeps its id and tags its snapshots with a new owner, so a history is the snapshots
of one owner. The history of a real restore begins after the previous one has ended. Histories that
overlap come from swarms that ran at the same time, and only the user knows which one matters.

    original  ─────────┤                   original  ──────────────┤
    restored             ├───────┤         trial          ├─────┤

The times are the corrected ones of backups/order.py, so a clock that was ahead causes no overlap.
A trial that began after the original's last snapshot looks like a real restore.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from swarmpy.core.model.events import format_utc_time
from swarmpy.core.storage.backups.order import corrected_times_ms, newest, position
from swarmpy.core.storage.backups.snapshots import SHORT_ID_LENGTH, Snapshot
from swarmpy.errors import Ambiguous

ABANDONED_MS: Final = 7 * 86_400_000
"""A restored copy no longer counts once an older history has continued this long after it."""


@dataclass(frozen=True, slots=True)
class History:
    owner_id: str
    first_ms: int
    last_ms: int
    hostnames: tuple[str, ...]
    state_id: str
    """The value of --snapshot that chooses it; empty if it has no usable state."""

    def __str__(self) -> str:
        choice = f"--snapshot {self.state_id}" if self.state_id else "no state with this key"
        times = f"from {format_utc_time(self.first_ms)} to {format_utc_time(self.last_ms)}"
        return f"{times} on {', '.join(self.hostnames[:5]) or 'unknown hosts'}: {choice}"


def histories(snapshots: Sequence[Snapshot], key_id: str, not_after_ms: int = 0) -> list[History]:
    """Return the histories that had begun by `not_after_ms`, in the order in which they began.

    `snapshots` are those of one swarm, of every kind, oldest first.
    """
    by_owner: dict[str, list[Snapshot]] = {}
    for item in snapshots:
        by_owner.setdefault(item.tags.get("owner", ""), []).append(item)
    times_ms = corrected_times_ms(snapshots)
    found = []
    for owner_id, own in by_owner.items():
        in_time = [item for item in own if not 0 < not_after_ms < item.at_ms]
        states = [item for item in in_time if item.tags.get("key") == key_id]
        hostnames = tuple(dict.fromkeys(item.hostname for item in own if item.hostname))
        if in_time:
            state_id = newest(states, position, not_after_ms).id[:SHORT_ID_LENGTH] if states else ""
            first_ms, last_ms = times_ms[own[0].id], times_ms[own[-1].id]
            found.append(History(owner_id, first_ms, last_ms, hostnames, state_id))
    return found


def rivals(found: Iterable[History], chosen: History) -> list[History]:
    """Return the other histories that have snapshots from after `chosen` began."""
    return [
        other
        for other in found
        if other.owner_id != chosen.owner_id and other.last_ms > chosen.first_ms
        if not (chosen.first_ms < other.first_ms and other.last_ms + ABANDONED_MS < chosen.last_ms)
    ]


def ambiguous(found: Iterable[History]) -> Ambiguous:
    ordered = sorted(found, key=lambda history: history.first_ms)
    return Ambiguous(
        "several copies of the swarm have written backups at the same time, as after a trial "
        "restore:\n" + "\n".join(f"  {history}" for history in ordered),
        remedy="repeat the command with one of these flags, which chooses the state and the "
        "volumes; the original is listed first",
    )
