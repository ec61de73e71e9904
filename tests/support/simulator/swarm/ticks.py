"""The cron job of every simulated swarm, and its invariants.

It must run once per minute despite leader changes and clock skew.
"""

from collections.abc import Iterator

from swarmpy.core.model.service import is_job_finished
from swarmpy.core.orchestrator.cron import parse
from swarmpy.pb.objects_pb2 import JOB_STATE_COMPLETE, CronJob, JobState, Service
from swarmpy.pb.specs_pb2 import CONCURRENCY_POLICY_FORBID
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange
from tests.support.builders import cron_job_spec

EVERY_MINUTE = "* * * * *"
RUNS_S = 10
DONE_S = 55.0
"""Time without faults after which a run must have completed."""
FAILURES = 1000
"""The job's backoff limit. It is high because the simulation kills containers."""


async def begin_to_tick(store: Store, now_ms: int) -> None:
    """Store the cron job; the first run is due within a minute."""
    spec = cron_job_spec("tick", EVERY_MINUTE)
    spec.concurrency_policy = CONCURRENCY_POLICY_FORBID
    spec.job.job.backoff_limit = FAILURES
    labels = spec.job.task.containers[0].labels
    labels["fake.exit_after_s"] = str(RUNS_S)
    async with store.update() as tx:
        tx.cron_jobs.create(CronJob(id="tick", spec=spec, considered_until_ms=now_ms))


class Ticks:
    """Tracks which service was created for each scheduled time."""

    def __init__(self) -> None:
        self._run_of: dict[tuple[str, int], str] = {}

    def twice(self, change: RowChange) -> Iterator[str]:
        """Yield a violation if the change starts a second run for the same scheduled time."""
        if change.table != "services" or change.new is None or not change.new.scheduled_at_ms:
            return
        run: Service = change.new
        time = (run.cron_job_id, run.scheduled_at_ms)
        first = self._run_of.setdefault(time, run.id)
        if first != run.id:
            yield f"{run.spec.name} runs twice: as {first} and {run.id}"


def late(view: View, now_ms: int) -> Iterator[str]:
    """Yield a violation for each run that should have started or completed by now."""
    for cron_job in view.cron_jobs:
        due_ms = parse(cron_job.spec.schedule, cron_job.spec.time_zone).newest(
            0, now_ms - RUNS_S * 1000
        )
        if due_ms is not None and cron_job.considered_until_ms < due_ms:
            yield f"cron job {cron_job.spec.name} has not processed the run due at {due_ms}"
        for run in view.services.by("cron_job_id", cron_job.id):
            is_old = run.created_at_ms < now_ms - DONE_S * 1000
            if is_old and not (is_job_finished(run) and run.job.state == JOB_STATE_COMPLETE):
                yield f"{run.spec.name} is {JobState.Name(run.job.state)}"
