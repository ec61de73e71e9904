"""Starts a run of a job whenever a schedule says so, and forgets old runs.

    considered_until          newest due           now
    ────────┼──────x─────x───────────x──────────────┼─────x───>   the schedule's times
            dealt with   `left out'  `a run, or it waits (Forbid), or it is too late (deadline)

Of the times that have passed since the last look only the newest is acted on: after a time without
a leader a cron job does not catch up with a burst of runs. A run and the note that its time was
dealt with are written in one transaction, so no time gets two runs whoever leads.

Source: Kubernetes, CronJob v1; but one that was suspended does not make up for what it missed.

Reads a schedule of five fields, and says when it comes.

    minute 0-59 | hour 0-23 | day of month 1-31 | month 1-12, JAN-DEC | day of week 0-7, SUN-SAT

Fields, and what happens when clocks are put forward or back, are as in Debian's cron: a time that
is skipped comes right after the gap, one that is there twice comes once; what comes at every
hour or minute (a field that begins with `*`) follows the hours as they pass.

Source: crontab(5); cronsim, which does the arithmetic.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

from swarmpy.core.model import events
from swarmpy.core.model.actions import (
    Action,
    CreateRun,
    Decision,
    DeleteRow,
    NoteSchedule,
    RemoveService,
    take,
)
from swarmpy.core.model.service import is_over
from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import JOB_STATE_COMPLETE, JOB_STATE_FAILED, CronJob, Service
from swarmpy.pb.specs_pb2 import CONCURRENCY_POLICY_FORBID, CONCURRENCY_POLICY_REPLACE, ServiceSpec

MACROS = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
FIELDS = 5

_SOME_TIME = datetime(2000, 1, 1, tzinfo=UTC)
_HOUR_MS = 3600 * 1000
_SPANS_MS = (_HOUR_MS, 32 * 24 * _HOUR_MS, 366 * 24 * _HOUR_MS)
"""Looked through one after the other for the newest time: a long way takes no step a minute."""


@dataclass(frozen=True, slots=True)
class Schedule:
    """Made by `parse`. Times are in milliseconds since the epoch."""

    expression: str
    zone: ZoneInfo

    def after(self, time_ms: int) -> int | None:
        """Return the first time after `time_ms`; None when there is none in 50 years."""
        return next(self._times(time_ms), None)

    def newest(self, after_ms: int, until_ms: int) -> int | None:
        """Return the last time in (after_ms, until_ms]; None when there is none."""
        starts = [until_ms - span_ms for span_ms in _SPANS_MS]
        for start_ms in [start for start in starts if start > after_ms] + [after_ms]:
            newest = None
            for time_ms in self._times(start_ms):
                if time_ms > until_ms:
                    break
                newest = time_ms
            if newest is not None:
                return newest
        return None

    def _times(self, after_ms: int) -> Iterator[int]:
        """Yield each time after `after_ms`, in order, once."""
        newest_ms = after_ms
        for moment in CronSim(self.expression, datetime.fromtimestamp(after_ms // 1000, self.zone)):
            # Around a change of the clocks a moment may come again, or lie before the start.
            time_ms = int(moment.timestamp()) * 1000
            if time_ms > newest_ms:
                newest_ms = time_ms
                yield time_ms


def parse(schedule: str, time_zone: str) -> Schedule:
    """Return what a schedule means in a time zone (IANA; empty is UTC).

    Raises:
        InvalidInput: it is no schedule, or one that never comes; or there is no such time zone.
    """
    expression = MACROS.get(schedule.strip().lower(), schedule.strip())
    if len(expression.split()) != FIELDS:
        raise InvalidInput(
            f"is {schedule!r}, expected five fields such as '*/5 * * * *', or one of "
            + ", ".join(MACROS),
            remedy="write minute, hour, day of month, month, day of week",
        )
    fault = _fault(expression)
    if fault.startswith("day") and not _fault(_in_any_month(expression)):
        raise InvalidInput(
            f"is {schedule!r}, which never comes, expected a day that there is",
            remedy="correct day and month",
        )
    if fault:
        raise InvalidInput(
            f"is {schedule!r}, whose {fault} cannot be read, expected numbers, names, *, lists "
            "with ',', ranges with '-' and steps with '/'",
            remedy=f"correct the {fault}",
        )
    return Schedule(expression, _zone(time_zone))


def _fault(expression: str) -> str:
    """Return which field is wrong, or that there is no such day; "" when it comes some time."""
    try:
        first = next(CronSim(expression, _SOME_TIME), None)
    except CronSimError as error:
        return str(error).removeprefix("Bad ")
    return "" if first else "day"


def _in_any_month(expression: str) -> str:
    minute, hour, day, _, weekday = expression.split()
    return f"{minute} {hour} {day} * {weekday}"


def _zone(name: str) -> ZoneInfo:
    try:
        return ZoneInfo(name or "UTC")
    except (OSError, ValueError, LookupError) as error:
        raise InvalidInput(
            f"no time zone is called {name!r}, expected one as IANA names it: Europe/Berlin",
            remedy="correct the name, or leave it out for UTC",
        ) from error


SUCCESSFUL_HISTORY = 3
FAILED_HISTORY = 1
"""Runs kept unless the spec says other numbers.  Source: Kubernetes."""


def reconcile(cron_job: CronJob, runs: Iterable[Service], now_ms: int) -> Decision:
    """Return what is due now, and when to look again. `runs` are all its services."""
    every = list(runs)
    rows = [run for run in every if not run.removing]
    if cron_job.removing:
        leaving = take((RemoveService(run.id),) for run in rows)
        return leaving if every else Decision((DeleteRow("cron_jobs", cron_job.id),))
    if cron_job.spec.suspend:
        return take(_forget(cron_job, rows))
    schedule = parse(cron_job.spec.schedule, cron_job.spec.time_zone)
    due_ms = schedule.newest(cron_job.considered_until_ms, now_ms)
    steps = _due(cron_job, rows, due_ms, now_ms) if due_ms is not None else ()
    return take((*steps, *_forget(cron_job, rows)), look_again_ms=schedule.after(now_ms))


def new_run(cron_job: CronJob, *, name: str, scheduled_at_ms: int = 0) -> Service:
    """Return a run, without an id; `scheduled_at_ms` 0 is one that somebody asked for."""
    spec = ServiceSpec()
    spec.CopyFrom(cron_job.spec.job)
    spec.name = f"{cron_job.spec.name}-{name}"
    return Service(
        spec=spec,
        spec_version=1,
        stack_id=cron_job.stack_id,
        cron_job_id=cron_job.id,
        scheduled_at_ms=scheduled_at_ms,
        pod_security=cron_job.pod_security,
    )


def next_ms(cron_job: CronJob, now_ms: int) -> int | None:
    """Return when the schedule comes next; None when it is suspended or never comes."""
    if cron_job.spec.suspend or cron_job.removing:
        return None
    return parse(cron_job.spec.schedule, cron_job.spec.time_zone).after(now_ms)


def active(runs: Iterable[Service]) -> list[Service]:
    """Return the runs that are not over and not being removed."""
    return [run for run in runs if not run.removing and not is_over(run)]


def _due(
    cron_job: CronJob, runs: Sequence[Service], due_ms: int, now_ms: int
) -> Iterator[tuple[Action, ...]]:
    """Yield what is to be done about the newest time that has passed."""
    spec, running = cron_job.spec, active(runs)
    late_ms = now_ms - due_ms
    if spec.HasField("starting_deadline_s") and late_ms > spec.starting_deadline_s * 1000:
        why = f"the run of {events.moment(due_ms)} is left out: it could not start in time"
        left_out = events.of_cron_job(cron_job, "RunLeftOut", why, warning=True)
        yield (NoteSchedule(cron_job.id, until_ms=due_ms), left_out)
        return
    if running and spec.concurrency_policy == CONCURRENCY_POLICY_FORBID:
        return
    run = new_run(cron_job, name=str(due_ms // 60_000), scheduled_at_ms=due_ms)
    replaced = running if spec.concurrency_policy == CONCURRENCY_POLICY_REPLACE else []
    yield (
        *(RemoveService(old.id) for old in replaced),
        CreateRun(run),
        NoteSchedule(cron_job.id, until_ms=due_ms, started_ms=due_ms),
        events.of_cron_job(cron_job, "RunStarted", f"{run.spec.name} runs"),
    )


def _forget(cron_job: CronJob, runs: Sequence[Service]) -> Iterator[tuple[Action, ...]]:
    """Yield the steps that remove runs beyond the history that is kept."""
    spec = cron_job.spec
    successful = spec.successful_history if spec.HasField("successful_history") else None
    failed = spec.failed_history if spec.HasField("failed_history") else None
    for state, kept in (
        (JOB_STATE_COMPLETE, SUCCESSFUL_HISTORY if successful is None else successful),
        (JOB_STATE_FAILED, FAILED_HISTORY if failed is None else failed),
    ):
        over = sorted(
            (run for run in runs if is_over(run) and run.job.state == state),
            key=lambda run: run.created_at_ms,
        )
        yield from ((RemoveService(run.id),) for run in over[: max(0, len(over) - kept)])
