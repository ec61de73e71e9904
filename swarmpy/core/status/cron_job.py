"""The status of a cron job, from the runs that it has retained."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from swarmpy.core.model.clock_steps import is_in_future
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.service import active_runs, is_job_finished, phase
from swarmpy.core.orchestrator.cron import next_ms, oldest_first
from swarmpy.core.status.problem import Problem
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import JOB_STATE_COMPLETE, JOB_STATE_FAILED, CronJob, Service
from swarmpy.pb.specs_pb2 import CONCURRENCY_POLICY_FORBID

MIN_HUNG_MS: Final = 60_000
USUAL_FACTOR: Final = 3
"""A hung run has also lasted this many times as long as any retained successful one."""
BLOCKED_TIMES: Final = ((0, 20), (3_600_000, 2))
"""A run that has lasted this long (ms) is hung once it has blocked this many scheduled times."""


class CronJobStatus(NamedTuple):
    active: int
    """The number of runs that have not finished."""
    last_success: Service | None
    failed: Service | None
    """The latest finished run, if it failed."""
    problems: tuple[Problem, ...]


def cron_job_status(cron_job: CronJob, all_runs: Iterable[Service], now_ms: int) -> CronJobStatus:
    runs = oldest_first((run for run in all_runs if not run.removing), now_ms)
    finished = list(filter(is_job_finished, runs))
    successes = [run for run in finished if run.job.state == JOB_STATE_COMPLETE]
    failed = finished[-1] if finished and finished[-1].job.state == JOB_STATE_FAILED else None
    # With a history limit of 0 for successful runs, only the schedule shows that one followed.
    newest_ms = max((run.scheduled_at_ms or run.created_at_ms for run in runs), default=0)
    if newest_ms < cron_job.last_scheduled_at_ms:
        failed = None
    is_idle = not phase(cron_job).wants_tasks
    problems = () if is_idle else tuple(_problems(cron_job, failed, runs, now_ms))
    last_success = successes[-1] if successes else None
    return CronJobStatus(len(runs) - len(finished), last_success, failed, problems)


def _problems(
    cron_job: CronJob, failed: Service | None, runs: Sequence[Service], now_ms: int
) -> Iterator[Problem]:
    yield from _blocked(cron_job, runs, now_ms)
    if failed is not None:
        yield _failed_run(cron_job, failed)
    if cron_job.quota_error and not cron_job.spec.suspend:
        yield Problem(
            SEVERITY_WARNING,
            "CronJobSkipped",
            f"the latest scheduled run was skipped: {cron_job.quota_error}",
            "scale other services down, or ask a cluster administrator to raise the quota",
        )


def _blocked(cron_job: CronJob, runs: Sequence[Service], now_ms: int) -> Iterator[Problem]:
    """Yield a problem if a run without a deadline has blocked later ones for unusually long."""
    run = next(iter(active_runs(runs)), None)
    is_forbidden = cron_job.spec.concurrency_policy == CONCURRENCY_POLICY_FORBID
    if run is None or run.spec.job.active_deadline_s or not is_forbidden:
        return
    successes = (one for one in runs if one.job.state == JOB_STATE_COMPLETE)
    usual_ms = max((one.job.ended_at_ms - one.created_at_ms for one in successes), default=0)
    is_ahead = is_in_future(run.created_at_ms, now_ms)
    due_ms = cron_job.considered_until_ms if is_ahead else run.created_at_ms
    age_ms = now_ms - due_ms
    if age_ms < max(MIN_HUNG_MS, USUAL_FACTOR * usual_ms):
        return
    for _ in range(min(times for least_ms, times in BLOCKED_TIMES if age_ms >= least_ms)):
        if (due_ms := next_ms(cron_job, due_ms) or now_ms + 1) > now_ms:
            return
    name, since = run.spec.name, format_utc_time(run.created_at_ms)
    cause = f"the run {name} of {since} has not finished, so no later run has started"
    remedy = f"swarmpy service logs {name}; then remove the run, and set job.active_deadline"
    yield Problem(SEVERITY_WARNING, "CronJobBlocked", cause, remedy)


def _failed_run(cron_job: CronJob, run: Service) -> Problem:
    return Problem(
        SEVERITY_WARNING,
        "CronJobFailed",
        f"the run {run.spec.name} failed: {run.job.message}",
        f"swarmpy service logs {run.spec.name}; then: swarmpy cronjob run {cron_job.spec.name}",
    )
