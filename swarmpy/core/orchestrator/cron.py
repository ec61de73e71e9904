"""Cron jobs: parses schedules, starts runs when they are due, and prunes old runs.

    considered_until          newest due           now
    ────────┼──────x─────x───────────x──────────────┼─────x───>   scheduled times
            processed    `skipped'   `starts, waits (Forbid) or misses its deadline

Only the newest of the times that passed since the last reconcile is acted on, so a period without
a leader is not followed by a burst of runs. A run and the record that its time was processed are
written in one transaction, so a leader change cannot start two runs for one time.

A schedule is a macro, `@every DURATION`, or five fields after an optional second 0-59:

    minute 0-59 | hour 0-23 | day of month 1-31 | month 1-12, JAN-DEC | day of week 0-7, SUN-SAT

Field syntax and daylight saving time follow Debian's cron: a skipped time fires right after the
gap, and a repeated time fires once. A schedule whose hour or minute field starts with `*` follows
elapsed time. `?` is the same as `*`.

Sources: Kubernetes, CronJob v1, except that a resumed cron job does not make up for missed runs;
crontab(5); robfig/cron, for seconds, `?` and `@every`; cronsim, which does the date arithmetic.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import deepcopy
from dataclasses import dataclass
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

from swarmpy.core.container.images import cron_digests
from swarmpy.core.model import events
from swarmpy.core.model.actions import (
    Action,
    CreateRun,
    Decision,
    DeleteRow,
    RecordSchedule,
    RemoveService,
    batch_steps,
)
from swarmpy.core.model.clock_steps import CLOCK_STEPPED, SCHEDULE_CONTINUES, is_in_future
from swarmpy.core.model.durations import duration_s
from swarmpy.core.model.service import active_runs, is_job_finished, phase
from swarmpy.core.model.volumes import data_kind
from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    CronJob,
    ImagePins,
    Service,
    Volume,
)
from swarmpy.pb.specs_pb2 import (
    CONCURRENCY_POLICY_FORBID,
    CONCURRENCY_POLICY_REPLACE,
    CronJobSpec,
    ServiceSpec,
)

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
EVERY = "@every"
INTERVAL_MAX_S = 50 * 366 * 86400

_REFERENCE_TIME = datetime(2000, 1, 1, tzinfo=UTC)
_HOUR_MS = 3600 * 1000
_SPANS_MS = (_HOUR_MS, 32 * 24 * _HOUR_MS, 366 * 24 * _HOUR_MS)
"""Look-back spans, tried in order, so that a long gap is not walked minute by minute."""


@dataclass(frozen=True, slots=True)
class Interval:
    """An `@every` schedule, with the methods of `Schedule`. It counts from `origin_ms`."""

    period_ms: int
    origin_ms: int

    def after(self, time_ms: int) -> int:
        return self._at_or_before(time_ms) + self.period_ms

    def newest(self, after_ms: int, until_ms: int) -> int | None:
        time_ms = self._at_or_before(until_ms)
        return time_ms if time_ms > after_ms and time_ms != self.origin_ms else None

    def _at_or_before(self, time_ms: int) -> int:
        return time_ms - (time_ms - self.origin_ms) % self.period_ms


@dataclass(frozen=True, slots=True)
class Schedule:
    """A schedule returned by `parse`. Times are in milliseconds since the epoch."""

    expression: str
    """The five fields."""
    zone: ZoneInfo
    seconds: tuple[int, ...] = (0,)

    def after(self, time_ms: int) -> int | None:
        """Return the first time after `time_ms`, or None if there is none within 50 years."""
        return next(self._times(time_ms), None)

    def newest(self, after_ms: int, until_ms: int) -> int | None:
        """Return the last time in (after_ms, until_ms], or None if there is none."""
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
        # The seconds are added here, because cronsim drops its DST rules if it is given them.
        start = datetime.fromtimestamp(after_ms // 1000 - self.seconds[-1], self.zone)
        for minute in CronSim(self.expression, start):
            for second in self.seconds:
                # Around a DST change, cronsim can return a time twice or one earlier than `start`.
                time_ms = (int(minute.timestamp()) + second) * 1000
                if time_ms > newest_ms:
                    newest_ms = time_ms
                    yield time_ms


def unapplied_zone(spec: CronJobSpec) -> str:
    """Return the `TZ` of a cron job's main container if its schedule runs in UTC instead, or ""."""
    is_interval = spec.schedule.strip().lower().startswith(EVERY)
    if spec.time_zone or is_interval or not spec.job.task.containers:
        return ""
    zone = spec.job.task.containers[0].environment.get("TZ", "").removeprefix(":")
    return "" if zone in {"UTC", "UTC0", "Etc/UTC", "GMT"} else zone


def parse(schedule: str, time_zone: str, origin_ms: int = 0) -> Schedule | Interval:
    """Parse a schedule in an IANA time zone, or in UTC. Intervals count from `origin_ms`.

    Raises:
        InvalidInput: the schedule is invalid or never fires, or the time zone is unknown.
    """
    zone = _zone(time_zone)
    fields = MACROS.get(schedule.strip().lower(), schedule).replace("?", "*").split()
    if fields and fields[0].lower() == EVERY:
        return Interval(_interval_s(schedule) * 1000, origin_ms - origin_ms % 1000)
    if len(fields) not in {FIELDS, FIELDS + 1}:
        raise InvalidInput(
            f"is {schedule!r}, expected five fields such as '*/5 * * * *', or one of "
            + ", ".join((*MACROS, f"{EVERY} DURATION")),
            remedy="give the minute, hour, day of month, month and day of week",
        )
    expression = " ".join(fields[-FIELDS:])
    invalid_field = _invalid_field(" ".join(fields))
    if invalid_field.startswith("day") and not _invalid_field(_in_any_month(expression)):
        raise InvalidInput(
            f"is {schedule!r}, which never fires, expected a date that exists",
            remedy="correct the day or the month",
        )
    if invalid_field:
        raise InvalidInput(
            f"is {schedule!r}, whose {invalid_field} is invalid, expected numbers, names, *, lists "
            "with ',', ranges with '-' and steps with '/'",
            remedy=f"correct the {invalid_field}",
        )
    if len(fields) == FIELDS:
        return Schedule(expression, zone)
    seconds = CronSim(" ".join(fields), _REFERENCE_TIME).seconds
    return Schedule(expression, zone, tuple(sorted(seconds)))


def _interval_s(schedule: str) -> int:
    """As in robfig/cron, an interval is rounded down to whole seconds, and is at least one."""
    seconds = duration_s(schedule.strip()[len(EVERY) :].strip())
    if seconds is None or seconds > INTERVAL_MAX_S:
        raise InvalidInput(
            f"is {schedule!r}, expected a duration of at most 50 years, such as '{EVERY} 1h30m'",
            remedy="correct the duration",
        )
    return max(1, int(round(seconds, 6)))


def _schedule_of(cron_job: CronJob) -> Schedule | Interval:
    return parse(cron_job.spec.schedule, cron_job.spec.time_zone, cron_job.created_at_ms)


def _invalid_field(expression: str) -> str:
    """Return the name of the invalid field, "day" if the schedule never fires, or "" if valid."""
    try:
        first = next(CronSim(expression, _REFERENCE_TIME), None)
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
            f"unknown time zone {name!r}, expected an IANA name such as Europe/Berlin",
            remedy="correct the name, or omit it to use UTC",
        ) from error


SUCCESSFUL_HISTORY = 3
FAILED_HISTORY = 1
"""Default numbers of finished runs to keep. Source: Kubernetes."""


type RunCheck = Callable[[Service, Sequence[Service]], str]
"""Given a new run and the runs that it replaces, returns why it may not start, or ""."""


def reconcile(
    cron_job: CronJob, runs: Iterable[Service], now_ms: int, check: RunCheck | None = None
) -> Decision:
    """Return the actions that are due and when to requeue. `runs` are all of the job's services."""
    all_runs = list(runs)
    remaining = [run for run in all_runs if not run.removing]
    if cron_job.removing:
        removal = batch_steps((RemoveService(run.id),) for run in remaining)
        return removal if all_runs else Decision((DeleteRow("cron_jobs", cron_job.id),))
    if cron_job.spec.suspend or not phase(cron_job).wants_tasks:
        return batch_steps(_prune_history(cron_job, remaining, now_ms))
    if is_in_future(cron_job.considered_until_ms, now_ms):
        event = events.cron_job_event(cron_job, CLOCK_STEPPED, SCHEDULE_CONTINUES, warning=True)
        return Decision((RecordSchedule(cron_job.id, now_ms, 0, cron_job.quota_error), event))
    schedule = _schedule_of(cron_job)
    due_ms = schedule.newest(cron_job.considered_until_ms, now_ms)
    steps = _run_steps(cron_job, remaining, due_ms, now_ms, check) if due_ms is not None else ()
    return batch_steps(
        (*steps, *_prune_history(cron_job, remaining, now_ms)), requeue_at_ms=schedule.after(now_ms)
    )


def with_data_policy(cron_job: CronJob, volumes: Iterable[Volume]) -> CronJob:
    """Return a cron job whose runs do not overlap if they keep data in an anonymous volume.

    `volumes` are the rows of its workload. A file cannot tell whether an image has a VOLUME.
    """
    anonymous = (row.anonymous for row in volumes if data_kind(row).is_anonymous)
    if not cron_job.spec.may_wait_for_data or all(one.disposable for one in anonymous):
        return cron_job
    changed = deepcopy(cron_job)
    changed.spec.concurrency_policy = CONCURRENCY_POLICY_FORBID
    return changed


def new_run(cron_job: CronJob, *, name: str, scheduled_at_ms: int = 0) -> Service:
    """Return a run without an id. `scheduled_at_ms` is 0 for a manually triggered run."""
    spec = ServiceSpec()
    spec.CopyFrom(cron_job.spec.job)
    spec.name = f"{cron_job.spec.name}-{name}"
    digests = cron_digests(cron_job, cron_job.spec, {})
    pins = ImagePins(spec_version=1, digests=digests, resolved=sorted(digests))
    return Service(
        spec=spec,
        spec_version=1,
        image_pins=pins if digests else None,
        stack_id=cron_job.stack_id,
        cron_job_id=cron_job.id,
        scheduled_at_ms=scheduled_at_ms,
        pod_security=cron_job.pod_security,
        resource_defaults=(
            cron_job.resource_defaults if cron_job.HasField("resource_defaults") else None
        ),
    )


def next_ms(cron_job: CronJob, now_ms: int) -> int | None:
    """Return the next scheduled time, or None if the cron job is suspended or never fires."""
    if cron_job.spec.suspend or not phase(cron_job).wants_tasks:
        return None
    return _schedule_of(cron_job).after(now_ms)


def _run_steps(
    cron_job: CronJob, runs: Sequence[Service], due_ms: int, now_ms: int, check: RunCheck | None
) -> Iterator[tuple[Action, ...]]:
    """Yield the steps for the most recent scheduled time."""
    spec, running = cron_job.spec, active_runs(runs)
    late_ms = now_ms - due_ms
    if spec.HasField("starting_deadline_s") and late_ms > spec.starting_deadline_s * 1000:
        yield _skip(cron_job, due_ms, "it missed its starting deadline")
        return
    if any(run.scheduled_at_ms == due_ms for run in runs):
        yield _skip(cron_job, due_ms, "it has run before the clock was set back")
        return
    if running and spec.concurrency_policy == CONCURRENCY_POLICY_FORBID:
        return
    name = due_ms // 1000 if due_ms % 60_000 else due_ms // 60_000
    run = new_run(cron_job, name=str(name), scheduled_at_ms=due_ms)
    replaced = running if spec.concurrency_policy == CONCURRENCY_POLICY_REPLACE else []
    if check is not None and (refusal := check(run, replaced)):
        yield _skip(cron_job, due_ms, refusal, quota_error=refusal)
        return
    yield (
        *(RemoveService(old.id) for old in replaced),
        CreateRun(run),
        RecordSchedule(cron_job.id, until_ms=due_ms, started_ms=due_ms),
        events.cron_job_event(cron_job, "RunStarted", f"started {run.spec.name}"),
    )


def _skip(cron_job: CronJob, due_ms: int, reason: str, quota_error: str = "") -> tuple[Action, ...]:
    message = f"skipped the run of {events.format_utc_time(due_ms)}: {reason}"
    skipped = events.cron_job_event(cron_job, "RunLeftOut", message, warning=True)
    return RecordSchedule(cron_job.id, until_ms=due_ms, quota_error=quota_error), skipped


def oldest_first(runs: Iterable[Service], now_ms: int) -> list[Service]:
    """Sort runs by creation. Those from a clock that was ahead are older than the rest."""
    return sorted(runs, key=lambda x: (not is_in_future(x.created_at_ms, now_ms), x.created_at_ms))


def _prune_history(
    cron_job: CronJob, runs: Sequence[Service], now_ms: int
) -> Iterator[tuple[Action, ...]]:
    """Yield the steps that remove finished runs beyond the history limits."""
    spec = cron_job.spec
    successful = spec.successful_history if spec.HasField("successful_history") else None
    failed = spec.failed_history if spec.HasField("failed_history") else None
    for state, kept in (
        (JOB_STATE_COMPLETE, SUCCESSFUL_HISTORY if successful is None else successful),
        (JOB_STATE_FAILED, FAILED_HISTORY if failed is None else failed),
    ):
        finished = oldest_first(
            (run for run in runs if is_job_finished(run) and run.job.state == state), now_ms
        )
        yield from ((RemoveService(run.id),) for run in finished[: max(0, len(finished) - kept)])
