"""Decides when a problem has lasted long enough to be announced, and when it has ended.

    present   ####  ######## ##          ###
    track     |--- pending ---|--- due ------------|
              the times add up to DELAY_S   absent for CLEAR_S

The timers are in memory only. A new leader starts them again, which delays a message but neither
repeats nor drops it, because what was announced is in the receiver's row.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from swarmpy.core.findings.catalogue.status import reason_of
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING, HealthProblem

CHECK_S: Final = 10.0
"""The interval between observations."""
DELAY_S: Final = 60.0
CLEAR_S: Final = 60.0
"""It doubles each time that a problem returns within FLAP_WINDOW_S of its end."""
CLEAR_MAX_S: Final = 1800.0
FLAP_WINDOW_S: Final = 1800.0
END_TOGETHER_S: Final = 30.0
"""When a problem ends, so do those that would end within this time."""

HOST_KINDS: Final = frozenset({"node", "cluster"})
"""The kinds whose problems cause others."""

type Key = tuple[str, str, str]


def key_of(problem: HealthProblem) -> Key:
    """Return what identifies a problem while its cause and severity change."""
    return problem.kind, problem.id, reason_of(problem.reason).stage_of or problem.reason


@dataclass(slots=True)
class Track:
    """The timers of one problem, counting only the times when it has `severity` or more."""

    problem: HealthProblem
    """As last seen."""
    severity: int
    seen_at_s: float
    clear_s: float
    present_s: float = 0.0
    is_due: bool = False
    caused_by: str = ""
    """It is kept for DELAY_S, which gives a consequence time to end after its cause."""
    caused_at_s: float = 0.0


class Tracker:
    """Follows the problems of successive health summaries. Times are monotonic."""

    def __init__(self, now_s: float) -> None:
        self._started_at_s = self._now_s = now_s
        self._tracks: dict[tuple[Key, int], Track] = {}
        self._ended: dict[tuple[Key, int], Track] = {}
        self.is_grouping = False
        """A host has a problem that is not due yet, and what is due at once waits for it."""

    def __iter__(self) -> Iterator[Track]:
        return iter(self._tracks.values())

    def find(self, problem: HealthProblem, severity: int = SEVERITY_WARNING) -> Track | None:
        return self._tracks.get((key_of(problem), severity))

    def is_present(self, problem: HealthProblem, severity: int = SEVERITY_WARNING) -> bool:
        """Return whether the last check saw it. A finished failure counts until it ends."""
        if (track := self.find(problem, severity)) is None:
            return False
        return track.seen_at_s == self._now_s or reason_of(problem.reason).is_finished

    @property
    def knows_ends(self) -> bool:
        """Whether it has observed for long enough to tell that an untracked problem has ended."""
        return self._now_s - self._started_at_s >= CLEAR_S

    def observe(self, problems: Iterable[HealthProblem], now_s: float) -> None:
        """Advance the timers. `problems` has the critical ones first."""
        elapsed_s, self._now_s = now_s - self._now_s, now_s
        present: dict[tuple[Key, int], HealthProblem] = {}
        for problem in problems:
            for severity in range(SEVERITY_WARNING, problem.severity + 1):
                present.setdefault((key_of(problem), severity), problem)
        for key, problem in present.items():
            if (track := self._tracks.get(key)) is None:
                earlier = self._ended.pop(key, None)
                clear_s = min(2 * earlier.clear_s, CLEAR_MAX_S) if earlier else CLEAR_S
                track = self._tracks[key] = Track(problem, key[1], now_s, clear_s)
            else:
                track.problem, track.seen_at_s = problem, now_s
                track.present_s += elapsed_s
            if problem.caused_by not in {"", problem.id}:
                track.caused_by, track.caused_at_s = problem.caused_by, now_s
            elif now_s - track.caused_at_s > DELAY_S:
                track.caused_by = ""
        self._mark_due([track for key in present if not (track := self._tracks[key]).is_due])
        self._remove_ended()

    def _mark_due(self, pending: list[Track]) -> None:
        """One problem that is due takes along all that were seen twice, so they share a message."""
        if any(track.present_s >= DELAY_S for track in pending):
            for track in pending:
                track.is_due = track.present_s > 0
        self.is_grouping = any(
            track.problem.kind in HOST_KINDS and not track.is_due for track in pending
        )
        for track in () if self.is_grouping else filter(_waits_for_group, self):
            track.is_due, track.seen_at_s = True, self._now_s

    def _remove_ended(self) -> None:
        left_s = {
            key: track.seen_at_s + track.clear_s - self._now_s
            for key, track in self._tracks.items()
            if not _waits_for_group(track)
        }
        has_end = any(left <= 0 and self._tracks[key].is_due for key, left in left_s.items())
        for key, left in left_s.items():
            if left <= END_TOGETHER_S * has_end and (track := self._tracks.pop(key)).is_due:
                self._ended[key] = track
        self._ended = {
            key: track
            for key, track in self._ended.items()
            if self._now_s < track.seen_at_s + track.clear_s + FLAP_WINDOW_S
        }


def _waits_for_group(track: Track) -> bool:
    return not track.is_due and reason_of(track.problem.reason).is_finished
