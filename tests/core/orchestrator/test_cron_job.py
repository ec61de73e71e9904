"""A cron job starts one run per scheduled time and limits its history."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swarmpy.core.model.service import active_runs
from swarmpy.core.orchestrator.cron import new_run, reconcile
from swarmpy.pb.objects_pb2 import JOB_STATE_COMPLETE, JOB_STATE_FAILED, CronJob, Service
from swarmpy.pb.specs_pb2 import (
    CONCURRENCY_POLICY_ALLOW,
    CONCURRENCY_POLICY_FORBID,
    CONCURRENCY_POLICY_REPLACE,
    ConcurrencyPolicy,
    CronJobSpec,
)
from tests.core.toy_cluster import ToyCluster, exits
from tests.support.builders import cron_job_spec
from tests.support.examples import examples

MINUTE_MS = 60_000
EVERY_MS = 5 * MINUTE_MS
"""The interval of `cron_job_spec`. The toy clock starts at 00:16:40, so minute 20 is first."""


def cron_cluster(spec: CronJobSpec, *, ends: int | None = 10_000, code: int = 0) -> ToyCluster:
    """Return a cluster with this cron job as c1, whose runs exit after `ends` ms."""
    fates = {} if ends is None else {"job:1": exits(ends, code)}
    cluster = ToyCluster(behaviors=fates)
    with cluster.change() as tx:
        now_ms = cluster.clock.now_ms
        tx.cron_jobs.create(CronJob(id="c1", spec=spec, considered_until_ms=now_ms))
    return cluster


def runs(cluster: ToyCluster) -> list[Service]:
    rows = cluster.view.services.by("cron_job_id", "c1")
    return sorted(rows, key=lambda run: run.scheduled_at_ms)


def minutes(cluster: ToyCluster) -> list[int]:
    """Return the scheduled times of the existing runs, in minutes past midnight."""
    return [run.scheduled_at_ms // MINUTE_MS for run in runs(cluster)]


def policy(value: ConcurrencyPolicy.ValueType) -> CronJobSpec:
    spec = cron_job_spec()
    spec.concurrency_policy = value
    return spec


def test_each_time_has_its_run_and_only_the_newest_are_kept() -> None:
    cluster = cron_cluster(cron_job_spec())
    cluster.settle(4 * MINUTE_MS)
    assert minutes(cluster) == [20]
    assert runs(cluster)[0].spec.name == "nightly-20"
    cluster.settle(5 * EVERY_MS)
    assert minutes(cluster) == [35, 40, 45]
    assert [run.job.state for run in runs(cluster)] == [JOB_STATE_COMPLETE] * 3
    assert cluster.event_reasons().count("RunStarted") == 6


def test_one_failed_run_is_kept_by_default() -> None:
    spec = cron_job_spec()
    spec.job.job.backoff_limit = 0
    cluster = cron_cluster(spec, code=1)
    cluster.settle(20 * MINUTE_MS)
    assert minutes(cluster) == [35]
    assert runs(cluster)[0].job.state == JOB_STATE_FAILED


def test_no_history_keeps_nothing() -> None:
    spec = cron_job_spec()
    spec.successful_history = 0
    cluster = cron_cluster(spec)
    cluster.settle(20 * MINUTE_MS)
    assert cluster.event_reasons().count("RunStarted") == 4
    assert not runs(cluster)
    assert not list(cluster.view.tasks)


CONCURRENCY = [
    (CONCURRENCY_POLICY_ALLOW, [20, 25, 30]),
    (CONCURRENCY_POLICY_FORBID, [20]),
    (CONCURRENCY_POLICY_REPLACE, [30]),
]


@pytest.mark.parametrize(("value", "expected"), CONCURRENCY, ids=["allow", "forbid", "replace"])
def test_the_concurrency_policy_decides_about_overlapping_runs(
    value: ConcurrencyPolicy.ValueType, expected: list[int]
) -> None:
    cluster = cron_cluster(policy(value), ends=None)
    cluster.settle(14 * MINUTE_MS)
    assert minutes(cluster) == expected


def test_forbid_starts_only_the_newest_missed_run_after_the_active_one_finishes() -> None:
    cluster = cron_cluster(policy(CONCURRENCY_POLICY_FORBID), ends=12 * MINUTE_MS)
    cluster.settle(16 * MINUTE_MS)
    assert minutes(cluster) == [20, 30]
    [waited] = active_runs(runs(cluster))
    assert waited.created_at_ms >= 32 * MINUTE_MS


def test_a_run_that_misses_its_starting_deadline_is_skipped() -> None:
    spec = policy(CONCURRENCY_POLICY_FORBID)
    spec.starting_deadline_s = 60
    cluster = cron_cluster(spec, ends=12 * MINUTE_MS)
    cluster.settle(17 * MINUTE_MS)
    assert minutes(cluster) == [20]
    assert "RunLeftOut" in cluster.event_reasons()
    cluster.settle(3 * MINUTE_MS)
    assert minutes(cluster) == [20, 35]


def test_after_a_long_time_without_a_leader_one_run_starts_not_many() -> None:
    cluster = cron_cluster(cron_job_spec())
    cluster.clock.now_ms += 1000 * EVERY_MS
    cluster.settle(10_000)
    assert cluster.event_reasons().count("RunStarted") == 1


def test_a_suspended_cron_job_starts_nothing() -> None:
    spec = cron_job_spec()
    spec.suspend = True
    cluster = cron_cluster(spec)
    cluster.settle()
    assert not runs(cluster)


def test_a_removed_cron_job_is_deleted_after_its_runs() -> None:
    cluster = cron_cluster(cron_job_spec(), ends=None)
    cluster.settle(9 * MINUTE_MS)
    assert len(runs(cluster)) == 2
    with cluster.change() as tx, tx.cron_jobs.edit("c1") as row:
        row.removing = True
    cluster.settle(EVERY_MS)
    assert not runs(cluster)
    assert not list(cluster.view.cron_jobs)
    assert not list(cluster.view.tasks)


@given(
    value=st.sampled_from([row[0] for row in CONCURRENCY]),
    intervals_ms=st.lists(st.integers(1, 4 * EVERY_MS), max_size=20),
)
@settings(max_examples=examples(50), deadline=None)
def test_no_scheduled_time_gets_two_runs_however_often_it_is_reconciled(
    value: ConcurrencyPolicy.ValueType, intervals_ms: list[int]
) -> None:
    cluster = cron_cluster(policy(value), ends=7 * MINUTE_MS)
    seen: dict[str, str] = {}

    def check(cluster: ToyCluster) -> None:
        for run in runs(cluster):
            assert seen.setdefault(run.spec.name, run.id) == run.id
        if value == CONCURRENCY_POLICY_FORBID:
            assert len(active_runs(runs(cluster))) <= 1

    cluster.on_commit = check
    for interval_ms in intervals_ms:
        cluster.clock.now_ms += interval_ms
        cluster.settle(1000)


def test_reconciling_is_idempotent() -> None:
    row = CronJob(id="c1", spec=cron_job_spec(), considered_until_ms=0)
    first = reconcile(row, [], 6 * MINUTE_MS)
    assert first == reconcile(row, [], 6 * MINUTE_MS)
    assert first.requeue_at_ms == 10 * MINUTE_MS
    dealt_with = CronJob(id="c1", spec=cron_job_spec(), considered_until_ms=5 * MINUTE_MS)
    run = new_run(dealt_with, name="5", scheduled_at_ms=5 * MINUTE_MS)
    assert not reconcile(dealt_with, [run], 6 * MINUTE_MS).actions


@pytest.mark.parametrize("schedule", ["*/20 * * * * *", "@every 20s"])
def test_runs_within_one_minute_have_different_names(schedule: str) -> None:
    spec = cron_job_spec()
    spec.schedule = schedule
    cluster = cron_cluster(spec, ends=None)
    cluster.settle(MINUTE_MS + 1000)
    assert [run.spec.name for run in runs(cluster)] == [
        "nightly-17",
        "nightly-1040",
        "nightly-1060",
    ]
