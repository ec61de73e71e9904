"""Cron jobs from the command line."""

from swarmpy.pb.specs_pb2 import CONCURRENCY_POLICY_FORBID
from tests.cli.conftest import Run
from tests.client.served import ServedSwarm


def test_create_builds_the_spec_from_flags(run: Run, swarm: ServedSwarm) -> None:
    result = run(
        "cronjob", "create", "30 3 * * *", "backup:2", "--name", "nightly",
        "--time-zone", "Europe/Berlin", "--concurrency", "forbid", "--starting-deadline", "5m",
        "--replicas", "4", "--max-concurrent", "2", "--backoff-limit", "1",
        "--active-deadline", "1h", "--ttl-after-finish", "1d", "-e", "A=1", "--", "dump", "all",
    )  # fmt: skip
    assert result.exit_code == 0, result.output
    row = swarm.only("cron_jobs")
    assert result.stdout == f"{row.id} nightly\n"
    spec, job = row.spec, row.spec.job
    assert (spec.schedule, spec.time_zone) == ("30 3 * * *", "Europe/Berlin")
    assert spec.concurrency_policy == CONCURRENCY_POLICY_FORBID
    assert spec.starting_deadline_s == 300
    assert (job.replicated_job.completions, job.replicated_job.parallelism) == (4, 2)
    assert (job.job.backoff_limit, job.job.active_deadline_s) == (1, 3600)
    assert job.job.ttl_after_finish_s == 86400
    assert list(job.task.containers[0].args) == ["dump", "all"]


def test_update_applies_the_given_flags(run: Run, swarm: ServedSwarm) -> None:
    assert run("cronjob", "create", "@hourly", "backup:2", "--suspend", "-e", "A=1").exit_code == 0
    assert swarm.only("cron_jobs").spec.suspend
    result = run(
        "cronjob", "update", "backup", "--schedule", "@daily", "--image", "backup:3", "--env-rm",
        "A", "--env-add", "B=2", "--failed-history", "5", "--no-suspend", "--args", "dump all",
    )  # fmt: skip
    assert result.stdout == "backup\n", result.output
    spec = swarm.only("cron_jobs").spec
    assert (spec.schedule, spec.failed_history, spec.suspend) == ("@daily", 5, False)
    [container] = spec.job.task.containers
    assert (container.image, dict(container.environment)) == ("backup:3", {"B": "2"})
    assert list(container.args) == ["dump", "all"]


def test_a_cron_job_is_suspended_resumed_run_and_removed(run: Run, swarm: ServedSwarm) -> None:
    run("cronjob", "create", "@hourly", "backup:2")
    assert run("cronjob", "suspend", "backup").stdout == "backup\n"
    assert swarm.only("cron_jobs").spec.suspend
    assert "suspended" in run("cronjob", "ls").stdout
    run("cronjob", "resume", "backup")
    assert not swarm.only("cron_jobs").spec.suspend
    assert run("cronjob", "run", "backup", "--detach").exit_code == 0
    listed = run("cronjob", "runs", "backup").stdout
    assert "manual" in listed
    assert "running" in listed
    run("cronjob", "rm", "backup")
    assert not swarm.rows("cron_jobs")


def test_an_unknown_concurrency_policy_is_rejected(run: Run) -> None:
    result = run("cronjob", "create", "@hourly", "backup:2", "--concurrency", "skip")
    assert result.exit_code == 2
    assert "'skip' is not one of allow, forbid, replace" in result.output


def test_a_job_with_tz_and_no_time_zone_is_told_that_it_runs_in_utc(run):
    words = ("cronjob", "create", "--env", "TZ=Asia/Tokyo")
    assert "add --time-zone Asia/Tokyo" in run(*words, "@daily", "one").stderr
    assert "UTC" not in run(*words, "--time-zone", "Asia/Tokyo", "@daily", "two").stderr
