"""Decides from the ingress's counts whether errors have replaced a service's successful responses.

    previous version │ both versions            │ new version
    ─── baseline ────┤ began ── exposed ─────── │ settled ─── evidence ───>

A false rollback is worse than a late one, and anyone can add failing requests. So this compares
rates, not shares: the successes must be gone, and new errors must have taken their place, from the
start and until now. Any doubt leaves the version running, and `lasting_errors` still reports it.
"""

from collections.abc import Sequence
from itertools import accumulate, pairwise, takewhile
from math import sqrt
from typing import Final, NamedTuple

from swarmpy.core.release.probation import CONFIRM_MS

BASELINE_MS: Final = 300_000
MIN_RESPONSES: Final = 20
"""So many successes must be missing, and so many errors must be new."""
FEW_RESPONSES: Final = 5
FACTOR: Final = 4
"""A rate may change by this factor for reasons other than the release."""
PAUSES: Final = 6
"""Successes must be gone for this multiple of the longest pause between earlier ones."""
PAUSES_MAX_MS: Final = 90_000
"""The most that pauses add to the wait."""
UNOBSERVED_MAX_MS: Final = 20_000
PROBLEM_SHARE: Final = 0.25
RECOVERED_SHARE: Final = PROBLEM_SHARE / 2
PERIOD_MS: Final = 14_000
"""Just under the time between two regular samples."""


class Window(NamedTuple):
    """The responses for one service between two samples of all routers."""

    end_ms: int = 0
    duration_ms: int = 0
    requests: int = 0
    successes: int = 0
    """2xx and 3xx."""
    errors: int = 0
    """A task's 5xx other than 503, and the 502s for a task that gave no valid response."""
    all_5xx: int = 0
    unavailable: int = 0
    """A task's own 503."""
    missing_reports: int = 0
    bad_gateway: int = 0
    """Those `errors` that are a task's own 502."""

    @property
    def start_ms(self) -> int:
        return self.end_ms - self.duration_ms

    @property
    def others(self) -> int:
        return self.requests - self.successes - self.errors


class Replacement(NamedTuple):
    """The times of a finished update."""

    previous_ms: int
    """The previous version's tasks have run since then."""
    began_ms: int
    exposed_ms: int
    """A new task has taken the place of an old one, so it gets requests also behind a proxy."""
    settled_ms: int
    """No old task responds any more."""
    replicas: int = 1


def total(*windows: Window) -> Window:
    sums = Window(*map(sum, zip(*windows, strict=True)))
    return sums._replace(end_ms=windows[-1].end_ms) if windows else sums


def replacing_errors(windows: Sequence[Window], update: Replacement) -> Window | None:
    """Return the new version's responses if they fail it. `windows` are oldest first."""
    complete = [one for one in windows if not one.missing_reports]
    before = _baseline(complete, update)
    after = [one for one in complete if one.start_ms >= update.settled_ms]
    if not before or not after:
        return None
    if after[0].start_ms > update.settled_ms + UNOBSERVED_MAX_MS:
        return None  # the first responses of the new version are unknown
    old, new = total(*before), total(*after)
    pause_ms = _longest_pause_ms(windows, before)
    during = [x for x in complete if old.end_ms < x.end_ms <= after[0].start_ms]
    if new.duration_ms < CONFIRM_MS + min(PAUSES * pause_ms, PAUSES_MAX_MS):
        return None
    if _had_changed(before, total(*during), pause_ms) or _has_worked(windows, update):
        return None
    running_totals = accumulate(after, total)
    if any(_contradicts(old, part, pause_ms) for part in (*running_totals, *after)):
        return None
    are_replacing = _errors_replace_successes(old, new, [*before, *during])
    return new if are_replacing and _errors_last(old, after, pause_ms) else None


def _longest_pause_ms(windows: Sequence[Window], baseline: Sequence[Window]) -> int:
    """Return the longest time between two successes of the baseline.

    An incomplete window gives no rate, but its successes show that there was no pause.
    """
    from_ms, until_ms = baseline[0].end_ms, baseline[-1].end_ms
    active = (one for one in windows if one.successes and from_ms <= one.end_ms <= until_ms)
    return max((b.start_ms - a.end_ms for a, b in pairwise(active)), default=0)


def _errors_replace_successes(old: Window, new: Window, earlier: Sequence[Window]) -> bool:
    """Return whether enough successes are missing, and enough errors are new."""
    scale = new.duration_ms / old.duration_ms
    missing = old.successes * scale - new.successes
    usual = old.errors * scale
    added = new.errors - usual
    # One error can replace many successes, because a failed page loads no images.
    is_proportionate = added >= min(missing / 2, FACTOR * usual)
    is_significant = added >= 5 * sqrt(usual * (1 + scale))
    is_enough = min(missing, added) >= MIN_RESPONSES
    if not (is_enough and is_proportionate and is_significant):
        return False
    successes = total(*earlier).successes
    active_windows = sum(bool(one.successes) for one in earlier)
    if successes >= MIN_RESPONSES and active_windows >= 3:
        return True
    # This may have been a single visit, so the same clients must evidently still be there.
    peak = max(one.successes / max(one.duration_ms, 1000) for one in earlier)
    return successes >= FEW_RESPONSES and missing / 2 <= added <= 2 * peak * new.duration_ms


def _errors_last(old: Window, after: Sequence[Window], pause_ms: int) -> bool:
    """Return whether the new errors began with the new version, and continue."""

    def added(window: Window) -> float:
        return window.errors - old.errors * window.duration_ms / old.duration_ms

    new = total(*after)
    first = total(*(x for x in after if x.start_ms < after[0].start_ms + PERIOD_MS + 2 * pause_ms))
    last = total(*(one for one in after if one.end_ms > new.end_ms - new.duration_ms / 3))
    began_at_once = first.errors > 0
    still_occur = after[-1].errors > 0
    # The last third of the time must have at least half of its share of the errors.
    keep_their_rate = added(last) >= added(new) / 6
    return began_at_once and still_occur and keep_their_rate


def _baseline(windows: Sequence[Window], update: Replacement) -> list[Window]:
    """Return the previous version's recent windows, from its first success."""
    from_ms = max(update.previous_ms, update.began_ms - BASELINE_MS)
    found = [one for one in windows if from_ms < one.end_ms <= update.began_ms]
    first = next((index for index, one in enumerate(found) if one.successes), len(found))
    return [
        one._replace(duration_ms=min(one.duration_ms, one.end_ms - update.previous_ms))
        for one in found[first:]
    ]


def _had_changed(before: Sequence[Window], during: Window, pause_ms: int) -> bool:
    """Return whether the successes had ended, or the errors had begun, before the update."""
    for count in range(1, len(before)):
        head, tail = total(*before[:-count]), total(*before[-count:])
        scale = tail.duration_ms / head.duration_ms
        tolerated_errors = max(2, FACTOR * head.errors * scale, tail.successes / MIN_RESPONSES)
        if tail.errors > tolerated_errors:
            return True
        expected = head.successes * scale
        if tail.successes:  # a scanner's errors can hide the start of an outage
            turned_into_errors = min(expected - tail.successes, tail.errors)
            return not during.successes and turned_into_errors > max(2, tail.successes / 8)
        is_unusual_pause = tail.duration_ms > max(2 * pause_ms, 1000)
        if is_unusual_pause and expected >= FEW_RESPONSES:
            return True
    return False


def _has_worked(windows: Sequence[Window], update: Replacement) -> bool:
    """Return whether the first new tasks must have answered requests before any error."""
    exposed = (one for one in windows if one.start_ms >= update.exposed_ms)
    calm = total(*takewhile(lambda one: not one.errors, exposed))
    return calm.successes >= FEW_RESPONSES * (2 * update.replicas - 1)


def _contradicts(old: Window, new: Window, pause_ms: int) -> bool:
    """Return whether the clients got other responses than errors in `new`, or stayed away."""
    scale = new.duration_ms / old.duration_ms
    expected, usual = old.successes * scale, old.others * scale
    # A maintenance page or a new login page may have replaced the successes.
    noise = 3 * sqrt(usual * (1 + scale))
    answered = new.successes + max(0, new.others - usual - noise)
    if answered >= FEW_RESPONSES and (answered > expected / FACTOR or not new.errors):
        return True
    is_long = new.duration_ms > max(2 * pause_ms, PERIOD_MS / 2)
    return is_long and expected >= MIN_RESPONSES and not new.errors


def lasting_errors(windows: Sequence[Window], *, is_reported: bool) -> Window | None:
    """Return the last period if two in a row have a high share of 5xx, and fewer successes."""
    share = RECOVERED_SHARE if is_reported else PROBLEM_SHARE
    rest = list(windows)
    periods = []
    for _ in range(2):
        period = Window()
        while rest and period.duration_ms < PERIOD_MS:
            period = total(rest.pop(), period)
        if period.all_5xx < max(1, share * period.requests):
            return None
        periods.append(period)
    recent = total(*periods)
    calm = total(*(one for one in rest if one.successes and one.all_5xx < share * one.requests))
    expected = calm.successes * recent.duration_ms / max(1, calm.duration_ms)
    is_extra = recent.successes > (1 - share) * expected > 0
    is_new = recent.all_5xx > FEW_RESPONSES and not is_extra
    return periods[0] if is_reported or is_new else None


def last_requests_succeeded(windows: Sequence[Window]) -> bool:
    """Return whether the newest window with a success or a 5xx has few 5xx. False without one."""
    for window in reversed(windows):
        if window.successes or window.all_5xx:
            return window.successes > 0 and window.all_5xx < RECOVERED_SHARE * window.requests
    return False


def has_recovered(windows: Sequence[Window], now_ms: int) -> bool:
    recent = total(*(one for one in windows if one.end_ms > now_ms - CONFIRM_MS))
    return recent.successes >= max(FEW_RESPONSES, MIN_RESPONSES * recent.errors)
