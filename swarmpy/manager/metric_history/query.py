"""Turns the files of the metric history into the series that the API returns."""

import math
from array import array
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from swarmpy.errors import InvalidInput
from swarmpy.manager.metric_history.files import HistoryFiles
from swarmpy.manager.metric_history.periods import (
    HOUR_MS,
    SAMPLE_MS,
    Period,
    sources_by_time,
    step_for,
    summarize_subject,
)
from swarmpy.pb.metric_files_pb2 import PeriodValues, SubjectValues
from swarmpy.pb.metric_history_pb2 import GetMetricHistoryRequest, MetricHistory, MetricSeries

USAGE_FIELDS: Final = ("cpu_cores", "memory_bytes")
REQUEST_FIELDS: Final = ("requests_per_s", "errors_per_s", "latency_p50_s", "latency_p95_s")
HOST_FIELDS: Final = (
    "host_cpu_used_cores", "host_cpu_cores", "host_memory_used_bytes", "host_memory_bytes",
    "host_disk_used_bytes", "host_disk_bytes",
)  # fmt: skip
SERVICE_FIELDS: Final = (*USAGE_FIELDS, *REQUEST_FIELDS)
NODE_FIELDS: Final = (*USAGE_FIELDS, *HOST_FIELDS)
"""The order of these two is part of the file format."""


@dataclass(frozen=True, slots=True)
class Query:
    since_ms: int
    until_ms: int
    step_ms: int
    is_range: bool
    """Whether the caller gave a time. Only then does it get the step, peaks and hosts' series."""
    latest_only: bool


def query_of(request: GetMetricHistoryRequest, now_ms: int) -> Query:
    """Raises InvalidInput."""
    if request.since_ms < 0 or request.until_ms < 0:
        raise InvalidInput("invalid time: since and until must not be before 1970")
    if request.until_ms and request.since_ms > request.until_ms:
        raise InvalidInput("invalid time range: since is after until", remedy="swap the two times")
    until_ms = min(request.until_ms or now_ms, now_ms)
    since_ms = request.since_ms or until_ms - HOUR_MS
    is_range = bool(request.since_ms or request.until_ms)
    return Query(since_ms, until_ms, step_for(now_ms - since_ms), is_range, request.latest_only)


def read_history(
    subjects: Sequence[MetricSeries],
    query: Query,
    in_memory: Mapping[Period, PeriodValues],
    files: HistoryFiles | None,
) -> MetricHistory:
    """Return the series of services or nodes. With `files`, it blocks and may raise OSError."""
    sources = sources_by_time({*in_memory, *(files.periods() if files else ())}, query.step_ms)
    first_ms = query.since_ms
    if query.step_ms != SAMPLE_MS:
        first_ms -= first_ms % query.step_ms
    times_ms = sorted(at_ms for at_ms in sources if first_ms <= at_ms <= query.until_ms)
    if query.latest_only:
        times_ms = times_ms[-1:]

    means = [_Columns(subject, query, len(times_ms)) for subject in subjects]
    peaks = [_Columns(subject, query, len(times_ms)) for subject in subjects]
    for position, at_ms in enumerate(times_ms):
        parts: defaultdict[int, list[SubjectValues]] = defaultdict(list)
        for period in sources[at_ms]:
            content = in_memory.get(period) or (files.load(period) if files else None)
            for number, subject in enumerate(subjects):
                if content is not None and (values := _values_of(subject, content)) is not None:
                    parts[number].append(values)
        for number, found in parts.items():
            summary = summarize_subject(found)
            means[number].set_row(position, summary.means)
            peaks[number].set_row(position, summary.peaks)

    history = MetricHistory(at_ms=times_ms, series=[one.series() for one in means if one.values])
    if query.is_range:
        history.step_ms = query.step_ms
        history.peaks.extend(one.series() for one in peaks if one.values)
    return history


def _values_of(subject: MetricSeries, content: PeriodValues) -> SubjectValues | None:
    if subject.service_id:
        return content.services.get(subject.service_id)
    return content.nodes.get(subject.node_id)


class _Columns:
    """Collects the values of one subject. It has only the fields that have a value."""

    def __init__(self, subject: MetricSeries, query: Query, length: int) -> None:
        self._subject = subject
        self._length = length
        node_fields = NODE_FIELDS if query.is_range else USAGE_FIELDS
        self._fields = SERVICE_FIELDS if subject.service_id else node_fields
        self.values: dict[str, array[float]] = {}

    def set_row(self, position: int, row: Sequence[float]) -> None:
        for name, value in zip(self._fields, row, strict=False):
            if math.isnan(value):
                continue
            if name not in self.values:
                self.values[name] = array("f", [math.nan]) * self._length
            self.values[name][position] = value

    def series(self) -> MetricSeries:
        series = MetricSeries(service_id=self._subject.service_id, node_id=self._subject.node_id)
        for name, column in self.values.items():
            getattr(series, name).extend(column)
        return series
