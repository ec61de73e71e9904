"""Decides which files make up the metric history. These functions do no I/O.

A file has the values of all services and nodes for one period: a single sample, or a summary of
5 minutes, 30 minutes or 2 hours. Its name says how many samples it covers. Of two accounts of the
same period, the one with more samples is used. That one rule decides when a summary is written,
what a query reads, and what a manager copies from another.
"""

import math
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import zip_longest
from typing import Final, NamedTuple

from swarmpy.pb.metric_files_pb2 import PeriodValues, SubjectValues

FORMAT: Final = 1
MINUTE_MS: Final = 60_000
HOUR_MS: Final = 60 * MINUTE_MS
DAY_MS: Final = 24 * HOUR_MS
STEP_BYTES_MAX: Final = 64 << 20
"""For the files of each step. It holds a month of about 2,000 services."""
SUBJECTS_MAX: Final = 10_000
"""For one file. Further services get no values."""
_NAME: Final = re.compile(rf"([0-9]{{1,9}})-([0-9]{{1,15}})-([0-9]{{1,9}})\.v{FORMAT}")


class Step(NamedTuple):
    step_ms: int
    span_ms: int
    """How far back a query can start in this step."""
    files_max: int


SAMPLE_MS: Final = 30_000
STEPS: Final = (
    Step(SAMPLE_MS, 70 * MINUTE_MS, 180),  # with room for the quicker samples of new leaders
    Step(5 * MINUTE_MS, 25 * HOUR_MS, 301),
    Step(30 * MINUTE_MS, 8 * DAY_MS, 385),
    Step(2 * HOUR_MS, 32 * DAY_MS, 385),
)


class Period(NamedTuple):
    """Identifies a file."""

    step_ms: int
    at_ms: int
    """The time of a sample, or the start of a summary, which is a multiple of the step."""
    samples: int

    @property
    def file_name(self) -> str:
        return f"{self.step_ms}-{self.at_ms}-{self.samples}.v{FORMAT}"


def parse_period(file_name: str) -> Period | None:
    """Return None for any other file, such as one of a later format."""
    match = _NAME.fullmatch(file_name)
    return None if match is None else Period(*map(int, match.groups()))


def step_for(age_ms: int) -> int:
    """Return the finest step that reaches back this far, or else the coarsest one."""
    for step in STEPS:
        if age_ms <= step.span_ms:
            return step.step_ms
    return STEPS[-1].step_ms


def sources_by_time(periods: Collection[Period], step_ms: int) -> dict[int, list[Period]]:
    """Return for each time of a step its own file, or finer files if those have more samples."""
    sources: dict[int, list[Period]] = {}
    for step in STEPS:
        if step.step_ms > step_ms:
            break
        finer, sources = sources, {}
        for at_ms, files in finer.items():
            sources.setdefault(at_ms - at_ms % step.step_ms, []).extend(files)
        for period in periods:
            if period.step_ms != step.step_ms:
                continue
            if period.samples >= count_samples(sources.get(period.at_ms, ())):
                sources[period.at_ms] = [period]
    return sources


def count_samples(periods: Iterable[Period]) -> int:
    return sum(period.samples for period in periods)


def improvements(offered: Iterable[Period], known: Iterable[Period]) -> list[Period]:
    """Return the offered periods that are unknown or have more samples, the coarsest first."""
    samples = {(period.step_ms, period.at_ms): period.samples for period in sorted(known)}
    better = [one for one in offered if one.samples > samples.get((one.step_ms, one.at_ms), 0)]
    return sorted(better, reverse=True)


def surplus(sizes: Mapping[Period, int], now_ms: int) -> list[Period]:
    """Return the files to delete: replaced ones, and those beyond the limits of their step.

    No file is deleted for its age, so a wrong clock cannot empty the history. Files that are
    farthest from now go first, so those that a wrong clock has dated in the future displace none.
    """
    best = {(period.step_ms, period.at_ms): period for period in sorted(sizes)}
    nearest_first = sorted(best.values(), key=lambda period: abs(period.at_ms - now_ms))
    kept = set()
    for step in STEPS:
        of_step = [period for period in nearest_first if period.step_ms == step.step_ms]
        total_bytes = 0
        for period in of_step[: step.files_max]:
            total_bytes += sizes[period]
            if total_bytes <= STEP_BYTES_MAX:
                kept.add(period)
    return [period for period in sizes if period not in kept]


def sample_values(
    nodes: Mapping[str, Sequence[float]], services: Mapping[str, Sequence[float]]
) -> PeriodValues:
    """Return the content of a sample's file. The arguments are by id, and NaN is no value."""
    content = PeriodValues()
    for subjects, samples in ((content.nodes, nodes), (content.services, services)):
        for key in list(samples)[:SUBJECTS_MAX]:
            subject = subjects[key]
            subject.means.extend(samples[key])
            subject.peaks.extend(samples[key])
            subject.counts.extend(0 if math.isnan(value) else 1 for value in samples[key])
    return content


def summarize(parts: Sequence[PeriodValues]) -> PeriodValues:
    """Return the means and peaks of a period from those of its parts."""
    summary = PeriodValues()
    for kind in ("nodes", "services"):
        by_id: defaultdict[str, list[SubjectValues]] = defaultdict(list)
        for part in parts:
            for key, values in getattr(part, kind).items():
                by_id[key].append(values)
        longest_first = sorted(by_id, key=lambda key: (-len(by_id[key]), key))
        for key in longest_first[:SUBJECTS_MAX]:
            getattr(summary, kind)[key].CopyFrom(summarize_subject(by_id[key]))
    return summary


def summarize_subject(parts: Sequence[SubjectValues]) -> SubjectValues:
    """Return one subject's means and peaks. Each sample that has a value counts equally."""
    if len(parts) == 1:
        return parts[0]
    summary = SubjectValues()
    rows = [zip(part.counts, part.means, part.peaks, strict=False) for part in parts]
    for column in zip_longest(*rows, fillvalue=(0, math.nan, math.nan)):
        known = [(count, mean, peak) for count, mean, peak in column if count]
        samples = sum(count for count, _, _ in known)
        total = sum(count * mean for count, mean, _ in known)
        summary.counts.append(samples)
        summary.means.append(total / samples if samples else math.nan)
        summary.peaks.append(max((peak for _, _, peak in known), default=math.nan))
    return summary
