"""A cron job runs once per scheduled time despite leader changes and clock skew."""

import pytest

from swarmpy.pb.objects_pb2 import JOB_STATE_COMPLETE, CronJob, JobStatus, Service
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange
from tests.support.builders import cron_job_spec
from tests.support.simulator.swarm.seed import run_seed
from tests.support.simulator.swarm.ticks import EVERY_MINUTE, Ticks, late

pytestmark = pytest.mark.slow

MINUTE_MS = 60_000


@pytest.mark.long
@pytest.mark.timeout(7200)
@pytest.mark.parametrize(
    ("seed", "trouble_s"),
    [(0, 150.0), *(pytest.param(n, 300.0, marks=pytest.mark.long) for n in range(3))],
)
def test_no_scheduled_time_runs_twice_or_is_skipped(seed: int, trouble_s: float) -> None:
    outcome = run_seed(1000 + seed, trouble_s=trouble_s)
    assert not outcome.fault, "\n".join([*outcome.story[-60:], outcome.fault])


def cron_run(run_id: str, *, complete: bool = True) -> Service:
    row = Service(id=run_id, cron_job_id="tick", scheduled_at_ms=MINUTE_MS, created_at_ms=MINUTE_MS)
    row.spec.name = "tick-1"
    if complete:
        row.job.CopyFrom(JobStatus(state=JOB_STATE_COMPLETE))
    return row


def test_the_checker_detects_a_duplicate_run() -> None:
    ticks = Ticks()
    assert not list(ticks.twice(RowChange("services", "r1", None, cron_run("r1"))))
    assert not list(ticks.twice(RowChange("services", "r1", cron_run("r1"), cron_run("r1"))))
    assert list(ticks.twice(RowChange("services", "r2", None, cron_run("r2"))))


@pytest.mark.parametrize(
    ("considered_ms", "rows", "wrong"),
    [
        (2 * MINUTE_MS, [cron_run("r1")], 0),
        (2 * MINUTE_MS, [cron_run("r1", complete=False)], 1),
        (MINUTE_MS, [cron_run("r1")], 1),
    ],
    ids=["on time", "a run does not finish", "a run is skipped"],
)
def test_the_checker_detects_late_runs(considered_ms: int, rows: list[Service], wrong: int) -> None:
    view = View()
    spec = cron_job_spec("tick", EVERY_MINUTE)
    view.cron_jobs.put("tick", CronJob(id="tick", spec=spec, considered_until_ms=considered_ms))
    for row in rows:
        view.services.put(row.id, row)
    assert len(list(late(view, 2 * MINUTE_MS + 30_000))) == wrong
