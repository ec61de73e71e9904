"""The last hour of the tasks' usage, and the request rates that samples of services have."""

import math
from array import array
from collections import Counter, deque
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import zip_longest
from typing import Final

from swarmpy.core.routes.reports.stats import DURATIONS_S
from swarmpy.core.update.responses import Window
from swarmpy.manager.metric_history.periods import SAMPLE_MS
from swarmpy.manager.metric_history.query import USAGE_FIELDS, Query
from swarmpy.pb.http_pb2 import GatewayError, ServedReport
from swarmpy.pb.metric_history_pb2 import MetricHistory, MetricSeries

SAMPLES_MAX: Final = 140
"""An hour at the regular interval, and the quicker samples with which a leader starts."""
SERIES_MAX: Final = 10_000
"""Further tasks get no series."""
SERVER_ERROR: Final = 5
GATEWAY_ERRORS_MIN: Final = 3


class TaskHistory:
    """The newest samples of each task, with 4 bytes for each value."""

    def __init__(self) -> None:
        self._times_ms: deque[int] = deque(maxlen=SAMPLES_MAX)
        self._values: dict[str, array[float]] = {}
        """The fields of each sample in turn. Every series ends at the newest sample."""

    def append(
        self, at_ms: int, samples: Mapping[str, Sequence[float]], existing: Container[str]
    ) -> None:
        """Add a sample to every series, and drop those whose task no longer exists."""
        width = len(USAGE_FIELDS)
        missing = [math.nan] * width
        self._times_ms.append(at_ms)
        self._values = {key: values for key, values in self._values.items() if key in existing}
        for key in samples:
            if key not in self._values and len(self._values) < SERIES_MAX:
                self._values[key] = array("f")
        for key, values in self._values.items():
            values.extend(samples.get(key, missing))
            del values[: -SAMPLES_MAX * width]

    def read(self, task_id: str, query: Query) -> MetricHistory:
        position_at = {at_ms: position for position, at_ms in enumerate(self._times_ms)}
        times_ms = sorted(one for one in position_at if query.since_ms <= one <= query.until_ms)
        history = MetricHistory(at_ms=times_ms[-1:] if query.latest_only else times_ms)
        width, values = len(USAGE_FIELDS), self._values.get(task_id, array("f"))
        padding = [math.nan] * (len(self._times_ms) - len(values) // width)
        series = MetricSeries(task_id=task_id)
        for offset, name in enumerate(USAGE_FIELDS):
            column = [*padding, *values[offset::width]]
            selected = [column[position_at[at_ms]] for at_ms in history.at_ms]
            if not all(map(math.isnan, selected)):
                getattr(series, name).extend(selected)
        if series.cpu_cores or series.memory_bytes:
            history.series.append(series)
        if query.is_range:
            history.step_ms = SAMPLE_MS
            history.peaks.extend(history.series)
        return history


@dataclass(slots=True)
class RequestCounts:
    """The requests to one service between two samples."""

    errors: int = 0
    successes: int = 0
    task_errors: int = 0
    task_unavailable: int = 0
    task_bad_gateway: int = 0
    restarts: int = 0
    local_replies: Counter[int] = field(default_factory=Counter)
    durations: list[int] = field(default_factory=list)
    """Histogram counts, with the buckets of `DURATIONS_S`."""

    def add_increase(self, before: ServedReport | None, now: ServedReport) -> None:
        """Add what a router has counted since its previous report.

        A router's counters fall if one of its workers restarts. That interval is skipped.
        """
        before = before or ServedReport()
        pairs = zip_longest(now.durations, before.durations, fillvalue=0)
        increases = [new - old for new, old in pairs]
        if any(increase < 0 for increase in increases):
            self.restarts += 1
            return
        totals = zip_longest(self.durations, increases, fillvalue=0)
        self.durations = [total + increase for total, increase in totals]
        answers = Counter(dict(now.answers)) - Counter(dict(before.answers))
        self.errors += answers[SERVER_ERROR]
        self.successes += answers[2] + answers[3]
        self.task_errors += max(0, now.task_errors - before.task_errors)
        self.task_unavailable += max(0, now.task_unavailable - before.task_unavailable)
        self.task_bad_gateway += max(0, now.task_bad_gateway - before.task_bad_gateway)
        self.local_replies += Counter(dict(now.local_replies)) - Counter(dict(before.local_replies))

    def gateway_error(self, stored: int) -> GatewayError.ValueType:
        """Return the main cause of the 502s if no task has responded. One 502 keeps `stored`."""
        causes = Counter({error: count for error, count in self.local_replies.items() if error})
        has_response = sum(self.durations) > self.local_replies.total()
        is_failing = not has_response and causes.total() >= (1 if stored else GATEWAY_ERRORS_MIN)
        return GatewayError.ValueType(stored or causes.most_common()[0][0] if is_failing else 0)

    def window(self, empty: Window) -> Window:
        """Return `empty` with these counts."""
        return empty._replace(
            requests=sum(self.durations),
            successes=self.successes,
            errors=self.task_errors + self.local_replies.total() - self.local_replies[0],
            all_5xx=self.errors,
            unavailable=self.task_unavailable,
            bad_gateway=self.task_bad_gateway,
            missing_reports=empty.missing_reports + self.restarts,
        )

    def sample(self, seconds: float) -> list[float]:
        """Return the values of `REQUEST_FIELDS`."""
        rates = [sum(self.durations) / seconds, self.errors / seconds]
        return [*rates, quantile(self.durations, 0.5), quantile(self.durations, 0.95)]


def quantile(counts: Sequence[int], fraction: float) -> float:
    """Estimate a duration quantile by linear interpolation in its bucket. NaN without requests."""
    rank, lower_s = fraction * sum(counts), 0.0
    if not rank:
        return math.nan
    for count, upper_s in zip(counts, DURATIONS_S, strict=False):
        if rank <= count:
            return lower_s + (upper_s - lower_s) * rank / count
        rank, lower_s = rank - count, upper_s
    return DURATIONS_S[-1]
