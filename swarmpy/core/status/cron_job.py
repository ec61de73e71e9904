"""The status of a cron job, from the runs that it has retained."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from swarmpy.core.model.service import is_job_finished
from swarmpy.core.status.problem import Problem
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import JOB_STATE_COMPLETE, JOB_STATE_FAILED, CronJob, Service


class CronJobStatus(NamedTuple):
    active: int
    """The number of runs that have not finished."""
    last_success: Service | None
    failed: Service | None
    """The latest finished run, if it failed."""
    problems: tuple[Problem, ...]


def cron_job_status(cron_job: CronJob, all_runs: Iterable[Service]) -> CronJobStatus:
    runs = sorted((run for run in all_runs if not run.removing), key=lambda run: run.created_at_ms)
    finished = list(filter(is_job_finished, runs))
    successes = [run for run in finished if run.job.state == JOB_STATE_COMPLETE]
    failed = finished[-1] if finished and finished[-1].job.state == JOB_STATE_FAILED else None
    # With a history limit of 0 for successful runs, only the schedule shows that one followed.
    newest_ms = max((run.scheduled_at_ms or run.created_at_ms for run in runs), default=0)
    if newest_ms < cron_job.last_scheduled_at_ms:
        failed = None
    problems = () if cron_job.removing else tuple(_problems(cron_job, failed))
    last_success = successes[-1] if successes else None
    return CronJobStatus(len(runs) - len(finished), last_success, failed, problems)


def _problems(cron_job: CronJob, failed: Service | None) -> Iterator[Problem]:
    if failed is not None:
        yield _failed_run(cron_job, failed)
    if cron_job.quota_error and not cron_job.spec.suspend:
        yield Problem(
            SEVERITY_WARNING,
            "CronJobSkipped",
            f"the latest scheduled run was skipped: {cron_job.quota_error}",
            "scale other services down, or ask a cluster administrator to raise the quota",
        )


def _failed_run(cron_job: CronJob, run: Service) -> Problem:
    return Problem(
        SEVERITY_WARNING,
        "CronJobFailed",
        f"the run {run.spec.name} failed: {run.job.message}",
        f"swarmpy service logs {run.spec.name}; then: swarmpy cronjob run {cron_job.spec.name}",
    )
