"""Schedules continue after a clock step, and one that has stopped is a problem."""

import asyncio

import pytest

from swarmpy.concurrency.task_group import cancel_and_wait
from swarmpy.core.status.backup import state_backup_problems, volume_backup_problems
from swarmpy.core.storage.backups.schedule import due_at_ms, planned_status
from swarmpy.manager.controllers.orchestrators import CronController
from swarmpy.manager.dispatcher.clock_skew import ClockSkewMonitor
from swarmpy.manager.health.snapshot import take_snapshot
from swarmpy.manager.health.summary import health_of
from swarmpy.pb import objects_pb2 as o
from swarmpy.pb.backups_pb2 import Repository
from swarmpy.pb.specs_pb2 import CONCURRENCY_POLICY_FORBID
from tests.manager.health.states import MINUTE, NOW, changed, cron_job, run, snapshot
from tests.manager.one_manager import leader_context, put
from tests.manager.stopped_clock import StoppedClock
from tests.support import builders as b

HOUR = 60 * MINUTE


@pytest.mark.parametrize(
    ("schedule", "age_ms", "usual_ms", "deadline_s", "is_blocked"),
    [
        ("@every 3s", 50_000, 0, 0, False),
        ("@every 3s", 75_000, 0, 0, True),
        ("@every 3s", 75_000, 0, 600, False),
        ("* * * * *", 15 * MINUTE, 0, 0, False),
        ("* * * * *", 21 * MINUTE, 0, 0, True),
        ("* * * * *", 2 * HOUR, 45 * MINUTE, 0, False),
        ("* * * * *", 3 * HOUR, 45 * MINUTE, 0, True),
        ("@every 1h", 61 * MINUTE, 0, 0, False),
        ("@every 1h", 121 * MINUTE, 0, 0, True),
    ],
)
def test_a_hung_run_is_a_problem(schedule, age_ms, usual_ms, deadline_s, is_blocked):
    row = cron_job(created_at_ms=NOW - age_ms)
    row.spec.schedule, row.spec.concurrency_policy = schedule, CONCURRENCY_POLICY_FORBID
    runs = [changed(run(2, o.JOB_STATE_RUNNING), created_at_ms=NOW - age_ms)]
    runs[0].spec.job.active_deadline_s = deadline_s
    if usual_ms:
        runs.append(earlier := run(1, o.JOB_STATE_COMPLETE))
        earlier.job.ended_at_ms = earlier.created_at_ms + usual_ms
    problems = health_of(snapshot(cron_jobs=[row], services=runs)).problems
    found = [(one.reason, "active_deadline" in one.remedy) for one in problems]
    assert found == [("CronJobBlocked", True)] * is_blocked


class SettableClock(StoppedClock):
    offset_s = 0

    def now(self):
        return super().now() + self.offset_s


@pytest.mark.parametrize("schedule", ["* * * * *", "@every 1m"])
@pytest.mark.parametrize(
    ("before_s", "after_s", "new_runs", "events"),
    [
        pytest.param(7200, 0, {2, 3}, 1, id="corrected"),
        pytest.param(120, 0, {1}, 0, id="a small step back"),
        pytest.param(0, 7200, {3, 4}, 0, id="forward"),
    ],
)
async def test_a_cron_job_continues_after_a_step(schedule, before_s, after_s, new_runs, events):
    clock = SettableClock()
    ctx, clock.offset_s = await leader_context(clock, guarded=False), before_s
    row = o.CronJob(id="cj", spec=b.cron_job_spec("tick", schedule), considered_until_ms=ctx.now_ms)
    await put(ctx.store, cron_jobs=[row])
    running = asyncio.create_task(CronController(ctx.store, clock, ctx.ids).run())
    await clock.advance(120)
    assert len(ctx.store.view.services) == 2
    clock.offset_s = after_s
    await clock.advance(180)
    await cancel_and_wait([running])
    times_ms = [one.scheduled_at_ms for one in ctx.store.view.services]
    assert len(times_ms) - 2 in new_runs
    assert len(set(times_ms)) == len(times_ms)
    assert [one.reason for one in ctx.store.view.events].count("ClockStepped") == events
    assert ctx.store.view.cron_jobs.get("cj").last_scheduled_at_ms <= ctx.now_ms


def backed_up(at_ms):
    times = ("scheduled_since_ms", "attempted_at_ms", "finished_at_ms", "snapshot_at_ms")
    status = {"schedule": "@every 1h", **dict.fromkeys(times, at_ms)}
    spec = {"name": "data", "backup": {"schedule": "@every 1h"}}
    return o.Volume(id="v1", spec=spec, node_ids=["n1"], backup=status)


def test_backups_continue_from_now_and_can_be_overdue_if_the_last_one_is_in_the_future():
    volume = backed_up(NOW + 48 * HOUR)
    volume.backup.CopyFrom(planned_status(volume, None, NOW))
    assert due_at_ms(volume.spec.backup, volume.backup) == NOW + HOUR
    assert not list(volume_backup_problems(volume, NOW + HOUR, is_mounted=True))
    late = volume_backup_problems(volume, NOW + 2 * HOUR, is_mounted=True)
    assert [one.reason for one in late] == ["BackupOverdue"]


def test_a_small_step_back_repeats_no_backup():
    volume = backed_up(NOW + 2 * MINUTE)
    assert planned_status(volume, None, NOW) == volume.backup


def test_a_first_state_backup_that_hangs_is_overdue():
    row = Repository(updated_at_ms=NOW, state_policy={"schedule": "@every 1h"})
    assert not list(state_backup_problems(row, NOW + HOUR))
    assert [one.reason for one in state_backup_problems(row, NOW + 2 * HOUR)] == ["BackupOverdue"]


async def test_a_step_forward_is_an_event_and_backups_get_time_to_catch_up():
    clock = SettableClock()
    ctx = await leader_context(clock, guarded=False)
    await put(ctx.store, nodes=[b.node("n1")], volumes=[backed_up(NOW)])
    monitor, clock.offset_s = ClockSkewMonitor(ctx), 86400

    def is_overdue():
        return "BackupOverdue" in {one.reason for one in health_of(take_snapshot(ctx)).problems}

    for _ in range(2):
        await monitor.check("n1", ctx.now_ms)
    [message] = (one.message for one in ctx.store.view.events if one.reason == "ClockStepped")
    assert "forward by 86400 s" in message
    assert not is_overdue()
    await clock.advance(600)
    assert is_overdue()


def test_a_run_from_a_clock_that_was_ahead_can_be_hung():
    row = cron_job(considered_until_ms=NOW - 2 * HOUR)
    row.spec.concurrency_policy = CONCURRENCY_POLICY_FORBID
    runs = [changed(run(2, o.JOB_STATE_RUNNING), created_at_ms=NOW + 48 * HOUR)]
    problems = health_of(snapshot(cron_jobs=[row], services=runs)).problems
    assert [one.reason for one in problems] == ["CronJobBlocked"]
